"""Tells which VMs count as deleted, by what this cluster has done and by the records at its destinations.

An intruder can write a record, so the answer may only keep a VM from being restored. Nothing is deleted because of it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection
from typing import Final

import msgspec

from girginosvm.features.backup.cluster_restore.lines import Lines, own_cluster
from girginosvm.features.backup.destination.records import find_destination
from girginosvm.state.records import Database, Record

_NEVER: Final = 2**62
_ALL_VMS: Final = "SELECT vm FROM vm_fate WHERE is_deleted UNION SELECT vm FROM vm_record WHERE is_deleted"
# ``?1`` has the VMs, ``?2`` is this cluster, ``?3`` the first time that does not count, and ``?4`` the only
# destination that counts. What the cluster knows itself has no key.
_EVENTS: Final = """SELECT DISTINCT vm, cluster, line_s, at_ms, is_deleted, key FROM vm_record
  WHERE vm IN (SELECT value FROM json_each(?1)) AND at_ms < ?3 AND ?4 IN ('', destination)
UNION ALL SELECT vm, ?2, line_s, at_ms, is_deleted, '' FROM vm_fate
  WHERE vm IN (SELECT value FROM json_each(?1)) AND at_ms < ?3 AND (?4 = '' OR NOT is_deleted)"""
_BACKUPS: Final = """SELECT vm, key, min(taken_at_ms) AS first_ms, max(taken_at_ms) AS last_ms,
  iif(key IN (SELECT id FROM backup_key WHERE origin = 'joined'), ?2, cluster) AS cluster
FROM vm_backup INDEXED BY vm_backup_vm WHERE vm IN (SELECT value FROM json_each(?1)) AND taken_at_ms < ?3
GROUP BY vm, vm_backup.cluster, key"""
_WAS_AT_WORK: Final = "SELECT 1 FROM line_seen WHERE cluster = ? AND 1000 * line_s <= ? AND last_ms > ? LIMIT 1"


class _Event(Record, frozen=True, kw_only=True):
    vm: str
    cluster: str
    line_s: int
    at_ms: int
    is_deleted: bool
    key: str


class _Backups(Record, frozen=True, kw_only=True):
    """The backups that one cluster has made of a VM with one key."""

    vm: str
    cluster: str
    key: str
    first_ms: int
    last_ms: int


def recorded_deletions(
    db: Database,
    before_ms: int = 0,
    *,
    destination: str = "",
    trusts_other_lines: bool = False,
    vms: Collection[str] | None = None,
    only_others: bool = False,
) -> dict[str, int]:
    """Return the time of the deletion of each VM that has not lived since, by the VM's ID.

    With ``before_ms``, the answer is that of this time. A record from any destination counts, unless ``destination``
    shows a bucket as it was at some time: then only its own records do. A record that may be of a rehearsal counts
    only with ``trusts_other_lines``. ``vms`` limits the answer to these VMs. With ``only_others``, what this cluster
    has done with a VM does not count.
    """
    ids = db.column(_ALL_VMS) if vms is None else list(vms)
    row = find_destination(db, destination) if destination else None
    past, past_ms = (row.id, row.settings.at_ms + 1) if row and row.settings.at_ms else ("", _NEVER)
    values = own_cluster(db), min(before_ms or _NEVER, past_ms)
    events: dict[str, list[_Event]] = defaultdict(list)
    for event in db.load(_Event, _EVENTS, (_json(ids), *values, past)) if ids else ():
        if not (only_others and event.cluster == values[0]):
            events[event.vm].append(event)
    if not events:
        return {}
    backups: dict[str, list[_Backups]] = defaultdict(list)
    for group in db.load(_Backups, _BACKUPS, (_json(events), *values)):
        if not (only_others and group.cluster == values[0]):
            backups[group.vm].append(group)
    is_other = (lambda *_: False) if trusts_other_lines else Lines(db).is_other
    times = {vm: _deleted_at_ms(db, events[vm], backups[vm], is_other) for vm in sorted(events)}
    return {vm: at_ms for vm, at_ms in times.items() if at_ms}


def has_records(db: Database, vm: str) -> bool:
    """Whether ``recorded_deletions`` knows that this cluster has deleted a VM, or has got it back."""
    return db.one("SELECT 1 FROM vm_fate WHERE vm = ?", (vm,)) is not None


def _json(ids: Collection[str]) -> str:
    return msgspec.json.encode(sorted(ids)).decode()


def _deleted_at_ms(
    db: Database, events: list[_Event], backups: list[_Backups], is_other: Callable[[str, int, int], bool]
) -> int:
    """Return 0 unless the VM has ended in each cluster that has had it: a drill at a second site has the VM's ID."""
    keys = {"", *(group.key for group in backups)}
    events = [event for event in events if event.key in keys or not backups]
    lived: dict[str, int] = defaultdict(int)  # the last sign of life, by cluster
    signs = [(each.cluster, each.last_ms) for each in backups]
    for cluster, at_ms in signs + [(each.cluster, each.at_ms) for each in events if not each.is_deleted]:
        lived[cluster] = max(lived[cluster], at_ms)
    ended = {
        each.cluster: each.at_ms
        for each in sorted(events, key=lambda event: event.at_ms)
        if each.is_deleted
        and each.at_ms > lived.get(each.cluster, 0)
        and not is_other(each.cluster, each.line_s, each.at_ms)
    }
    for cluster in lived.keys() - ended.keys() if ended else ():
        if not any(_has_taken_over(db, heir, at_ms, cluster, lived[cluster], backups) for heir, at_ms in ended.items()):
            return 0
    return max(ended.values(), default=0)


def _has_taken_over(
    db: Database, heir: str, ended_ms: int, former: str, lived_ms: int, backups: list[_Backups]
) -> bool:
    """Whether the cluster that has deleted a VM had it after another one, which made no backup of any VM since.

    This cluster never counts as such an heir, since it cannot tell its drill from a takeover.
    """
    own = own_cluster(db)
    if heir == own or (former == own and backups and db.one("SELECT 1 FROM vm WHERE id = ?", (backups[0].vm,))):
        return False
    began_ms = min((group.first_ms for group in backups if group.cluster == heir), default=ended_ms)
    return lived_ms < began_ms and not db.one(_WAS_AT_WORK, (former, lived_ms, began_ms))

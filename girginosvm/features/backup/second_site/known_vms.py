"""Lists the VMs that a restore of all VMs has to consider: those that are absent, deleted, or here already."""

from __future__ import annotations

from functools import partial
from typing import Final, Literal

import msgspec

from girginosvm.features.backup.cluster_restore.lines import Lines, own_cluster
from girginosvm.features.backup.second_site.absent_vms import Source, absent_vms, newest_backup
from girginosvm.features.backup.second_site.records import Mapping, all_sites, find_site
from girginosvm.features.backup.vm_deletion.service import recorded_deletions
from girginosvm.features.backup.vm_restore.origin import find_origin
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.vm.vm.records import Vm, find_vm
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# ``?1`` is this cluster, ``?2`` a destination, and ``?3`` has the clusters that have backups there.
# The newest backup gives the name.
_WITH_BACKUPS: Final = """SELECT vm AS id, vm_name AS name, project, max(taken_at_ms),
  sum(destination = ?2) > 0 AS is_at_destination, sum(cluster <> ?1) > 0 AS is_of_other_cluster,
  sum(vm_deleted_at_ms > 0) > 0 AS is_deleted_here
  FROM vm_backup WHERE deleter = '' AND cluster IN (SELECT value FROM json_each(?3)) GROUP BY vm ORDER BY vm"""
# The VMs that were restored from one of the clusters ``?1``, which has recorded their deletion since.
_OUTLIVING: Final = """SELECT vm FROM vm_origin o WHERE is_created AND EXISTS (SELECT 1 FROM vm_record r
  WHERE r.vm = o.vm AND is_deleted AND cluster IN (SELECT value FROM json_each(?1))) ORDER BY vm"""


class _Listed(Record, frozen=True, kw_only=True):
    id: str
    name: str
    project: str
    is_at_destination: bool
    is_of_other_cluster: bool
    is_deleted_here: bool


class KnownVm(msgspec.Struct, frozen=True, kw_only=True):
    """A VM with the name in its newest backup. ``source`` says which of its backups count.

    ``is_asked`` is false for a lost VM that is only listed for its name and its addresses. ``here`` is its row if it
    exists in this cluster, and ``is_outdated`` says that another cluster has a newer backup than the data of that VM.
    """

    id: str
    name: str
    project: str
    source: Source
    is_asked: bool = True
    is_at_other_site: bool = False
    is_left_out: bool = False
    deleted_at_ms: int = 0
    here: Vm | None = None
    is_outdated: bool = False
    has_backups: bool = True

    def reason_to_skip(self, mapping: Mapping) -> Literal["left-out", "deleted", "present"] | None:
        """Return why the VM needs no restore, or None."""
        if self.is_left_out:
            return "left-out"
        if self.deleted_at_ms and not mapping.with_deleted:
            return "deleted"
        return "present" if self.here and not self.is_outdated else None


def _absent_only(db: Database, lines: Lines, destination: str, mapping: Mapping) -> list[KnownVm]:
    """Before feature level 5, only a VM that does not exist counts, and only its backups at the destination."""
    source = Source(destination)
    return [
        KnownVm(id=vm.id, name=vm.name, project=vm.project, source=source, is_left_out=left_out)
        for vm in absent_vms(db, destination)
        for left_out in (mapping.leaves_out(vm.id, vm.name, vm.project),)
    ]


@since(level=5, before=_absent_only)
def known_vms(db: Reader | Tx, lines: Lines, destination: str, mapping: Mapping) -> list[KnownVm]:
    """Return the lost VMs, or with a destination all VMs of the clusters that have backups there. They are by name."""
    vms = _of_clusters(db, lines, destination, mapping) if destination else _absent_only(db, lines, "", mapping)
    trusts = mapping.other_lines == "use"
    find = partial(recorded_deletions, db, lines.before_ms, destination=destination, trusts_other_lines=trusts)
    # The backups that this cluster makes of the VM of a drill do not keep the original alive.
    deletions = find(vms=[vm.id for vm in vms if not vm.here])
    deletions |= find(
        vms=[vm.id for vm in vms if vm.here and not _has_moved_here(db, vm, destination)], only_others=True
    )
    vms = [msgspec.structs.replace(vm, deleted_at_ms=vm.deleted_at_ms or deletions.get(vm.id, 0)) for vm in vms]
    return sorted((vm for vm in vms if vm.has_backups or vm.deleted_at_ms), key=lambda vm: (vm.name, vm.project, vm.id))


def _has_moved_here(db: Database, vm: KnownVm, destination: str) -> bool:
    """Whether a VM is in service here with the last data of the other cluster, as after the way back.

    That cluster then deletes only what it has left over. The VM of a drill at a second site does not count.
    """
    origin = find_origin(db, vm.id)
    if origin is None or vm.is_outdated:
        return False
    if not origin.is_created:
        return True
    sql = "SELECT 1 FROM vm_backup WHERE vm = ? AND taken_at_ms > ? AND cluster = ? LIMIT 1"
    return find_site(db, destination) is None and bool(db.one(sql, (vm.id, origin.restored_at_ms, own_cluster(db))))


def _of_clusters(db: Reader | Tx, lines: Lines, destination: str, mapping: Mapping) -> list[KnownVm]:
    own, sql = own_cluster(db), "SELECT DISTINCT cluster FROM vm_backup WHERE destination = ? ORDER BY cluster"
    clusters = tuple(db.column(sql, (destination,)))
    of_all, of_others = Source(destination, clusters), Source(destination, tuple(c for c in clusters if c != own))
    lost = {vm.id: vm for vm in _absent_only(db, lines, "", mapping)} if own in clusters or is_paused(db) else {}
    other_sites = {site.destination: site.settings for site in all_sites(db) if site.destination != destination}
    vms = []
    for row in db.load(_Listed, _WITH_BACKUPS, (own, destination, msgspec.json.encode(clusters).decode())):
        here = find_vm(db, row.id)
        if not (row.is_of_other_cluster or (here is None and (row.is_at_destination or row.id in lost))):
            continue
        lost.pop(row.id, None)
        # What this cluster has done with the VM of another one, as in a drill, says nothing about the original.
        source = of_others if row.is_of_other_cluster and (here or row.is_deleted_here) else of_all
        is_deleted = row.is_deleted_here and not row.is_of_other_cluster
        sites = [] if row.is_at_destination else [other_sites[d] for d in _destinations(db, row.id) if d in other_sites]
        vms.append(
            KnownVm(
                id=row.id,
                name=row.name,
                project=row.project,
                source=source,
                is_at_other_site=bool(sites),
                is_left_out=any(each.leaves_out(row.id, row.name, row.project) for each in (mapping, *sites)),
                deleted_at_ms=_deleted_here_at_ms(db, row.id, lines.before_ms) if is_deleted else 0,
                here=here,
                is_outdated=here is not None and _is_outdated(db, lines, here, source, mapping),
            )
        )
    vms += _without_backups(db, of_others, mapping, {vm.id for vm in vms})
    return [*vms, *(msgspec.structs.replace(vm, is_asked=False) for vm in lost.values())]


def _without_backups(db: Database, source: Source, mapping: Mapping, listed: set[str]) -> list[KnownVm]:
    """The VM of a drill keeps its name and its addresses here when the backups of its deleted original have expired."""
    ids = db.column(_OUTLIVING, (msgspec.json.encode(source.clusters).decode(),))
    return [
        KnownVm(
            id=vm.id,
            name=vm.name,
            project=vm.project,
            source=source,
            is_left_out=mapping.leaves_out(vm.id, vm.name, vm.project),
            here=vm,
            has_backups=False,
        )
        for each in ids
        if each not in listed and (vm := find_vm(db, each))
    ]


def _destinations(db: Database, vm: str) -> list[str]:
    return db.column("SELECT DISTINCT destination FROM vm_backup WHERE vm = ? ORDER BY destination", (vm,))


def _deleted_here_at_ms(db: Database, vm: str, before_ms: int) -> int:
    at_ms: int = db.value("SELECT max(vm_deleted_at_ms) FROM vm_backup WHERE vm = ?", (vm,))
    return 0 if 0 < before_ms <= at_ms else at_ms


def _is_outdated(db: Database, lines: Lines, vm: Vm, source: Source, mapping: Mapping) -> bool:
    """A VM that is being deleted has no data to keep. Without an origin, its data is at most as new as the VM."""
    newest, origin = newest_backup(lines, vm.id, source, mapping), find_origin(db, vm.id)
    data_ms = origin.taken_at_ms if origin else vm.created_at_ms
    if vm.deletion or newest is None:
        return bool(vm.deletion)
    if newest.taken_at_ms == data_ms and origin and origin.is_created and origin.has_run:
        # Even a damaged backup shows that the original has run after the restore here, which thus was a drill.
        last = lines.last_listed(vm.id, *source)
        return last is not None and last.taken_at_ms > max(origin.restored_at_ms, data_ms)
    return newest.taken_at_ms > data_ms

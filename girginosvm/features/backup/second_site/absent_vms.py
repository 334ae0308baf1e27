"""Finds the VMs that have backups and do not exist here, and how each of them would be restored."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final, NamedTuple

import msgspec

from girginosvm.core.errors import Invalid, NotFound, SafetyCheckFailed, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore.lines import Lines, NewestBackup, other_line_text, own_cluster
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.second_site.records import Mapping, all_sites
from girginosvm.features.backup.vm_backup.records import get_backup
from girginosvm.features.backup.vm_backup.scan_results import scan_failure
from girginosvm.features.backup.vm_restore.assignment import Assignment
from girginosvm.features.backup.vm_restore.from_disks import ReturnPlan, plan_from_disks
from girginosvm.features.backup.vm_restore.intact_disks import find_intact_disks, require_pools_seen
from girginosvm.features.backup.vm_restore.request import RestoreRequest
from girginosvm.features.storage.shared_pool.records import shared_pools
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_Pairs = Annotated[tuple[Annotated[str, msgspec.Meta(max_length=127)], ...], msgspec.Meta(max_length=500)]
Networks = Annotated[
    _Pairs | None,
    field(
        "OLD=NEW: put the interfaces of network OLD into network NEW.",
        flag="map-network",
        former_flag="network",
        separated=True,
    ),
]
Pools = Annotated[
    _Pairs | None,
    field("OLD=NEW: put the disks of pool OLD into pool NEW.", flag="map-pool", former_flag="pool", separated=True),
]
LeftOut = Annotated[
    _Pairs | None,
    field("VMs to leave out, by name, project/name or ID.", flag="exclude", former_flag="leave-out", separated=True),
]
ONLY_HELP: Final = "Take only these VMs, by name, project/name or ID."
Only = Annotated[_Pairs | None, field(ONLY_HELP, flag="vm", former_flag="only", separated=True, since=2)]
WITH_DELETED_HELP: Final = (
    "Also restore deleted VMs. They never get the name or an address of a VM that was not deleted."
)
OTHER_LINES_HELP: Final = (
    "If a rehearsal or another restored cluster has a newer backup of a VM: refuse the VM, skip that backup, or use it."
)

# The newest backup gives the name. ``?1`` is this cluster, and ``?2`` a destination. A deletion here says nothing about
# the VM of another cluster.
_AT_DESTINATION: Final = """SELECT vm AS id, vm_name AS name, project, max(taken_at_ms) FROM vm_backup
  WHERE destination = ?2 AND deleter = '' AND (vm_deleted_at_ms = 0 OR cluster <> ?1) GROUP BY vm"""
# Those of the archive, of lost nodes, and those that the cluster ``?1`` has created after its archive.
_LOST: Final = """SELECT vm AS id, name, project FROM expected_vm WHERE state = 'missing'
  UNION ALL SELECT id, name, project FROM (SELECT vm AS id, vm_name AS name, project, max(taken_at_ms) FROM vm_backup
    WHERE deleter = '' AND vm_deleted_at_ms = 0 AND vm NOT IN (SELECT vm FROM expected_vm WHERE state = 'missing')
    AND (vm IN (SELECT vm FROM lost_settings) OR cluster = ?1 AND EXISTS (SELECT 1 FROM cluster_restore r
      WHERE taken_at_ms BETWEEN r.backup_at_ms AND r.restored_at_ms)) GROUP BY vm)"""
# ``?1`` is a name, project/name or ID, and ``?2`` the same without the project.
_IS_KNOWN: Final = """SELECT 1 FROM vm_backup WHERE vm = ?1
  UNION ALL SELECT 1 FROM vm_backup WHERE vm_name = ?2 AND ?1 IN (vm_name, lower(project) || '/' || vm_name)
  UNION ALL SELECT 1 FROM expected_vm WHERE ?1 IN (vm, name, lower(project) || '/' || name)
  UNION ALL SELECT 1 FROM lost_row WHERE part = 'vm'
    AND ?1 IN (vm, content ->> 'name', lower(content ->> 'project') || '/' || (content ->> 'name')) LIMIT 1"""
_KEPT: Final = """SELECT vm AS id, content ->> 'name' AS name, content ->> 'project' AS project FROM lost_row
  WHERE part = 'vm' AND vm NOT IN (SELECT id FROM vm) ORDER BY vm"""


class Source(NamedTuple):
    """Which backups of a VM count: all, those at a destination, or with ``clusters`` theirs at any destination."""

    destination: str = ""
    clusters: tuple[str, ...] = ()


class AbsentVm(Record, frozen=True, kw_only=True):
    """A VM that a restore would bring back."""

    id: str
    name: str
    project: str


def absent_vms(db: Database, destination: str) -> list[AbsentVm]:
    """Return the VMs with a backup at a destination, or without one those that were lost. No user has deleted them."""
    source, values = (_AT_DESTINATION, (destination,)) if destination else (_LOST, ())
    sql = f"SELECT * FROM ({source}) WHERE id NOT IN (SELECT id FROM vm) ORDER BY name, project, id"
    vms = db.load(AbsentVm, sql, (own_cluster(db), *values))
    listed = {vm.id for vm in vms}
    kept = [vm for vm in ([] if destination else db.load(AbsentVm, _KEPT)) if vm.id not in listed]
    vms += [vm for vm in kept if find_intact_disks(db, vm.id)]  # they were lost with their node, and have no backup
    return sorted(vms, key=lambda vm: (vm.name, vm.project, vm.id))


def parse_pairs(pointer: str, pairs: tuple[str, ...]) -> dict[str, str]:
    """Return the new name for each old one. Raises Invalid."""
    found: dict[str, str] = {}
    for pair in filter(None, pairs):
        old, _, new = (part.strip().lower() for part in pair.partition("="))
        if not (old and new) or found.setdefault(old, new) != new:
            detail = phrase("expected OLD=NEW, once for each name, and not {value}", value=repr(pair))
            raise Invalid("body-invalid", detail, errors=(field_error(pointer, detail),))
    return found


def parse_names(names: tuple[str, ...]) -> tuple[str, ...]:
    """Return the VMs to leave out as ``Mapping`` has them."""
    return tuple(dict.fromkeys(filter(None, (name.strip().lower() for name in names))))


def unknown_names(db: Database, destination: str, names: Iterable[str]) -> list[str]:
    """Return those of the VMs to leave out that the cluster has never heard of. Before a scan it cannot tell."""
    if destination and not db.one("SELECT 1 FROM vm_backup WHERE destination = ? LIMIT 1", (destination,)):
        return []
    return [name for name in names if not db.one(_IS_KNOWN, (name, name.rpartition("/")[2]))]


def require_known(db: Database, destination: str, names: Iterable[str], pointer: str = "/left_out") -> None:
    """Raise Invalid for a misspelled VM. Among those to leave out, the one that was meant would be restored."""
    if unknown := unknown_names(db, destination, names):
        detail = phrase("the cluster knows no VM named {name}, and no backup of one", name=unknown[0])
        hint = "girginosvm vm backup list"
        raise Invalid("body-invalid", detail, hint=hint, errors=(field_error(pointer, detail),))


def nothing_to_restore(db: Database, destination: str) -> NotFound:
    """Return the error that says why no VM is absent at a destination, or without one why none counts as lost."""
    hint: Message | str
    if not destination and (sites := all_sites(db)):
        why = phrase("this cluster has not lost any VM; at a second site, add --destination")
        hint = f"girginosvm vm backup restore --all --destination {get_destination(db, sites[0].destination).name}"
    elif not destination:
        why = phrase("no VM is missing, or all missing ones are left out")
        hint = phrase("a destination may have further backups: girginosvm vm backup scan DESTINATION")
    else:
        name = get_destination(db, destination).name
        why, hint = phrase("no backup is listed at destination {name}", name=name), f"girginosvm vm backup scan {name}"
        if db.one("SELECT 1 FROM vm_backup WHERE destination = ? LIMIT 1", (destination,)):
            why = phrase("each VM that is listed at destination {name} exists, was deleted or is left out", name=name)
        why = scan_failure(db, destination) or why
    return NotFound("vm-backup-missing", phrase("there is no VM to restore: {reason}", reason=why), hint=hint)


def require_targets(db: Database, mapping: Mapping) -> None:
    """Raise NotFound unless the cluster has each network and pool that is to replace another one."""
    for name in sorted(mapping.networks.values()):
        if not db.one("SELECT 1 FROM network WHERE name = ?", (name,)):
            raise NotFound("network-missing", phrase("there is no network {name}", name=name))
    for name in sorted(mapping.pools.values()):
        if not db.one("SELECT 1 FROM pool WHERE name = ?", (name,)):
            raise NotFound("pool-missing", phrase("there is no storage pool {name}", name=name))


def newest_backup(lines: Lines, vm: str, source: Source, mapping: Mapping) -> NewestBackup | None:
    """Return the backup whose age counts for a VM, or None if it has no intact one."""
    own, other = lines.newest(vm, *source)
    return other if other and mapping.other_lines == "use" else own


def to_request(
    db: Database, lines: Lines, vm: str, source: Source, mapping: Mapping, assignment: Assignment | None = None
) -> RestoreRequest:
    """Return the request that restores a VM and starts it if it was on. Raises why no backup can be taken."""
    own, other = lines.newest(vm, *source)
    if other and mapping.other_lines == "refuse":
        detail = phrase(
            "its newest backup is in doubt: {reason}; add --other-lines skip to restore an older backup, "
            "or --other-lines use to restore the newest",
            reason=other_line_text(other.line_s),
        )
        raise SafetyCheckFailed("backup-other-line", detail, hint="girginosvm explain backup-other-line")
    chosen = other if other and mapping.other_lines == "use" else own
    if chosen is None:
        raise NotFound(
            "vm-backup-missing", phrase("it has no intact backup"), hint="girginosvm backup scan DESTINATION"
        )
    spec = get_backup(db, chosen.id).spec
    nics = assignment.interfaces(spec.nics) if assignment else spec.nics
    networks = {nic.network: mapping.networks[nic.network] for nic in nics if nic.network in mapping.networks}
    start = spec.was_on is not False
    return RestoreRequest(backup=chosen.id, networks=networks, pools=mapping.pools, start=start, or_older=True)


def choose_way(
    db: Reader | Tx,
    lines: Lines,
    vm: str,
    source: Source,
    mapping: Mapping,
    assignment: Assignment | None,
    *,
    despite_disks: bool,
) -> ReturnPlan | RestoreRequest:
    """Return how a VM comes back: with the disks that it has left in shared pools, or else from a backup."""
    if not despite_disks and (plan := _plan_from_disks(db, lines, vm, source, mapping, assignment)):
        return plan
    request = to_request(db, lines, vm, source, mapping, assignment)
    return msgspec.structs.replace(request, despite_disks=despite_disks, assignment=assignment)


def _no_plan(*_: object) -> ReturnPlan | None:
    return None


@since(level=5, before=_no_plan)
def _plan_from_disks(
    db: Reader | Tx, lines: Lines, vm: str, source: Source, mapping: Mapping, assignment: Assignment | None
) -> ReturnPlan | None:
    if not shared_pools(db):
        return None
    newest = newest_backup(lines, vm, source, mapping)
    backup = get_backup(db, newest.id) if newest else None
    request = RestoreRequest(backup="", networks=mapping.networks, pools=mapping.pools, assignment=assignment)
    require_pools_seen(db, vm, backup.spec if backup else None, request)
    return plan_from_disks(db, vm, backup, request)

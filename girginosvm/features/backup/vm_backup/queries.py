"""Lists and shows backups of VMs, together with those that are being made."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.errors import NotFound
from girginosvm.core.fields import VmRef, field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import IS_NAMED_BY_OTHERS, IS_OF_CUSTOMER
from girginosvm.features.backup.cluster_restore.lines import own_cluster, with_lines
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.service import DestinationRef
from girginosvm.features.backup.destination.state import failing_destinations
from girginosvm.features.backup.vm_backup.manifest import SavedDisk, SavedNic, disk_numbers
from girginosvm.features.backup.vm_backup.places import other_places
from girginosvm.features.backup.vm_backup.records import find_backup
from girginosvm.features.backup.vm_backup.service import BackupRef
from girginosvm.features.backup.vm_deletion.service import has_records, recorded_deletions
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row
from girginosvm.state.versions import since

# SQLite uses the indexes of a part only if each column has the same affinity in both: hence the casts and plus signs.
_SQL: Final = """SELECT b.id, b.created_index, b.vm, ifnull(vm.name, b.vm_name) AS vm_name, b.project, b.cluster,
  d.name AS destination, CASE WHEN deleter <> '' THEN 'deleting' WHEN damage <> '' THEN 'damaged' ELSE 'complete' END
  AS state, taken_at_ms, consistency, size_bytes, read_bytes, sent_bytes, protected, verified_at_ms, damage, policy,
  vm.id IS NOT NULL AS vm_exists, '' AS operation, ifnull(t.result, '') AS restore_test,
  ifnull(t.at_ms, 0) AS restore_tested_at_ms, ifnull(t.problem, '') AS restore_test_problem,
  ifnull(p.original, '') AS copy_of, b.spec -> 'excluded_disks' AS excluded_disks, b.vm_deleted_at_ms
FROM vm_backup b JOIN destination d ON d.id = b.destination LEFT JOIN vm ON vm.id = b.vm
  LEFT JOIN restore_test t ON t.backup = b.id LEFT JOIN backup_place p ON p.id = b.id
WHERE deleter = '' OR b.id NOT IN (SELECT id FROM deleted_backup)
UNION ALL SELECT r.id, r.created_index, r.vm, +vm.name, vm.project, CAST('' AS TEXT), d.name,
  iif(attempts, 'running', 'waiting'), CAST(iif(attempts, started_at_ms, o.created_at_ms) AS INTEGER), CAST('' AS TEXT),
  CAST((SELECT sum(size_bytes) FROM vm_disk WHERE vm_disk.vm = r.vm) AS INTEGER), CAST(0 AS INTEGER),
  CAST(0 AS INTEGER), CAST(0 AS INTEGER), CAST(0 AS INTEGER), CAST('' AS TEXT), policy, 1, +r.operation, '', 0, '',
  '', NULL, CAST(0 AS INTEGER)
FROM backup_run r JOIN destination d ON d.id = r.destination JOIN vm ON vm.id = r.vm
  JOIN operation o ON o.id = r.operation"""
# ?1 is what the user has given, and ?2 the name in it. The subquery only lets SQLite use an index.
_IS_OF_VM: Final = """vm IN (VALUES (?1) UNION SELECT id FROM vm WHERE name = ?2 UNION SELECT vm FROM vm_backup
  WHERE vm_name = ?2) AND ?1 IN (vm, vm_name, lower(project) || '/' || vm_name)"""
_OWN_PROJECTS_WITH_NAME: Final = f"""SELECT project FROM (SELECT project FROM vm WHERE name = ?1
  UNION SELECT project FROM vm_backup WHERE vm_name = ?1) WHERE NOT {IS_NAMED_BY_OTHERS}"""
_SAME_NAMES: Final = ("id", "vm", "vm_name", "project", "cluster", "destination", "state", "consistency", "policy")
_COLUMNS: Final = {
    **{name: name for name in (*_SAME_NAMES, "size_bytes", "read_bytes", "sent_bytes", "protected", "vm_exists")},
    "taken_at": "taken_at_ms",
    "verified_at": "verified_at_ms",
    "restore_test": "restore_test",
    "copy_of": "copy_of",
    "restore_tested_at": "restore_tested_at_ms",
}


class VmBackup(msgspec.Struct, frozen=True, kw_only=True):
    """``state``: `waiting` or `running` with an ``operation``, `complete`, `damaged` with a ``damage``, or `deleting`.
    ``taken_at``: the moment whose data it has. ``size_bytes``: the size of the disks. ``read_bytes`` and
    ``sent_bytes``: what was read from them and sent to the destination; 0 if a scan has found the backup. ``policy``:
    empty if no backup policy has made it. ``restore_test``: empty, `passed`, `unconfirmed` if the guest has run
    without a guest agent, or `failed` with a ``restore_test_problem``. A backup is listed once for each destination
    that has it: the further items have the ID of the first one as ``copy_of``. ``excluded_disks``: the numbers of
    the disks that it has left out. ``line``: `original`, or the time of the restore that its cluster came from.
    ``other_line``: it may have the data of a rehearsal. ``vm_deleted_at``: when a user deleted its VM, here or by a
    record at a destination; null if the VM lives, or was lost. ``destination_fault``: `unreachable` or `refused` if
    its destination could not be read at the last contact. ``full_read_reason``: why all data of a disk was read, and
    not only its changes."""

    id: str
    vm: str
    vm_name: str
    vm_exists: bool
    project: str
    cluster: str
    destination: str
    state: str
    taken_at: str
    consistency: str
    size_bytes: int
    read_bytes: int
    sent_bytes: int
    protected: bool
    verified_at: str | None
    damage: str
    restore_test: str
    restore_tested_at: str | None
    restore_test_problem: str
    policy: str
    operation: str
    excluded_disks: tuple[int, ...] = ()
    copy_of: str = ""
    line: str = ""
    other_line: bool = False
    vm_deleted_at: str | None = None
    destination_fault: str = ""
    full_read_reason: str = ""


class BackupPlace(msgspec.Struct, frozen=True):
    """Another destination that has the same backup, and the ID under which it is listed there."""

    id: str
    destination: str
    state: str


class VmBackupDetails(VmBackup, frozen=True, kw_only=True):
    """``repository`` is a path below the destination, and ``snapshot`` the ID for restic. ``key`` is the ID of the
    recovery key that opens it. ``frozen_ms``: how long the file systems of the guest were frozen."""

    repository: str = ""
    snapshot: str = ""
    key: str = ""
    node: str = ""
    frozen_ms: int = 0
    duration_s: int = 0
    vcpu: int = 0
    memory_bytes: int = 0
    disks: tuple[SavedDisk, ...] = ()
    nics: tuple[SavedNic, ...] = ()
    other_places: tuple[BackupPlace, ...] = ()


class ScanResult(msgspec.Struct, frozen=True, kw_only=True):
    """How many backups a scan has ``added`` to the list, ``removed`` from it, and ``marked`` as damaged.
    ``ended_at`` is null until it has ended, and ``operation`` is empty if the destination was never scanned."""

    operation: str = ""
    ended_at: str | None = None
    added: int = 0
    removed: int = 0
    marked: int = 0


class VmBackups(msgspec.Struct, frozen=True):
    """One page of backups."""

    items: list[VmBackup]
    next: str
    applied_index: int


def _to_response(row: Row) -> VmBackup:
    times = {
        "taken_at": rfc3339(row["taken_at_ms"]),
        "verified_at": rfc3339(row["verified_at_ms"]) if row["verified_at_ms"] else None,
        "restore_tested_at": rfc3339(row["restore_tested_at_ms"]) if row["restore_tested_at_ms"] else None,
    }
    return msgspec.convert(
        row | times | {"excluded_disks": disk_numbers(row["excluded_disks"])}, VmBackup, strict=False
    )


def _with_faults(reader: Reader, rows: list[Row]) -> list[Row]:
    """A directory on the own disk of a node counts as it is on the node that has the backup."""
    failing = {each.name: each for each in failing_destinations(reader).values()}

    def fault(row: Row) -> str:
        known, node = failing[row["destination"]], ""
        if known.only_on and get_destination(reader, known.id).is_on_own_disk:
            node = reader.value("SELECT node FROM vm_backup WHERE id = ?", (row["id"],)) or ""
        return known.state if known.is_unreadable(node) else ""

    return [row | {"destination_fault": fault(row)} if row["destination"] in failing else row for row in rows]


@since(level=5, before=lambda _reader, rows: rows)
def _with_reasons(reader: Reader, rows: list[Row]) -> list[Row]:
    sql = "SELECT backup, reason FROM backup_full_read WHERE backup IN (SELECT value FROM json_each(?))"
    reasons = reader.mapping(sql, (msgspec.json.encode([row["id"] for row in rows]).decode(),))
    return [row | {"full_read_reason": reasons.get(row["id"], "")} for row in rows]


def _to_responses(reader: Reader, rows: list[Row]) -> list[VmBackup]:
    """Below feature level 5, and until its backfill has ended, only the row of a backup knows of a deletion."""
    if not rows:
        return []
    deletions, cluster = recorded_deletions(reader, vms={row["vm"] for row in rows}), own_cluster(reader)
    for row in rows:
        if row["vm_deleted_at_ms"] and row["cluster"] == cluster and not has_records(reader, row["vm"]):
            deletions[row["vm"]] = row["vm_deleted_at_ms"]
    times = {vm: rfc3339(at_ms) for vm, at_ms in deletions.items()}
    rows = _with_faults(reader, _with_reasons(reader, with_lines(reader, rows)))
    return [_to_response(row | {"vm_deleted_at": times.get(row["vm"])}) for row in rows]


def _page(reader: Reader, request: ListQuery, condition: str, *values: str) -> VmBackups:
    request = msgspec.structs.replace(request, sort=request.sort or "-taken_at")
    sql, indexed = f"SELECT * FROM ({_SQL}) WHERE {condition}", frozenset({"taken_at"})
    rows, cursor = fetch_page(reader, sql, _COLUMNS, request, indexed_fields=indexed, sql_params=values)
    return VmBackups(_to_responses(reader, rows), cursor, reader.applied_index)


@action(
    "GET /v1/vm-backups",
    cli="vm backup list",
    permission="vmbackup.read",
    summary="List backups of VMs, newest first",
    response=VmBackups,
    positionals=("vm",),
    examples=(
        "girginosvm vm backup list web01",
        "girginosvm vm backup list --filter destination=s3-prod",
        "girginosvm vm backup list --filter vm_exists=false",
    ),
)
class ListVmBackups(ListQuery, frozen=True, kw_only=True):
    """Backups stay when their VM is deleted; a policy can limit that with --keep-deleted. `vm backup scan` adds backups
    that exist at a destination but are not listed."""

    vm: Annotated[
        str, field("VM by name, project/name or ID; it may be a deleted VM. Empty: all VMs.", max_length=127)
    ] = ""

    def fetch(self, reader: Reader) -> VmBackups:
        if not self.vm:
            return _page(reader, self, "true")
        vm = self.vm.strip().lower()
        # As in ``meant_by_name``: a name of the operator leaves out customers, and one in ``default`` also teams.
        own = [] if reader.row_filter else reader.column(_OWN_PROJECTS_WITH_NAME, (vm,))
        left_out = IS_NAMED_BY_OTHERS if "default" in own else IS_OF_CUSTOMER
        condition = f"{_IS_OF_VM} AND NOT {left_out}" if own else _IS_OF_VM
        return _page(reader, self, condition, vm, vm.rpartition("/")[2])


@action(
    "GET /v1/vms/{vm}/backups",
    permission="vmbackup.read",
    summary="List the backups of one VM, newest first",
    response=VmBackups,
)
class ListBackupsOfVm(ListQuery, frozen=True, kw_only=True):
    """Those at all destinations, and the one that is being made."""

    vm: VmRef

    def fetch(self, reader: Reader) -> VmBackups:
        return _page(reader, self, "vm = ?", self.vm)


@action(
    "GET /v1/vm-backups/{backup}",
    cli="vm backup show",
    permission="vmbackup.read",
    summary="Show a backup of a VM",
    response=VmBackupDetails,
)
class ShowVmBackup(Query, frozen=True, kw_only=True):
    """Includes the disks and interfaces that the VM had, and what restic needs to find the backup."""

    etag_rows = (("vm_backup", "id"),)
    backup: BackupRef

    def fetch(self, reader: Reader) -> VmBackupDetails:
        listed = reader.one(f"SELECT * FROM ({_SQL}) WHERE id = ?", (self.backup,))
        if listed is None:
            raise NotFound("vm-backup-missing", phrase("there is no backup {backup}", backup=self.backup))
        values, row = (
            msgspec.structs.asdict(*_to_responses(reader, [listed])),
            find_backup(reader, self.backup),
        )
        if row is None:
            return VmBackupDetails(**values)
        spec = row.spec
        return VmBackupDetails(
            **values,
            repository=row.repository,
            snapshot=row.snapshot,
            key=row.key,
            node=reader.value("SELECT name FROM node WHERE id = ?", (row.node,)) or "",
            frozen_ms=row.frozen_ms,
            duration_s=round(row.duration_ms / 1000),
            vcpu=spec.vcpu,
            memory_bytes=spec.memory_bytes,
            disks=spec.disks,
            nics=spec.nics,
            other_places=tuple(
                BackupPlace(
                    each.id, get_destination(reader, each.destination).name, "damaged" if each.damage else "complete"
                )
                for each in other_places(reader, row)
            ),
        )


@action(
    "GET /v1/backup-destinations/{destination}/scan",
    permission="vmbackup.read",
    summary="Show what the last scan of a destination has changed",
    response=ScanResult,
)
class ShowScanResult(Query, frozen=True, kw_only=True):
    """While a scan runs, the numbers are those so far."""

    etag_rows = (("scan_result", "destination"),)
    destination: DestinationRef

    def fetch(self, reader: Reader) -> ScanResult:
        row = reader.one("SELECT * FROM scan_result WHERE destination = ?", (self.destination,))
        if row is None:
            return ScanResult()
        return msgspec.convert(
            row | {"ended_at": rfc3339(row["ended_at_ms"]) if row["ended_at_ms"] else None}, ScanResult
        )

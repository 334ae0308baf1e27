"""The commands that build the list of backups from what a destination has."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Unavailable
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.check.generations import number_of
from girginosvm.features.backup.deleted import service as deleted
from girginosvm.features.backup.deleted.records import DeletedRow, deleted_places, find_deleted
from girginosvm.features.backup.destination.commands import destination_at
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.second_site.addresses import hold_back_addresses
from girginosvm.features.backup.vm_backup import places
from girginosvm.features.backup.vm_backup.losses import mark_missing, record_absence
from girginosvm.features.backup.vm_backup.records import (
    FOUND_BY_SCAN,
    BackupScan,
    StoredBackup,
    find_backup,
    find_scan,
    resolve,
)
from girginosvm.features.backup.vm_backup.reports import (
    CompleteBackup,
    Failure,
    NodeId,
    insert_backup,
    move_place,
    work_ended,
)
from girginosvm.features.backup.vm_backup.service import NOT_FOUND, clear_damage, has_lost_its_node
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

MAX_ROWS: Final = 100  # of each kind in one report


def _marked_so_far(tx: Tx, scan: BackupScan) -> int:
    values = scan.destination, scan.created_index
    return tx.value("SELECT marked FROM scan_result WHERE destination = ? AND scan_index = ?", values) or 0


@since(level=4, before=lambda *_: "")
def _found_policy(tx: Tx, backup: CompleteBackup) -> str:
    """Without its policy, a backup would count as one on request: its customer would pay, and could delete it."""
    return backup.spec.policy and backup.spec.policy + FOUND_BY_SCAN


@since(level=5, before=lambda *_: False)
def _is_replacement(_tx: Tx, row: StoredBackup, found: CompleteBackup, scan_index: int) -> bool:
    """Whether a listed place has to stand for another snapshot of its backup.

    After damage, a copy writes a backup again into a repository with a higher number. An intruder could do that too,
    so an intact place that was listed before this scan keeps its snapshot.
    """
    if (row.vm, row.taken_at_ms, row.key) != (found.spec.id, found.taken_at_ms, found.key) or row.deleter:
        return False
    if number_of(found.repository) > number_of(row.repository):
        return bool(row.damage) or row.created_index > scan_index
    return row.damage == NOT_FOUND and row.repository == found.repository and row.snapshot != found.snapshot


def _deleted_in_repository(tx: Tx, destination: str, found: CompleteBackup) -> list[DeletedRow]:
    return tx.load(
        DeletedRow,
        "SELECT * FROM deleted_backup WHERE destination = ? AND repository = ? AND taken_at_ms = ? ORDER BY id",
        (destination, found.repository, found.taken_at_ms),
    )


@since(level=5, before=_deleted_in_repository)
def _deleted_candidates(tx: Tx, destination: str, found: CompleteBackup) -> list[DeletedRow]:
    return deleted_places(tx, destination, found.spec.id, found.taken_at_ms, found.id)


class ScanStarted(msgspec.Struct, frozen=True):
    """The request was accepted. ``operation`` ends when ``node`` has read all repositories."""

    destination: str
    operation: str
    node: str


@action(
    "POST /v1/backup-destinations/{destination}/scan",
    cli="backup scan",
    permission="vmbackup.scan",
    summary="List the backups of VMs that a destination has",
    audit="scan destination {destination}",
    response=ScanStarted,
    status=202,
    levels=(3, 4),
    examples=("girginosvm vm backup scan s3-prod", "girginosvm vm backup scan s3-prod --at 2026-05-18T03:00:00Z"),
)
class ScanDestination(Command, frozen=True, kw_only=True):
    """Backups that are missing in `vm backup list` are added, including the backups of another cluster if its recovery
    key was added. A backup that is already listed at another destination is recorded as a copy. Backups that the
    destination no longer has leave the list, or become `damaged` if a policy has made them. Nothing is changed at the
    destination."""

    destination: Annotated[NameOrId, field("Destination, by name or ID.", resource="destination")]
    node: Annotated[
        str, field("Node that reads the destination; empty: the connected node.", resource="node", max_length=63)
    ] = ""
    at: Annotated[
        str,
        field(
            "Add a read-only destination that shows a versioned bucket at this time, and scan that.",
            max_length=64,
            since=2,
        ),
    ] = ""

    def apply(self, tx: Tx) -> ScanStarted:
        if self.at:
            return ScanDestination(destination=destination_at(tx, self.destination, self.at), node=self.node).apply(tx)
        name, node = get_destination(tx, self.destination).name, nodes.get_node(tx, self.node or tx.node)
        if nodes.unreachable_name(tx, node.id):
            raise Conflict("node-unheard", phrase("node {name} is unreachable", name=node.name))
        if find_scan(tx, self.destination) is not None:
            detail = phrase("destination {name} is being scanned", name=name)
            raise Unavailable("backup-in-use", detail, hint="girginosvm operation list")
        operation = operations.start(
            tx,
            kind="backup.scan",
            resource="destination",
            subject_id=self.destination,
            name=name,
            node=node.id,
            generation=tx.index,
        )
        tx.insert(
            "backup_scan", destination=self.destination, created_index=tx.index, node=node.id, operation=operation
        )
        return ScanStarted(self.destination, operation, node.id)


@action(
    "POST /v1/backup-destinations/{destination}/scan/report",
    permission="vmbackup.report",
    summary="Report backups that a scan has found, or its end",
    audit="report the scan of destination {destination}",
    response=dict[str, str],
    levels=(3,),
)
class ReportScan(Command, frozen=True, kw_only=True):
    """A report can be repeated: backups that are in the list already stay as they are."""

    destination: Annotated[str, field("ID of the destination.", max_length=64)]
    node: NodeId
    scan: Annotated[int, field("Log index of the request.", ge=0)]
    found: Annotated[tuple[CompleteBackup, ...], field("Backups that the list lacks.", max_length=MAX_ROWS)] = ()
    missing: Annotated[tuple[str, ...], field("IDs of backups that the destination lacks.", max_length=MAX_ROWS)] = ()
    is_last: Annotated[bool, field("The scan has ended.")] = False
    failure: Annotated[Failure | None, field("What it could not read.")] = None

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        scan = find_scan(tx, self.destination)
        if scan is None or (scan.created_index, scan.node) != (self.scan, self.node):
            raise work_ended(self.destination)
        added = scan.added + sum(self._add(tx, backup) for backup in self.found)
        # Only the scan of an empty destination sends a failure together with missing backups, from feature level 5 on.
        record = mark_missing if self.failure and self.failure.code == "vm-backup-missing" else record_absence
        outcomes = [record(tx, self.destination, backup) for backup in self.missing]
        removed = scan.removed + outcomes.count("removed")
        self._store_result(tx, scan, added, removed, outcomes.count("marked"))
        tx.execute(
            "UPDATE backup_scan SET added = ?, removed = ? WHERE destination = ?", (added, removed, self.destination)
        )
        if self.is_last:
            self._finish(tx, msgspec.structs.replace(scan, added=added, removed=removed))
        return {"destination": self.destination}

    def _add(self, tx: Tx, backup: CompleteBackup) -> bool:
        """Return whether the list has got a row."""
        listed = places.find_places(tx, backup.spec.id, backup.taken_at_ms, backup.id)
        here = [row for row in (find_backup(tx, backup.id), *listed) if row and row.destination == self.destination]
        if here:
            row = here[0]
            node = self.node if has_lost_its_node(tx, row) else row.node
            tx.execute("UPDATE vm_backup SET node = ? WHERE id = ?", (node, row.id))
            if _is_replacement(tx, row, backup, self.scan):
                move_place(tx, row, repository=backup.repository, snapshot=backup.snapshot, node=self.node)
            elif (row.damage, row.snapshot) == (NOT_FOUND, backup.snapshot):
                clear_damage(tx, (row.id,))
            return False
        for each in _deleted_candidates(tx, self.destination, backup):
            if places.original_of(tx, each.id) == backup.id:
                if each.is_inherited:
                    deleted.bring_back(tx, each)
                    self._add(tx, backup)
                return each.is_inherited
        if not listed and resolve(tx, backup.id) is None and find_deleted(tx, backup.id) is None:
            insert_backup(tx, backup, destination=self.destination, node=self.node, policy=_found_policy(tx, backup))
            return True
        return self._add_place(tx, backup, listed)

    @since(level=4, before=lambda *_: False)
    def _add_place(self, tx: Tx, backup: CompleteBackup, listed: list[StoredBackup]) -> bool:
        """The ID can also be that of a backup that is still being made, or of one with other content."""
        gone = find_deleted(tx, backup.id)
        if listed:
            index, known = places.first_index(tx, listed[0]), {"project": listed[0].project}
        elif gone and (gone.vm, gone.taken_at_ms) == (backup.spec.id, backup.taken_at_ms):
            index, known = gone.backup.created_index, {}
        else:
            return False
        place = msgspec.structs.replace(backup, id=places.add_place(tx, backup.id, index))
        known = {name: value for name, value in known.items() if value}  # a row that is being purged has no project
        policy = _found_policy(tx, backup)
        insert_backup(tx, place, destination=self.destination, node=self.node, policy=policy, **known)
        return True

    @since(level=4)
    def _store_result(self, tx: Tx, scan: BackupScan, added: int, removed: int, marked: int) -> None:
        """A destination has answered if the scan could read it, even if some repositories were unreadable."""
        marked += _marked_so_far(tx, scan)
        has_answered = self.failure is None or not self.failure.code.startswith(("destination-", "worker-", "program-"))
        ended_at_ms = tx.log_time_ms if self.is_last else 0
        tx.execute(
            "INSERT OR REPLACE INTO scan_result VALUES (?, ?, ?, ?, ?, ?, ?, ?)",
            (self.destination, self.scan, scan.operation, added, removed, marked, ended_at_ms, int(has_answered)),
        )

    def _finish(self, tx: Tx, scan: BackupScan) -> None:
        failure, subject = self.failure or Failure("", ""), self.destination
        operations.finish(
            tx, subject, self.scan, code=failure.code, problem=failure.detail, problem_message=failure.message
        )
        hold_back_addresses(tx, self.destination)
        name = get_destination(tx, self.destination).name
        text = event_text("backup.scanned", name=name, added=scan.added, removed=scan.removed)
        if marked := _marked_so_far(tx, scan):
            text = event_text("backup.scanned.marked", name=name, added=scan.added, removed=scan.removed, marked=marked)
        tx.event("backup.scanned", "destination", self.destination, text)

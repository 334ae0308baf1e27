"""The command with which a node reports the records that a destination has, or has lost."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.backup.cluster_restore.lines import Lines, own_cluster
from girginosvm.features.backup.destination.records import find_destination
from girginosvm.features.backup.vm_deletion.signing import VmRecord
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.features.shared.restore_pause import present_line
from girginosvm.state.tx import Tx

MAX_RECORDS: Final = 100  # of each kind in one report
# A record from the future would outweigh all backups until then. Clocks of two sites differ less than this.
_MAX_AHEAD_MS: Final = 86_400_000
_Name = Annotated[str, msgspec.Meta(max_length=64)]
_SET_FATE: Final = """INSERT INTO vm_fate VALUES (?, ?, ?, ?, 0) ON CONFLICT DO UPDATE SET at_ms = excluded.at_ms,
  is_deleted = excluded.is_deleted, line_s = excluded.line_s, undone_by = 0"""


class RecordFile(msgspec.Struct, frozen=True):
    """A record at a destination. ``key`` is the ID of the recovery key that has signed it."""

    file: _Name
    key: _Name
    record: VmRecord


@action(
    "POST /v1/backup-destinations/{destination}/records",
    permission="vmbackup.report",
    summary="Report records of deleted VMs at a destination",
    audit="report records of deleted VMs at destination {destination}",
    response=dict[str, str],
    levels=(5,),
)
class ReportVmRecords(Command, frozen=True, kw_only=True):
    """Sent by a node that has written or found them. It can be repeated, and deletes no backup and no VM."""

    destination: Annotated[str, field("ID of the destination.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    present: Annotated[tuple[RecordFile, ...], field("Records that it has.", max_length=MAX_RECORDS)] = ()
    missing: Annotated[tuple[_Name, ...], field("Files of this cluster that it lacks.", max_length=MAX_RECORDS)] = ()

    def apply(self, tx: Tx) -> dict[str, str]:
        require_own_node(tx, self.node)
        if row := find_destination(tx, self.destination):
            place, lines = (row.id, self.node if row.is_on_own_disk else ""), Lines(tx)
            for each in self.present:
                _store(tx, place, each, lines)
            for file in self.missing:
                _write_again(tx, place, file)
        return {"destination": self.destination}


def _store(tx: Tx, place: tuple[str, str], found: RecordFile, lines: Lines) -> None:
    record, is_own = found.record, found.record.cluster == own_cluster(tx)
    event = record.vm, record.at_ms, int(record.is_deleted)
    is_present_fate = is_own and tx.one("SELECT 1 FROM vm_fate WHERE vm = ? AND at_ms = ? AND is_deleted = ?", event)
    is_ahead = record.at_ms > tx.log_time_ms + _MAX_AHEAD_MS and not is_present_fate
    if is_ahead or not tx.one("SELECT 1 FROM backup_key WHERE id = ?", (found.key,)):
        return
    tx.execute(
        "INSERT OR REPLACE INTO vm_record VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (*place, found.file, found.key, record.vm, record.cluster, record.line_s, *event[1:]),
    )
    if is_present_fate:
        sql = "DELETE FROM vm_record_due WHERE destination = ?1 AND (?2 = '' OR node IN ('', ?2)) AND vm = ?3"
        tx.execute(f"{sql} AND key = ?4", (*place, record.vm, found.key))
    elif is_own and not _is_outdated(tx, record):
        _learn(tx, found, lines)


def _is_outdated(tx: Tx, record: VmRecord) -> bool:
    values = record.vm, record.at_ms
    has_newer_backup = tx.one("SELECT 1 FROM vm_backup WHERE vm = ? AND taken_at_ms >= ?", values)
    has_later_event = tx.one("SELECT 1 FROM vm_fate WHERE vm = ? AND at_ms >= ?", values)
    return bool(has_later_event or (record.is_deleted and has_newer_backup))


def _learn(tx: Tx, found: RecordFile, lines: Lines) -> None:
    """Take over what the cluster has recorded after the archive of its center, so that all destinations get it.

    A record that calls an existing VM deleted is answered with one that says that the VM lives.
    """
    record = found.record
    if record.is_deleted and tx.one("SELECT 1 FROM vm WHERE id = ?", (record.vm,)):
        tx.execute(_SET_FATE, (record.vm, max(tx.log_time_ms, record.at_ms + 1), 0, present_line(tx)))
    elif _has_own_key(tx, found) and not lines.is_other(record.cluster, record.line_s, record.at_ms):
        tx.execute(_SET_FATE, (record.vm, record.at_ms, int(record.is_deleted), record.line_s))


def _has_own_key(tx: Tx, found: RecordFile) -> bool:
    """A key from after the archive was added by hand, like that of a stranger. The backups tell them apart."""
    is_own = tx.one("SELECT 1 FROM backup_key WHERE id = ? AND origin <> 'added'", (found.key,))
    return bool(is_own or tx.one("SELECT 1 FROM vm_backup WHERE vm = ? AND key = ?", (found.record.vm, found.key)))


def _write_again(tx: Tx, place: tuple[str, str], file: str) -> None:
    """The update changes nothing, but its trigger makes each record due that a destination lacks."""
    values = *place, file
    if vm := tx.value("SELECT vm FROM vm_record WHERE destination = ? AND node = ? AND file = ?", values):
        tx.execute("DELETE FROM vm_record WHERE destination = ? AND node = ? AND file = ?", values)
        tx.execute("UPDATE vm_fate SET at_ms = at_ms WHERE vm = ?", (vm,))

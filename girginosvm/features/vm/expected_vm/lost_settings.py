"""Keeps the settings of a VM that was lost with its node or its cluster, and gives them back when it returns."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from girginosvm.core.access import TENANT_KIND, Role
from girginosvm.core.holdings import LEFT_OUT, Save
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.state.records import Database, Record
from girginosvm.state.saved_settings import Settings, read_settings, store_settings
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class _Kept(Record, frozen=True, kw_only=True):
    at_ms: int
    settings: str

    def decode(self) -> Settings:
        return msgspec.json.decode(self.settings, type=Settings)


def _find(db: Database, vm: str) -> _Kept | None:
    return db.load_one(_Kept, "SELECT * FROM lost_settings WHERE vm = ?", (vm,))


def is_lost(db: Database, vm: str) -> bool:
    """Return whether a VM has gone with its node or its cluster, and no user has deleted it."""
    return _find(db, vm) is not None


def keep_for_node(tx: Tx, node: str) -> None:
    """Keep the settings of the VMs of a node that is removed."""
    _keep(tx, tx.log_time_ms, "SELECT id FROM vm WHERE node = ? AND doomed = ''", node)


@since(level=4)
def keep_for_all(tx: Tx, at_ms: int) -> None:
    """Keep the settings of all VMs of a backup of the center, which has this time."""
    _keep(tx, at_ms, "SELECT id FROM vm")


def _keep(tx: Tx, at_ms: int, vms: str, *values: str) -> None:
    tx.execute(f"INSERT OR REPLACE INTO lost_settings SELECT id, {at_ms}, '{{}}' FROM ({vms})", values)
    keep(tx, at_ms, read_settings(tx, tx.holdings, vms, *values))


def keep(tx: Tx, at_ms: int, settings: Mapping[str, Settings]) -> None:
    """Keep settings that VMs had at this time, by the ID of the VM."""
    for vm, rows in sorted(settings.items()):
        text = msgspec.json.encode(rows, order="deterministic").decode()
        tx.execute("INSERT OR REPLACE INTO lost_settings VALUES (?, ?, ?)", (vm, at_ms, text))


def forget(tx: Tx, vm: str) -> None:
    """Forget what was kept for a VM that is back."""
    tx.execute("DELETE FROM lost_settings WHERE vm = ?", (vm,))
    tx.execute("DELETE FROM lost_row WHERE vm = ?", (vm,))


@since(level=4, before=lambda *_: [])
def give_to_restored(tx: Tx, vm: str, in_backup: Settings | None, backup_at_ms: int) -> list[Message]:
    """Give a VM from a backup the newer settings: the kept ones, or those of that backup. Returns remarks.

    The kept ones stay until the restore has succeeded.
    """
    row = _find(tx, vm)
    kept = row.decode() if row else {}
    if in_backup is None or (row is not None and row.at_ms >= backup_at_ms):
        return store_settings(tx, vm, kept)
    # A restore must not bring back what an administrator may have withdrawn since.
    is_admin = tx.actor.role == Role.ADMIN and tx.actor.kind != TENANT_KIND
    settings, remarks = dict(in_backup), []
    for holding in () if is_admin else tx.holdings:
        if isinstance(holding.backup, Save) and holding.backup.for_admins and holding.table in settings:
            settings[holding.table] = [each for each in in_backup[holding.table] if each in kept.get(holding.table, ())]
            if settings[holding.table] != in_backup[holding.table]:
                remarks.append(holding.backup.for_admins)
    return [*remarks, *store_settings(tx, vm, settings)]


def give_to_found(tx: Tx, vm: str, *, has_joined: bool) -> None:
    """Give the kept settings to a VM that its host still has. One that has joined lacks only what no join brings."""
    if (row := _find(tx, vm)) is not None:
        tables = [h.table for h in tx.holdings if isinstance(h.backup, Save) and (h.join is LEFT_OUT or not has_joined)]
        record_remarks(tx, vm, store_settings(tx, vm, {t: rows for t, rows in row.decode().items() if t in tables}))
        forget(tx, vm)


@since(level=4)
def record_remarks(tx: Tx, vm: str, remarks: list[Message]) -> None:
    """Write an event for each thing that a VM has not got back, for those who do not see the answer."""
    name = tx.value("SELECT name FROM vm WHERE id = ?", (vm,))
    for remark in remarks:
        tx.event("vm.return-remark", "vm", vm, event_text("vm.return-remark", name=name, remark=[remark]))

"""Stores whether a VM is to be protected. The feature ``reprotection`` makes the VM so, now or when it can."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.features.replication.protection.service import NODES, nodes_of
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

WISH_TABLES: Final = ("protection_wish",)
WANTED_VMS: Final = "SELECT vm FROM protection_wish WHERE is_wanted"
# The VMs that are to get a standby node and have none yet, or are to lose the one that they have.
OPEN_WISHES: Final = (
    f"SELECT * FROM protection_wish w WHERE is_wanted <> EXISTS (SELECT 1 FROM {NODES} r WHERE r.vm = w.vm)"
)


class Wish(Record, frozen=True, kw_only=True):
    """What a user has asked for. Without ``is_wanted``, the protection is to end, and the row goes when that begins.

    ``by_team``: a user of single projects has asked. ``code`` and ``reason``: why the last attempt was refused or has
    failed. ``failures`` counts failed copies in a row, and no copy begins before the log time ``not_before_ms``.
    ``copy_index`` is the index of the log entry with which the cluster has last begun a copy by itself.
    ``ready_at_ms``: when the VM has got its standby node, or its complete copy there.
    """

    vm: str
    is_wanted: bool
    by_team: bool
    code: str
    reason: str
    failures: int
    not_before_ms: int
    copy_index: int
    ready_at_ms: int

    @property
    def obstacle(self) -> Message | None:
        """Why the wish is not fulfilled, as far as an attempt has shown it."""
        return msgspec.json.decode(self.reason, type=Message) if self.reason else None


def find_wish(db: Database, vm: str) -> Wish | None:
    """Return the stored wish of a VM, or None if the VM is not to be protected and has no protection to end."""
    return db.load_one(Wish, "SELECT * FROM protection_wish WHERE vm = ?", (vm,))


def is_saved_in(settings: Collection[str] | None) -> bool:
    """Return whether the settings in a backup say that their VM is to be protected."""
    return "protection_wish" in (settings or ())


def is_wanted(db: Database, vm: str) -> bool:
    """Return whether a VM is to be protected."""
    return db.one(f"{WANTED_VMS} AND vm = ?", (vm,)) is not None


@since(level=5)
def set_wish(tx: Tx, vm: str, *, is_on: bool) -> None:
    """Store whether a VM is to be protected, and forget earlier attempts. The VM can be one that is being created."""
    before = find_wish(tx, vm)
    if not (is_on or nodes_of(tx, vm)):
        forget_wish(tx, vm)
        return
    by_team = tx.actor.is_confined and (before is None or before.by_team or not before.is_wanted)
    tx.execute(
        "INSERT OR REPLACE INTO protection_wish (vm, is_wanted, by_team, copy_index) VALUES (?, ?, ?, ?)",
        (vm, int(is_on), int(by_team), before.copy_index if before else 0),
    )


def forget_wish(tx: Tx, vm: str) -> None:
    """Leave a VM as it is: it is neither to get a protection, nor to lose one."""
    tx.execute("DELETE FROM protection_wish WHERE vm = ?", (vm,))


def record_obstacle(tx: Tx, vm: str, code: str, reason: Message) -> None:
    """Store why a wish cannot be fulfilled now."""
    stored = msgspec.json.encode(reason).decode()
    tx.execute("UPDATE protection_wish SET code = ?, reason = ? WHERE vm = ?", (code, stored, vm))


def record_attempt(tx: Tx, wish: Wish) -> None:
    """Store that the cluster has begun to protect a VM with this log entry. Earlier failures still count."""
    tx.execute(
        "UPDATE protection_wish SET by_team = ?, failures = ?, copy_index = ?, ready_at_ms = ? WHERE vm = ?",
        (int(wish.by_team), wish.failures, tx.index, tx.log_time_ms, wish.vm),
    )


def record_failed_copy(tx: Tx, vm: str, code: str, reason: Message) -> None:
    """Store why the first copy of a VM's disks has failed. The pause doubles from 5 minutes to about 21 hours."""
    record_obstacle(tx, vm, code, reason)
    tx.execute(
        "UPDATE protection_wish SET not_before_ms = ? + (300000 << min(failures, 8)), failures = failures + 1 "
        "WHERE vm = ?",
        (tx.log_time_ms, vm),
    )


def record_complete_copy(tx: Tx, vm: str) -> None:
    """Record that the copy of a VM's disks is complete."""
    tx.execute("UPDATE protection_wish SET failures = 0, ready_at_ms = ? WHERE vm = ?", (tx.log_time_ms, vm))

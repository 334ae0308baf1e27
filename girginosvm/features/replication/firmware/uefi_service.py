"""What other features ask about, and do to, the UEFI variables in the log."""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.messages import Message, message
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

LEVEL: Final = 3
# The problem of a VM whose node waits before it reports the variables again.
POSTPONED: Final = "postponed"


def forget_variables(tx: Tx, vm: str) -> None:
    """Delete the variables of a VM from the log, so that no node restores them."""
    tx.execute("DELETE FROM vm_uefi WHERE vm = ?", (vm,))


def standby_warnings(reader: Reader, vm: str, standby: str) -> list[Message]:
    """Return why a VM would start without its current variables on the node with this name, if it would."""
    row = reader.one(
        "SELECT u.problem FROM vm LEFT JOIN vm_uefi u ON u.vm = vm.id WHERE vm.id = ? AND firmware = 'uefi'", (vm,)
    )
    if row is None or row["problem"] == "" or not standby:
        return []
    if row["problem"] == POSTPONED:
        return [message("ha.uefi-postponed", standby=standby)]
    if row["problem"] is not None:
        return [message("ha.uefi-outdated", standby=standby, why=row["problem"])]
    return [message("ha.uefi-upgrade" if reader.level < LEVEL else "ha.uefi-missing", standby=standby)]

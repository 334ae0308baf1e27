"""What other features ask about, and do to, the states of TPMs in the log."""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.messages import Message, message
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

# The problem of a VM whose node waits before it reports the state again.
POSTPONED: Final = "postponed"


def forget_tpm(tx: Tx, vm: str) -> None:
    """Delete the state of a VM's TPM from the log, so that no node restores it."""
    tx.execute("DELETE FROM vm_tpm WHERE vm = ?", (vm,))


def is_missing(db: Database, vm: str) -> bool:
    """Return whether a VM has a TPM, and would get an empty one on another node."""
    sql = (
        "SELECT 1 FROM vm_option o WHERE vm = ? AND options ->> 'tpm' "
        "AND NOT EXISTS (SELECT 1 FROM vm_tpm WHERE vm = o.vm AND (digest <> '' OR problem = ''))"
    )
    return db.one(sql, (vm,)) is not None


def standby_warnings(db: Database, vm: str, standby: str) -> list[Message]:
    """Return why a VM would start with an earlier state of its TPM on the node with this name, if it would."""
    problem = db.value("SELECT problem FROM vm_tpm WHERE vm = ?", (vm,))
    if not (problem and standby):
        return []
    if problem == POSTPONED:
        return [message("ha.tpm-postponed", standby=standby)]
    return [message("ha.tpm-outdated", standby=standby, why=problem)]

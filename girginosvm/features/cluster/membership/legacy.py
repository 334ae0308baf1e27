"""What version 1 of the membership commands does differently. Old log entries must give the same rows."""

from __future__ import annotations

from girginosvm.state.tx import Tx


def name_no_members(tx: Tx) -> tuple[str, ...]:
    """Leave the unreachable members out of the answer to a removal."""
    return ()


def name_no_vms(tx: Tx, node: str) -> tuple[str, ...]:
    """Before version 3 of ``RemoveMember``, all VMs of a lost node went with it."""
    return ()

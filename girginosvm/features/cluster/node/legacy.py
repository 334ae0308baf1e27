"""What version 1 of the commands for nodes does differently. Old log entries must give the same rows."""

from __future__ import annotations

from girginosvm.core.action import Command
from girginosvm.state.tx import Tx


def moving_vms(tx: Tx) -> str:
    """Name the VMs that a maintenance moves below level 3, where those that are off stay."""
    return "the running VMs"


def leave_vms(command: Command, tx: Tx, name: str, count: int, few_names: str) -> str:
    """Leave the VMs on a node in maintenance, and say so in the words of release 0.1.0, since answers are stored."""
    if not count:
        return f"no machine is on {name}"
    return f"{few_names} stay{'s' if count == 1 else ''} on {name}: machines cannot be moved to another node yet"

"""The fences of all kinds of storage. Features call these functions, so that they need not know the kind of a VM."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.protection.fence import Fence, ObservedFence
from girginosvm.features.replication.replica.fence import DRBD
from girginosvm.features.replication.shared_disks.fence import SHARED
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

if TYPE_CHECKING:
    from girginosvm.features.shared.context import NodeContext

FENCES: Final[tuple[Fence, ...]] = (DRBD, SHARED)


def can_fail_over(db: Reader | Tx, vm: str) -> bool:
    """Return whether a standby node could use the disks that a VM has now: `ha protect` has ended."""
    return any(fence.covers(db, vm) for fence in FENCES)


def lacks_writes(db: Reader | Tx, vm: str, standby: str) -> bool:
    """Return whether the log knows that a VM would lack writes on its standby node."""
    return any(fence.lacks_writes(db, vm, standby) for fence in FENCES)


def record_lone_writes(tx: Tx, vm: str) -> None:
    """Record that the VM's node writes without the other one."""
    for fence in FENCES:
        fence.record_lone_writes(tx, vm)


def record_takeover(tx: Tx, vm: str, *, old: str, new: str, force: bool) -> None:
    """Record that a VM is taken from the node ``old``, which ends its protection."""
    was_protected = protections.is_protected(tx, vm)
    for fence in FENCES:
        fence.record_takeover(tx, vm, old=old, new=new, was_protected=was_protected, force=force)
    protections.end_protection(tx, vm)


def distrust_log(tx: Tx) -> None:
    """End the protection of all VMs, and all permissions to destroy data, since the log may lack its last entries."""
    protections.end_all_protections(tx)
    for fence in FENCES:
        fence.distrust_log(tx)


async def observe(context: NodeContext) -> dict[str, ObservedFence]:
    """Return what this node sees of the disks of each prepared VM, by ID."""
    return {vm: observed for fence in FENCES for vm, observed in (await fence.observe(context)).items()}


def hurry(context: NodeContext) -> None:
    """Let this node take the steps of a takeover, or of the end of a migration, without a pause."""
    for fence in FENCES:
        context.hurry(fence.feature)

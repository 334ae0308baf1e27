"""What the protection of a VM needs from the storage of its disks: that only one node can write to them."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

import msgspec

from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

if TYPE_CHECKING:
    from girginosvm.features.shared.context import NodeContext


class ObservedFence(msgspec.Struct, frozen=True, kw_only=True):
    """What one node sees of the disks of a VM.

    ``disk`` is up-to-date if the VM could start here with all its writes. Otherwise it says why this node cannot take
    over: consistent (that is not proved), outdated, inconsistent or missing.
    """

    disk: str
    may_write: bool  # a guest on this node can
    other_may_write: bool  # the other node can, or could again at any moment
    is_connected: bool  # the storage knows of nothing that separates the two nodes
    is_standby_current: bool  # the other node has every write, and cannot write itself
    is_mirrored: bool = False  # the other node has every write, also if it may write as the target of a migration
    is_armed: bool  # this node completes no write that the standby node would lack
    is_suspended: bool  # writes wait because of that
    needs_standby: bool  # this node has lost the other one, and cannot go on alone


class Fence(Protocol):
    """Keeps the old node of a VM from writing when its standby node takes it over. ``fences.py`` lists the kinds.

    The methods with a database run when the log is applied, and leave the VMs of other fences alone. The others run on
    a host, can be repeated, and raise HostError.
    """

    feature: str  # its reconciler runs the steps of ``plan.py`` for the VMs of this fence

    def covers(self, db: Reader | Tx, vm: str) -> bool:
        """Return whether a VM runs from disks that this fence can give to another node."""

    def lacks_writes(self, db: Reader | Tx, vm: str, standby: str) -> bool:
        """Return whether the log knows that a VM would lack writes on its standby node."""

    def record_lone_writes(self, tx: Tx, vm: str) -> None:
        """Record that the VM's node writes without the other one."""

    def record_takeover(self, tx: Tx, vm: str, *, old: str, new: str, was_protected: bool, force: bool) -> None:
        """Record that a VM is taken from the node ``old``. With ``force``, a user accepts the loss of writes."""

    def distrust_log(self, tx: Tx) -> None:
        """Withdraw what the log permits the nodes to do to data, since it may lack its last entries."""

    async def observe(self, context: NodeContext) -> dict[str, ObservedFence]:
        """Return what this node sees of each VM of this fence, by ID."""

    async def set_armed(self, context: NodeContext, vm: str, *, armed: bool) -> None:
        """Set whether a write on this node waits when the standby node would lack it."""

    async def resume_writes(self, context: NodeContext, vm: str) -> None:
        """Complete the writes that wait."""

    async def cut_off(self, context: NodeContext, vm: str) -> None:
        """Return when the old node of a VM can complete no further write. This needs no answer from that node."""

"""The fence of disks in shared pools. It needs no arming, since every node has every acknowledged write."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.protection.fence import ObservedFence
from girginosvm.features.replication.shared_disks import service
from girginosvm.features.replication.shared_disks.records import has_only_fenced_disks
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

if TYPE_CHECKING:
    from girginosvm.features.shared.context import NodeContext


class SharedFence:
    """Implements ``Fence``. ``client_reconciler.py`` shuts the clients out, also those of VMs that are not prepared."""

    feature = "shared_disks"

    def covers(self, db: Reader | Tx, vm: str) -> bool:
        return protections.has_shared_standby(db, vm) and has_only_fenced_disks(db, vm)

    def lacks_writes(self, db: Reader | Tx, vm: str, standby: str) -> bool:
        return False

    def record_lone_writes(self, tx: Tx, vm: str) -> None:
        """No node can miss a write."""

    def record_takeover(self, tx: Tx, vm: str, *, old: str, new: str, was_protected: bool, force: bool) -> None:
        service.record_takeover(tx, vm, old=old, new=new)

    def distrust_log(self, tx: Tx) -> None:
        """The pools have to be claimed again, and nothing starts or is fenced there before."""

    async def observe(self, context: NodeContext) -> dict[str, ObservedFence]:
        from girginosvm.features.replication.shared_disks.observation import observe_fences  # only the agent needs it

        return await observe_fences(context)

    async def set_armed(self, context: NodeContext, vm: str, *, armed: bool) -> None:
        """No write has to wait for the standby node."""

    async def resume_writes(self, context: NodeContext, vm: str) -> None:
        """No write has waited."""

    async def cut_off(self, context: NodeContext, vm: str) -> None:
        from girginosvm.features.replication.shared_disks.observation import wait_for_fence  # only the agent needs it

        await wait_for_fence(context, vm)


SHARED: Final = SharedFence()

"""The fence of replicated disks. While it is armed, DRBD suspends all writes of a node that has lost the other copy."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.features.replication.protection.fence import ObservedFence
from girginosvm.features.replication.replica import service as replicas
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

if TYPE_CHECKING:
    from girginosvm.features.shared.context import NodeContext


def as_fence(replica: ObservedReplica) -> ObservedFence:
    """Return what the state of a copy means for the protection of its VM."""
    return ObservedFence(
        disk=replica.known_disk,
        may_write=replica.primary,
        other_may_write=any(peer.primary or peer.connection == "connecting" for peer in replica.peers),
        is_connected=replica.is_connected,
        is_standby_current=replica.has_current_secondary,
        is_mirrored=replica.peer_disk == "up-to-date",
        is_armed=replica.fencing,
        is_suspended=replica.suspended,
        needs_standby=replica.disk != "up-to-date" and bool(replica.peers) and not replica.is_connected,
    )


class DrbdFence:
    """Implements ``Fence``."""

    feature = "replica"

    def covers(self, db: Reader | Tx, vm: str) -> bool:
        return replicas.uses_replicas(db, vm)

    def lacks_writes(self, db: Reader | Tx, vm: str, standby: str) -> bool:
        return replicas.lacks_writes(db, vm, standby)

    def record_lone_writes(self, tx: Tx, vm: str) -> None:
        replicas.record_lone_writes(tx, vm)

    def record_takeover(self, tx: Tx, vm: str, *, old: str, new: str, was_protected: bool, force: bool) -> None:
        """Only a protected VM is known to have no acknowledged write on its old node alone. Otherwise a user has to
        choose the copy that is overwritten."""
        replicas.discard_copy(tx, vm, old if was_protected and not force else "", has_last_write=True)
        replicas.force_primary(tx, vm, new if force else "")

    def distrust_log(self, tx: Tx) -> None:
        replicas.forget_discards(tx)

    async def observe(self, context: NodeContext) -> dict[str, ObservedFence]:
        return {replica.vm: as_fence(replica) for replica in await context.host.replicas.observe()}

    async def set_armed(self, context: NodeContext, vm: str, *, armed: bool) -> None:
        await context.host.replicas.set_fencing(vm, enabled=armed)

    async def resume_writes(self, context: NodeContext, vm: str) -> None:
        await context.host.replicas.resume_writes(vm)

    async def cut_off(self, context: NodeContext, vm: str) -> None:
        """Drop the connection by force. The old node's writes are suspended, or wait for an answer that never comes."""
        await context.host.replicas.disconnect(vm)


DRBD: Final = DrbdFence()

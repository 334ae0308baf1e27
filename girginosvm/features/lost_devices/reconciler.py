"""Watches the uplinks of this node, and asks for the move of each VM whose disk or uplink stays lost."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.features.context import NodeContext
from girginosvm.features.lost_devices.commands import MoveAfterLostDevice, ReportLostUplinks
from girginosvm.features.lost_devices.losses import Loss, losses, lost_uplinks, watched_bridges
from girginosvm.features.migration.evacuation import MAX_PARALLEL, can_move_to_standby
from girginosvm.features.watches import own_vms
from girginosvm.features.work_queue import WorkQueue
from girginosvm.state.reader import Reader

# A link that is negotiated again is back sooner, and the standby node has reported a loss of its own by then.
LOST_FOR_MS: Final = 10_000
_CHECK_INTERVAL_S: Final = 2.0


class LostDeviceReconciler:
    """Measures how long each loss has lasted. It asks only when the standby node can take the VM."""

    name = "lost_devices"
    watched_tables = ("lost_uplink", "ha_policy", *own_vms("replica", "replica_found", "ha_vm"))
    resync_s = 15.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._lost_since_ms: dict[Loss, int] = {}

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while there is an uplink to watch, or a loss."""
        context, node, requested = self._context, self._context.node, queue.active()
        bridges, reported, found = await context.read(
            lambda reader: (watched_bridges(reader, node), lost_uplinks(reader, node), losses(reader, node))
        )
        with queue.isolate("uplinks"):
            lost = tuple([bridge for bridge in bridges if await context.host.bridges.has_lost_uplink(bridge)])
            if lost != reported:
                await context.propose(ReportLostUplinks(node=node, bridges=lost))
                return 0
        now_ms = context.clock.monotonic_ms()
        self._lost_since_ms = {loss: self._lost_since_ms.get(loss, now_ms) for loss in found}
        due = [loss for loss in found if now_ms - self._lost_since_ms[loss] >= LOST_FOR_MS and loss.id not in requested]
        if due:
            for loss in await context.read(partial(_next_to_move, node=node, due=due, requested=len(requested))):
                command = MoveAfterLostDevice(vm=loss.id, node=node, generation=loss.generation)
                queue.submit(loss.id, partial(self._propose, command))
        return _CHECK_INTERVAL_S if bridges or found else None

    async def _propose(self, command: MoveAfterLostDevice) -> None:
        await self._context.propose(command)


def _next_to_move(reader: Reader, node: str, due: list[Loss], requested: int) -> list[Loss]:
    running = int(reader.value("SELECT count(*) FROM vm_migration WHERE ? IN (source, target)", (node,)))
    movable = [loss for loss in due if can_move_to_standby(reader, loss.id, uses_reserve=True)]
    return movable[: max(0, MAX_PARALLEL - running - requested)]

"""Makes this node's copies of the snapshots of VMs whose standby node it is."""

from __future__ import annotations

from functools import partial

from girginosvm.core.errors import HostError
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.pool.records import find_retained_disk_at
from girginosvm.features.vm.snapshot.raw_disks import make_copies, remove_copies, require_current_copy
from girginosvm.features.vm.snapshot.standby import ReportStandbySnapshot, StandbyRequest, find_request
from girginosvm.features.vm.snapshot.volumes import InstantCopy, instant_copies
from girginosvm.state.reader import Reader


class StandbySnapshotReconciler:
    """Answers each request once. The copies are made again only for a new request, when the guest is paused again."""

    name = "standby-snapshot"
    watched_tables = ("snapshot_standby",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round."""
        active = queue.active()  # read first: the rows of these may be older than the end of their work
        sql = "SELECT * FROM snapshot_standby WHERE node = ? AND state = 'asked' ORDER BY vm"
        for request in await self._context.read(lambda reader: reader.load(StandbyRequest, sql, (self._context.node,))):
            if request.vm not in active:
                queue.submit(request.vm, partial(self._answer, request))
        return None

    async def _answer(self, request: StandbyRequest) -> None:
        context = self._context
        report = partial(ReportStandbySnapshot, vm=request.vm, node=context.node, request=request.created_index)
        # This node's database may be behind. A copy that counts already must not be replaced by a later one.
        await context.propose(report(is_taken=None))
        copies = await context.read(partial(_copies_to_make, request))
        if not copies:
            return
        try:
            await require_current_copy(context, request.vm, is_primary=False)
            await remove_copies(context, copies)
            await make_copies(context, copies)
        except HostError as error:
            context.log.warning("snapshot.standby-failed", vm=request.vm, code=error.code, detail=error.detail)
            await context.propose(report(is_taken=False))
        else:
            await context.propose(report(is_taken=True))
        if not await context.read(partial(_are_tracked, request, copies)):
            await remove_copies(context, copies)


def _copies_to_make(request: StandbyRequest, reader: Reader) -> list[InstantCopy]:
    return instant_copies(reader, request.vm, request.snapshot) if find_request(reader, request.vm) == request else []


def _are_tracked(request: StandbyRequest, copies: list[InstantCopy], reader: Reader) -> bool:
    """Whether the log knows of the copies. If they came too late, their deletion may have run before they existed."""
    present, retained = find_request(reader, request.vm), find_retained_disk_at(reader, request.node, copies[0].path)
    return bool((present and present.snapshot == request.snapshot) or (retained and not retained.deleting))

"""Takes DRBD down for the copies from before a restore that no VM will use. Their data stays."""

from __future__ import annotations

from typing import Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.features.backup.cluster_restore.copies import ReportCopyEnded, waiting_on
from girginosvm.features.replication.replica.lease_reconciler import abandon_copy
from girginosvm.features.replication.replica.returning_copies import is_retained
from girginosvm.features.replication.replica.service import has_copy
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.vm.records import find_vm
from girginosvm.state.reader import Reader

_RETRY_S: Final = 5.0


class _UnusedCopy(NamedTuple):
    vm: str
    is_replaced: bool  # the node has a new copy of this VM, which has the same name in DRBD
    is_retained: bool


class WaitingCopyReconciler:
    """A copy waits until its VM is back and does not fit it, or until a user gives its retained disks up."""

    name = "waiting-copies"
    watched_tables = ("waiting_copy", "expected_vm", "disk_kept")
    resync_s = 600.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._down: set[str] = set()

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while a copy could not be taken down."""
        copies: list[_UnusedCopy] = await self._context.read(self._load)
        self._down &= {copy.vm for copy in copies}
        for copy in copies:
            with queue.isolate(f"VM {copy.vm}"):
                await self._end(copy)
        return _RETRY_S if len(self._down) < len(copies) else None

    async def _end(self, copy: _UnusedCopy) -> None:
        try:
            if not copy.is_replaced and copy.vm not in self._down:
                await abandon_copy(self._context, copy.vm)
        except HostError as error:
            if error.code != "replica-in-use":
                raise
            return  # an old guest is about to be powered off
        self._down.add(copy.vm)
        if copy.is_replaced or not copy.is_retained:
            await self._context.propose(ReportCopyEnded(node=self._context.node, vm=copy.vm))

    def _load(self, reader: Reader) -> list[_UnusedCopy]:
        node = self._context.node
        copies = (
            _UnusedCopy(copy.vm, has_copy(reader, copy.vm, node), is_retained(reader, node, copy))
            for copy in waiting_on(reader, node)
        )
        return [copy for copy in copies if not copy.is_retained or find_vm(reader, copy.vm)]

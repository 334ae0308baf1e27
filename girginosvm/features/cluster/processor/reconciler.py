"""Reports the processor and the machine types of this node when they differ from those in the database."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.features.cluster.node.kvm import kvm_status
from girginosvm.features.cluster.node.processors import host_processor
from girginosvm.features.cluster.processor import service
from girginosvm.features.cluster.processor.commands import ReportProcessor
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

# While the cluster cannot take the report, the database is read this often.
_WAIT_S: Final = 0.5


class ProcessorReconciler:
    """Reports this node's processor and machine types when they have changed.

    It asks the host once a minute, since an update of QEMU changes the answer without a restart of the node.
    """

    name = "processor"
    watched_tables = ("node_processor",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Compare the host's processor with the stored one, and report it if it differs."""
        if not await self._context.read(self._can_report):
            return _WAIT_S
        if (await kvm_status(self._context)).is_in_doubt:  # the host would describe its emulator
            return _WAIT_S
        node, processor = self._context.node, await self._context.host.facts.processor()
        if not await self._context.read(service.knows_machine_features):
            processor = msgspec.structs.replace(processor, differences=(), probe_error="")
        if processor != await self._context.read(lambda reader: host_processor(reader, node)):
            await self._context.propose(ReportProcessor(node=node, processor=processor))
        return None

    def _can_report(self, reader: Reader) -> bool:
        is_known = reader.one("SELECT 1 FROM node WHERE id = ?", (self._context.node,)) is not None
        return is_known and service.knows_processors(reader)

"""Reports the domains that the cluster does not have on this node, with girginosvm's metadata or without."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.host.host_types import ObservedDomain
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.vm.reports import split_report

SUBJECT: Final = "unmanaged"


class UnmanagedReporter:
    """Keeps the cluster's list of these domains current. They are never started or stopped."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._domains: dict[str, ObservedDomain] = {}
        self._reported = b""

    def update(self, found: list[ObservedDomain], among: Collection[str] | None, queue: WorkQueue) -> None:
        """Report the list if it has changed. ``among`` has the IDs that were looked for; None stands for all."""
        kept = {} if among is None else {key: domain for key, domain in self._domains.items() if key not in among}
        self._domains = dict(sorted((kept | {domain.id: domain for domain in found}).items()))
        domains = tuple(self._domains.values())
        encoded = msgspec.msgpack.encode(domains)
        if encoded != self._reported and (domains or self._reported):
            queue.keep_running(SUBJECT, partial(self._send, domains, encoded))

    async def _send(self, domains: tuple[ObservedDomain, ...], encoded: bytes) -> None:
        level = await self._context.read(lambda reader: reader.level)
        for report in split_report(self._context.node, domains, level=level):
            await self._context.propose(report)
        self._reported = encoded

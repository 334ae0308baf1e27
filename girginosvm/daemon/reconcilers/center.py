"""Open and close this node's center port, as its row in the center table says."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from typing import Final

from girginosvm.core.action import Command
from girginosvm.core.logger import Logger
from girginosvm.features.access.center import service
from girginosvm.features.access.center.commands import ReportCenter
from girginosvm.features.shared.context import ReadFn
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.http.listener import GetTlsContext, HttpListener

_PORT_RETRY_S: Final = 5.0


class CenterReconciler:
    """A center serves the same application as the node's own port; it has no data that other nodes lack."""

    name = "center"
    watched_tables = ("center",)
    resync_s = 30.0

    def __init__(
        self,
        listener: HttpListener,
        context: GetTlsContext,
        *,
        node: str,
        query_database: ReadFn,
        propose: Callable[[Command], Awaitable[object]],
        log: Logger,
    ) -> None:
        self._listener = listener
        self._context = context
        self._node = node
        self._query_database = query_database
        self._propose = propose
        self._log = log
        self._listening_on: tuple[str, int] | None = None  # the desired address, and the port that was opened

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one pass. A port that is in use is tried again."""
        center: service.DesiredCenter = await self._query_database(
            lambda reader: service.get_center(reader, self._node)
        )
        problem = ""
        if self._listening_on is not None and self._listening_on[0] != center.bind:
            self._listener.close_port(self._listening_on[1])
            self._log.info("center.closed", bind=self._listening_on[0])
            self._listening_on = None
        if center.bind and self._listening_on is None:
            problem = await self._listen(center.bind)
        bind = self._listening_on[0] if self._listening_on is not None else ""
        if (center.reported_bind, center.reported_problem) != (bind, problem):
            await self._propose(ReportCenter(node=self._node, bind=bind, problem=problem))
        return _PORT_RETRY_S if problem else None

    async def _listen(self, bind: str) -> str:
        """Open the port. Returns the problem; empty if there is none."""
        host, _, port = bind.rpartition(":")
        try:
            opened_port = await self._listener.listen_tls(host.strip("[]"), int(port), self._context)
        except (OSError, OverflowError) as error:
            reason = os.strerror(error.errno) if isinstance(error, OSError) and error.errno else str(error)
            self._log.warning("center.port-refused", bind=bind, fault=reason)
            return f"cannot listen on {bind}: {reason}"
        self._listening_on = (bind, opened_port)
        self._log.info("center.opened", bind=bind)
        return ""

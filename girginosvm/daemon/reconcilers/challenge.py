"""On a center, answer the challenges of an order by ACME, and report whether that is possible."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable

from girginosvm.core.action import Command
from girginosvm.core.errors import PreconditionFailed
from girginosvm.core.logger import Logger
from girginosvm.features.access.center import certificates, service
from girginosvm.features.access.center.acme_commands import ReportChallengePort
from girginosvm.features.shared.context import ReadFn
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.http.certificates.challenge_responder import ChallengeResponder


class ChallengeReconciler:
    """The port is open only while the database contains challenges."""

    name = "challenge"
    watched_tables = ("center", "center_challenge")
    resync_s = 30.0

    def __init__(
        self,
        responder: ChallengeResponder,
        *,
        node: str,
        port: int,
        query_database: ReadFn,
        propose: Callable[[Command], Awaitable[object]],
        log: Logger,
    ) -> None:
        self._node = node
        self._port = port
        self._query_database = query_database
        self._propose = propose
        self._log = log
        self._responder = responder
        self._reported: tuple[int, str] | None = None  # the order and the problem

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one pass."""
        challenges, center = await self._query_database(
            lambda reader: (certificates.list_challenges(reader), service.get_center(reader, self._node))
        )
        if not challenges or not center.bind:
            if self._responder.is_open:
                await self._responder.close()
                self._log.info("challenge.closed", port=self._port)
            return None
        self._responder.set_answers({challenge.token: challenge.answer for challenge in challenges})
        problem = "" if self._responder.is_open else await self._open(center.bind)
        report = (challenges[0].order_number, problem)
        if report != self._reported:
            try:
                await self._propose(ReportChallengePort(node=self._node, order=report[0], problem=problem))
            except PreconditionFailed:  # the order has ended meanwhile
                return None
            self._reported = report
        return None

    async def _open(self, bind: str) -> str:
        """Open the port at the address of the center. Returns the problem; empty if there is none."""
        host = bind.rpartition(":")[0].strip("[]")
        try:
            await self._responder.open(host, self._port)
        except OSError as error:
            reason = os.strerror(error.errno) if error.errno else str(error)
            self._log.warning("challenge.port-refused", port=self._port, fault=reason)
            return f"cannot listen on port {self._port}: {reason}"
        self._log.info("challenge.opened", port=self._port)
        return ""

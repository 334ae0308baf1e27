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
from girginosvm.state.reader import Reader


class ChallengeReconciler:
    """The port is open only while the database contains challenges.

    It opens at the address of the center, or at ``portal_host`` if the order is for the tenant portal.
    """

    name = "challenge"
    watched_tables = ("center", "center_challenge")
    resync_s = 30.0

    def __init__(
        self,
        responder: ChallengeResponder,
        *,
        node: str,
        port: int,
        portal_host: str,
        query_database: ReadFn,
        propose: Callable[[Command], Awaitable[object]],
        log: Logger,
    ) -> None:
        self._node = node
        self._port = port
        self._portal_host = portal_host
        self._host = ""  # at which the port was opened last
        self._query_database = query_database
        self._propose = propose
        self._log = log
        self._responder = responder
        self._reported: tuple[int, str] | None = None  # the order and the problem

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one pass."""
        challenges, host = await self._query_database(self._load)
        if self._responder.is_open and host != self._host:
            await self._responder.close()
            self._log.info("challenge.closed", port=self._port)
        if not host:
            return None
        self._responder.set_answers({challenge.token: challenge.answer for challenge in challenges})
        problem = "" if self._responder.is_open else await self._open(host)
        report = (challenges[0].order_number, problem)
        if report != self._reported:
            try:
                await self._propose(ReportChallengePort(node=self._node, order=report[0], problem=problem))
            except PreconditionFailed:  # the order has ended meanwhile
                return None
            self._reported = report
        return None

    def _load(self, reader: Reader) -> tuple[tuple[certificates.Challenge, ...], str]:
        """Return the challenges, and the address at which this node answers them; empty if it answers none."""
        challenges, bind = certificates.list_challenges(reader), service.get_center(reader, self._node).bind
        if not challenges or not bind:
            return (), ""
        is_for_portal = certificates.holder_of(reader, challenges[0].order_number) == "portal"
        return challenges, self._portal_host if is_for_portal else bind.rpartition(":")[0].strip("[]")

    async def _open(self, host: str) -> str:
        """Open the port at this address. Returns the problem; empty if there is none."""
        self._host = host
        try:
            await self._responder.open(host, self._port)
        except OSError as error:
            reason = os.strerror(error.errno) if error.errno else str(error)
            self._log.warning("challenge.port-refused", port=self._port, fault=reason)
            return f"cannot listen on port {self._port}: {reason}"
        self._log.info("challenge.opened", port=self._port)
        return ""

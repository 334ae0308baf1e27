"""Initial sync: the agent waits for the cluster state after a join, or after losing its database.

Until the state has arrived, only the Unix socket answers, and only with the reason for the wait.

A join can be undone with ``membership leave`` while the state does not arrive, for example because the node was removed
again or cannot reach the Raft port of the others. This is refused while the node has a leader: the state may arrive at
any moment, and the others would count on a member that has left.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.core.errors import Problem, SafetyCheckFailed, Unavailable
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.daemon.cluster import identity, state_swap
from girginosvm.daemon.cluster.node_import import previous_archive
from girginosvm.features.cluster.membership import requests, responses
from girginosvm.http import initial_sync_app
from girginosvm.http.backend import Result
from girginosvm.http.listener import HttpListener
from girginosvm.raft.ipc.client import RaftClient
from girginosvm.raft.status import Status

_MIN_WAIT_MS: Final = 10_000  # a leader contacts an admitted node within seconds
_RESTART_DELAY_S: Final = 0.3  # so that the response is sent first


class InitialSync:
    """Serves the Unix socket while the agent waits. Use it as a context manager. ``restart`` restarts the agent."""

    def __init__(
        self, config: Settings, client: RaftClient, clock: Clock, log: Logger, *, restart: Callable[[], None]
    ) -> None:
        self._config = config
        self._client = client
        self._clock = clock
        self._log = log
        self._restart = restart
        self._rollback: asyncio.Future[None] | None = None
        self._started_ms = clock.monotonic_ms()
        self._previous_archive = previous_archive(config.path("raft", "bring"))
        self._listener = HttpListener(
            initial_sync_app.create_initial_sync_app(
                self.current_problem, requests.LeaveCluster, self.roll_back_join, log
            )
        )

    async def __aenter__(self) -> None:
        await self._listener.listen_unix(self._config.runtime_path("agent.sock"))

    async def __aexit__(self, *_: object) -> None:
        await self._listener.close()
        if self._rollback is not None:  # the state has arrived too late: complete the rollback
            with contextlib.suppress(Problem):
                await asyncio.shield(self._rollback)
                self._restart()

    async def current_problem(self) -> Problem:
        """Return what is missing, with a hint what the user can do."""
        try:
            return self._not_ready(await self._client.status())
        except Problem as problem:
            return problem

    def _not_ready(self, status: Status) -> Problem:
        peers = [member for member in status.members if member != status.member]
        reached = phrase(
            "{count} of {total} other nodes are reachable",
            count=len(set(peers) & set(status.connected)),
            total=len(peers),
        )
        detail = status.snapshot_wait_reason or phrase(
            "this node is copying the cluster's data and cannot answer yet; {reached}", reached=reached
        )
        hint = phrase("if the copy takes long, check on another node that this node is a member: girginosvm status")
        if self._previous_archive:
            hint = clauses([hint, phrase("to undo the join, run here: girginosvm cluster leave --confirm")])
        return Unavailable("state-awaited", detail, hint=hint, retry_after_s=2)

    async def roll_back_join(self, request: requests.LeaveCluster) -> Result:
        """Restore the state that this node had before it joined.

        The other members are not informed. To them this node is a member that never connected, which they can remove.
        """
        if not self._previous_archive:
            raise await self.current_problem()
        if not request.confirm:
            raise SafetyCheckFailed(
                "confirm-missing",
                phrase(
                    "this undoes the join: the node returns to the state that it had before the join. The "
                    "other nodes are not informed"
                ),
                hint=phrase("add --confirm; then remove the node from the cluster, on another node"),
            )
        waited_ms, status = self._clock.monotonic_ms() - self._started_ms, await self._client.status()
        if self._rollback is not None:
            raise Unavailable("leaving", phrase("this node is already leaving the cluster"), retry_after_s=5)
        if waited_ms < _MIN_WAIT_MS or status.leader in status.connected:
            raise self._not_ready(status)
        cluster = identity.load(self._config.path("raft", "member.json")).cluster
        archive = f"{cluster}-{self._clock.wall_ms()}"
        self._rollback = asyncio.ensure_future(
            asyncio.to_thread(state_swap.stage_rollback, self._config.path(), self._previous_archive, archive=archive)
        )
        try:
            await asyncio.shield(self._rollback)
        except Problem:
            self._rollback = None  # nothing was staged, so the agent must not restart
            raise
        self._log.info("membership.join-undone", cluster=cluster, restored=self._previous_archive)
        asyncio.get_running_loop().call_later(_RESTART_DELAY_S, self._restart)
        return Result(value=responses.LeaveResult(cluster=cluster, archive=str(self._config.path("archive", archive))))

"""Updates a node that returns after the cluster has raised its feature level.

Such a node applies no entries, so it can get no turn, and may not even know of the update. It asks other nodes instead.
They need no trust: it installs only a newer release that its own key has signed.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import Final

import msgspec

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.core.host.release_types import VERSION_PATTERN, ReleaseRequest, is_newer
from girginosvm.core.peers import ForwardedRequest
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.update import bundles
from girginosvm.features.administration.update.queries import ShowUpdate
from girginosvm.features.cluster.membership.service import members
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue

_ANSWER_S: Final = 5.0
_POLL_S: Final = 1.0
_MAX_ASKED: Final = 8
# A node that has just started needs a moment to meet the entry at which it stops.
_FIRST_PASSES: Final = 12
_FIRST_INTERVAL_S: Final = 5.0


def catch_up_id(sha256: str) -> str:
    """Return the ID under which a host's update service installs this bundle without a turn."""
    return f"catch-up-{sha256}"


class _Node(msgspec.Struct, frozen=True):
    id: str
    state: str = ""


class _Status(msgspec.Struct, frozen=True):
    """The part of ``UpdateStatus`` that an older release needs."""

    state: str
    level: int
    to_release: str = ""
    sha256: str = ""
    nodes: tuple[_Node, ...] = ()


class CatchUpReconciler:
    """It tries each release once. If that fails, `doctor` on this node has the reason."""

    name = "update-catch-up"
    watched_tables = ()
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._passes = 0

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Install the cluster's release if this node is too old for its log."""
        context, is_outdated = self._context, False
        self._passes += 1
        with contextlib.suppress(Problem):  # the Raft process is restarting
            is_outdated = (await context.control.view()).is_outdated
        if is_outdated and (installed := await context.releases.installed()):
            others = [row.id for row in await context.read(members) if row.id != context.node]
            first = self._passes * _MAX_ASKED % max(1, len(others))
            for node in (others[first:] + others[:first])[:_MAX_ASKED]:
                status = await self._ask(node)
                if status is not None and self._is_awaited(status, installed.version):
                    await self._install(node, status)
                    break
        return _FIRST_INTERVAL_S if self._passes < _FIRST_PASSES else None

    async def _ask(self, node: str) -> _Status | None:
        request = ForwardedRequest(actor=bundles.node_actor(self._context), path=ShowUpdate.action.path)
        with contextlib.suppress(Problem, TimeoutError, msgspec.MsgspecError):
            async with asyncio.timeout(_ANSWER_S), self._context.peers.forward(node, request) as chunks:
                return msgspec.json.decode(b"".join([chunk async for chunk in chunks]), type=_Status)
        return None

    def _is_awaited(self, status: _Status, installed: str) -> bool:
        """Return whether a confirmed update waits for this node, which cannot get a turn."""
        if status.level <= HIGHEST_SUPPORTED:  # it only waits for a snapshot
            return False
        has_part = any(node.id == self._context.node and node.state in ("pending", "ready") for node in status.nodes)
        is_valid = re.fullmatch("[0-9a-f]{64}", status.sha256) and re.fullmatch(VERSION_PATTERN, status.to_release)
        return bool(status.state == "confirmed" and has_part and is_valid and is_newer(status.to_release, installed))

    async def _install(self, node: str, status: _Status) -> None:
        context, request_id = self._context, catch_up_id(status.sha256)
        if await context.releases.result(request_id) is None:
            if await bundles.find(context, status.sha256) is None:
                chunks = bundles.from_node(context, node, status.sha256)
                await bundles.receive(context, chunks, sha256=status.sha256, max_bytes=bundles.MAX_BYTES)
            context.log.info("update.catching-up", release=status.to_release)
            path = str(bundles.path_of(context.settings, status.sha256))
            await context.releases.request(
                ReleaseRequest(id=request_id, action="install", version=status.to_release, bundle=path)
            )
        while (result := await context.releases.result(request_id)) and result.state == "running":  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)
        if result is not None and result.state != "done":
            detail = phrase(
                "release {release} was not installed: {reason}", release=status.to_release, reason=result.reason
            )
            raise HostError("update-install-failed", detail)

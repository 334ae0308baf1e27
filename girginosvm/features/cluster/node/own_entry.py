"""A node starts a guest, opens an address or destroys data only after an entry of its own has gone through the log.

The database of a node can be old: the node was off or cut off, or a power failure has taken its last commits. When the
node has applied an entry that it has just proposed, it has applied every earlier entry, too.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable

from girginosvm import __version__
from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict, PreconditionFailed, Problem, Unavailable
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.commands import ConfirmNode, ReportRelease
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.state.reader import Reader


async def read_after_own_entry[T](
    context: NodeContext, fetch: Callable[[Reader], T], *, report: Command | None = None
) -> T:
    """Return what ``fetch`` reads from a database that has every change which the cluster has made before this call.

    ``fetch`` has to read again whether the action is still wanted. Concurrent callers share one entry, and the only
    member of a cluster needs none. Raises Unavailable ``start-unsure`` if the log does not take the entry.

    A ``report`` that the action needs anyway is the entry. Its problems are raised as they are.
    """
    if report is None:
        await _own_entries(context).pass_one()
    else:
        with contextlib.suppress(PreconditionFailed):  # a newer report has overtaken it, in the log
            await context.propose(report)
    return await context.read(fetch)


async def is_only_member(context: NodeContext) -> bool:
    """Return whether no other node can have changed anything. An old database may lack a member, so Raft is asked, too.

    Raises Unavailable while the Raft process does not answer.
    """
    if await context.read(lambda reader: reader.one("SELECT 1 FROM member WHERE id <> ? LIMIT 1", (context.node,))):
        return False
    return (await context.control.view()).voters <= {context.node}


class _OwnEntries:
    """Proposes one entry at a time. All callers that arrive meanwhile share the next one."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._lock = asyncio.Lock()
        self._begun = self._ended = 0  # the numbers of the last attempts
        self._problem: Problem | None = None  # of the last attempt that has ended

    async def pass_one(self) -> None:
        begun_before = self._begun
        async with self._lock:
            if self._ended <= begun_before:
                await asyncio.sleep(0)  # callers that were started together with this one join it
                self._begun += 1
                self._problem = await self._attempt()
                self._ended = self._begun
            if self._problem is not None:
                detail = phrase(
                    "this node cannot confirm that its database is up to date: {reason}", reason=self._problem.cause
                )
                raise Unavailable("start-unsure", detail, retry_after_s=10) from self._problem

    async def _attempt(self) -> Problem | None:
        try:
            if not await is_only_member(self._context):
                await self._propose()
        except Problem as problem:
            if problem.code != "report-late":  # the log gives this answer, so the entry has gone through it
                return problem
        return None

    async def _propose(self) -> None:
        """Below feature level 5 the report of the node's release serves as the entry, since every level has it."""
        node = self._context.node
        try:
            await self._context.propose(ConfirmNode(node=node))
        except Conflict as error:
            if error.code != "level-low":
                raise
            await self._context.propose(ReportRelease(node=node, release=__version__, level=HIGHEST_SUPPORTED))


@once_per_agent
def _own_entries(context: NodeContext) -> _OwnEntries:
    return _OwnEntries(context)

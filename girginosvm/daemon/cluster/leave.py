"""Take this node out of its cluster. Leadership, membership and vote are handed over first."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.clock import Clock
from girginosvm.core.errors import Conflict, InUse, NotFound, SafetyCheckFailed, Unavailable
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.agent.reporter import Propose
from girginosvm.daemon.cluster import state_swap
from girginosvm.daemon.cluster.identity import NodeIdentity
from girginosvm.daemon.cluster.node_import import build_leave_plan
from girginosvm.daemon.cluster.snapshot import create_cluster_view
from girginosvm.features.cluster.membership import (
    leader_preference,
    plan,
    removal,
    removal_preview,
    requests,
    responses,
    service,
)
from girginosvm.features.cluster.membership.cluster_view import ClusterView
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.registry import REGISTRY
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.shared.context import ReadFn
from girginosvm.http.backend import Result
from girginosvm.raft.ipc.client import RaftClient
from girginosvm.state import removals
from girginosvm.state.reader import Reader

_MAX_TRANSFER_ATTEMPTS: Final = 25
_MAX_VOTE_CHECKS: Final = 50
_POLL_INTERVAL_S: Final = 0.2
_RESTART_DELAY_S: Final = 0.3  # the answer is sent first
_MEMBER_DOWN_HINT: Final = phrase(
    "start these nodes; if one is lost for good, remove it: girginosvm cluster remove NODE --lost"
)


class LeaveHandler:
    """Executes `cluster leave`.

    ``is_removed``: other members report that this node was removed. That can change while it waits for them, and then
    they ignore its requests. ``restart``: restart the agent, which then completes the state swap.
    """

    def __init__(
        self,
        *,
        config: Settings,
        identity: NodeIdentity,
        client: RaftClient,
        query_database: ReadFn,
        propose: Propose,
        clock: Clock,
        log: Logger,
        is_removed: Callable[[], bool],
        restart: Callable[[], None],
    ) -> None:
        self._config = config
        self._identity = identity
        self._client = client
        self._query_database = query_database
        self._propose = propose
        self._clock = clock
        self._log = log
        self._is_removed = is_removed
        self._restart = restart
        self._in_progress = False

    async def leave(self, request: requests.LeaveCluster, actor: Actor) -> Result:
        """Leave the cluster. After Unavailable ``leads-still``, ``votes-still`` or ``leaving``, a retry continues."""
        rows, was_removed, retained = await self._query_database(
            lambda reader: (
                service.members(reader),
                check_can_leave(reader, self._identity.member, removed=self._is_removed()),
                build_leave_plan(reader, self._identity.member),  # before the removal, which deletes the rows
            )
        )
        if not request.confirm:
            raise confirmation_error(
                await self._query_database(lambda reader: nodes.vm_names_on(reader, self._identity.member))
            )
        if self._in_progress:
            raise Unavailable("leaving", phrase("this node is already leaving its cluster"), retry_after_s=5)
        self._in_progress = True
        try:
            return await self._run_leave(rows, actor, retained, was_removed=was_removed)
        except BaseException:
            self._in_progress = False  # after a success it stays set until the restart
            raise

    async def _run_leave(
        self, rows: tuple[MemberRow, ...], actor: Actor, retained: bytes, *, was_removed: bool
    ) -> Result:
        """Leave. ``retained``: the import plan with the disks that stay on the node."""
        state_swap.check_swappable(self._config.path())
        if not was_removed:
            reason = vote_needed_reason(create_cluster_view(await self._client.status(), rows))
            if reason:
                raise Unavailable(
                    "vote-needed",
                    phrase("this node cannot leave now: {reason}", reason=reason),
                    hint=_MEMBER_DOWN_HINT,
                    retry_after_s=5,
                )
            await self._transfer_leadership(rows)
            await self._propose_removal(actor)
        await self._wait_until_non_voter(rows)
        archive = f"{self._identity.cluster}-{self._clock.wall_ms()}"
        files = {"raft/bring": retained} if retained else {}
        await asyncio.to_thread(state_swap.stage, self._config.path(), files, archive=archive)
        self._log.info("membership.leaves", cluster=self._identity.cluster)
        asyncio.get_running_loop().call_later(_RESTART_DELAY_S, self._restart)
        return Result(
            value=responses.LeaveResult(
                cluster=self._identity.cluster, archive=str(self._config.path("archive", archive))
            )
        )

    async def _transfer_leadership(self, rows: tuple[MemberRow, ...]) -> None:
        """Wait until another member leads. Raises Unavailable ``leads-still`` if none takes over in time.

        If leadership comes back after a transfer, the node leaves as the leader: the other member is leaving too, and
        they would pass leadership back and forth. The log decides which one goes first.
        """
        staying = {row.id for row in rows} - plan.draining_members(rows).keys()
        transferred_in_term = 0
        for _ in range(_MAX_TRANSFER_ATTEMPTS):
            status = await self._client.status()
            if status.role != "leader" or transferred_in_term not in (0, status.term):
                return
            view = create_cluster_view(status, rows)
            successor = leader_preference.pick_successor(view, without=view.voters - staying)
            if successor:
                transferred_in_term = status.term
                await self._client.transfer_leadership(successor)
            await asyncio.sleep(_POLL_INTERVAL_S)
        raise Unavailable(
            "leads-still",
            phrase("this node is still the leader: no other voting node has taken over yet"),
            retry_after_s=2,
        )

    async def _propose_removal(self, actor: Actor) -> None:
        """Propose the removal and wait for its result, or until other members report it.

        A node that was suspended meanwhile may have no connection left over which the result could arrive.
        """
        proposal = asyncio.ensure_future(self._propose(removal.RemoveMember(member=self._identity.member), actor))
        try:
            while not (proposal.done() or self._is_removed()):
                await asyncio.wait({proposal}, timeout=_POLL_INTERVAL_S)
            if proposal.done():
                with contextlib.suppress(NotFound):  # it was removed by another request
                    proposal.result()
        finally:
            proposal.cancel()

    async def _wait_until_non_voter(self, rows: tuple[MemberRow, ...]) -> None:
        """Keep running while this node votes: the others need its vote, even to take it away.

        A nominated node waits too, since the leader may promote it before it sees the removal. Other members report a
        removal before the vote is gone, so their report counts only when no leader talks to this node any more.
        """
        for _ in range(_MAX_VOTE_CHECKS):
            status = await self._client.status()
            may_vote = self._identity.member in (*status.voters, *status.latest_voters, *status.nominated)
            if not may_vote or (self._is_removed() and status.leader not in status.connected):
                return
            await asyncio.sleep(_POLL_INTERVAL_S)
        detail = phrase("this node was removed from its cluster, but is still a voting node")
        reason = vote_needed_reason(create_cluster_view(status, rows))
        if reason:
            raise Unavailable(
                "votes-still",
                phrase("{detail}: {reason}", detail=detail, reason=reason),
                hint=_MEMBER_DOWN_HINT,
                retry_after_s=5,
            )
        raise Unavailable(
            "votes-still", phrase("{detail}; repeat the command in a few seconds", detail=detail), retry_after_s=2
        )


def vote_needed_reason(view: ClusterView) -> str:
    """Why the others need this node's vote; empty if they do not.

    They need it while they have no majority among themselves: then they could not even take the vote away.
    """
    others = view.voters - {view.node}
    if view.node not in view.voters or not others or view.has_majority_without(view.node):
        return ""
    unreachable = ", ".join(sorted(view.name_of(member) for member in others - view.reachable))
    return f"without its vote, the cluster has no quorum while {unreachable} is unreachable"


def check_can_leave(reader: Reader, member: str, *, removed: bool) -> bool:
    """Whether this node was removed already, so that the others need not agree.

    Raises the problem if it may not leave: it is the only member, or it has VMs or copies of their disks.
    """
    rows = service.members(reader)
    if removed or service.membership_of(reader, member) == "gone":
        return True
    if len(rows) < 2:
        raise Conflict("alone", phrase("this node is not in a cluster with other nodes"))
    if not any(row.id != member and row.id not in plan.draining_members(rows) for row in rows):
        names = ", ".join(row.name for row in rows if row.id != member)
        raise SafetyCheckFailed(
            "last-member",
            phrase(
                "this node cannot leave: all other nodes are drained ({names}), and none can take over its vote",
                names=names,
            ),
            hint=phrase("girginosvm node maintenance off --drain NODE, for a node that stays"),
        )
    if obstacle := removals.find_obstacle(reader, REGISTRY.holdings, "node", member):
        hint = phrase(
            "move these VMs away first (girginosvm node maintenance on NODE), or delete them. If the other nodes "
            "have removed this node, do not delete them: join the cluster again, which keeps them "
            "(girginosvm explain member-gone)"
        )
        detail = phrase("this node cannot leave: {reason}", reason=obstacle.reason)
        raise InUse("node-has-machines", detail, hint=hint if nodes.vm_names_on(reader, member) else obstacle.hint)
    copies = replicas.names_of_vms_with_copy(reader, member)
    if copies:
        raise InUse(
            "node-has-copies",
            phrase(
                "this node cannot leave: it has copies of the disks of {copies}",
                copies=removal_preview.format_names(copies),
            ),
            hint=f"girginosvm ha unprotect {copies[0]}",
        )
    return False


def confirmation_error(vms: tuple[str, ...]) -> SafetyCheckFailed:
    """The error without confirmation. Only a node that was removed from its cluster may have VMs (``vms``)."""
    if not vms:
        detail = phrase("leaving the cluster needs confirmation: this node becomes a new cluster of its own")
        return SafetyCheckFailed("confirm-missing", detail, hint="--confirm")
    return SafetyCheckFailed(
        "confirm-missing",
        phrase(
            "this node was removed from its cluster and has {vms}: if it leaves, they keep running, but unmanaged",
            vms=removal_preview.format_vm_count(vms),
        ),
        hint=phrase(
            "to keep them managed, join the cluster again: girginosvm cluster join; to leave all the same: --confirm"
        ),
    )

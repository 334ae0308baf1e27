"""Handle the membership API on this node: status, join tokens, the admission of other nodes, joining and leaving."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

import msgspec

from girginosvm.core import access
from girginosvm.core.action import AgentRequest
from girginosvm.core.clock import Clock, LogClock, RandomSource
from girginosvm.core.errors import Conflict, Problem, Unauthenticated, Unavailable
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.agent.reporter import Propose
from girginosvm.daemon.cluster.admission import AdmissionHandler
from girginosvm.daemon.cluster.identity import NodeAddresses, NodeIdentity, require_reachable, resolve_addresses
from girginosvm.daemon.cluster.join import JoinHandler
from girginosvm.daemon.cluster.leave import LeaveHandler
from girginosvm.daemon.cluster.proposal_gate import ProposalGate
from girginosvm.daemon.cluster.removal_preview import RemovalPreviewer
from girginosvm.daemon.cluster.snapshot import (
    ClusterSnapshot,
    create_cluster_view,
    create_snapshot,
    is_isolated_observer,
)
from girginosvm.daemon.cluster.status import ReleaseOverview, build_membership
from girginosvm.daemon.id_prefix import find_by_id_prefix
from girginosvm.features.cluster.membership import join_tokens, requests, responses, service
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared.context import NodeContext, ReadFn
from girginosvm.http import client as http_client
from girginosvm.http.backend import Caller, Result
from girginosvm.http.certificates import tls
from girginosvm.raft.ipc.client import RaftClient
from girginosvm.raft.status import Status
from girginosvm.state.reader import Reader

REQUESTS: Final = (
    requests.ShowMembership,
    join_tokens.CreateJoinToken,
    requests.JoinCluster,
    requests.RequestJoin,
    requests.ShowCa,
    requests.LeaveCluster,
    requests.CheckMembership,
    requests.AddWitness,
    requests.PreviewRemoval,
    requests.PreviewLeave,
)
REJOIN_HINT: Final = phrase("to keep its VMs managed, let it join the cluster again: girginosvm explain member-gone")
_NEXT_STEPS: Final = (
    "To keep its VMs managed, let it join again with a new join token: `girginosvm cluster join`. To use it on its "
    "own instead, run `girginosvm cluster leave --confirm`: its VMs keep running, but you have to adopt them"
)
REMOVED_NOTICE: Final = f"this node was removed from its cluster, and its data is out of date. {_NEXT_STEPS}"
DECLARED_LOST_NOTICE: Final = f"the cluster was recovered without this node, and its data is out of date. {_NEXT_STEPS}"
SPLIT_CLUSTER_NOTICE: Final = (
    "split cluster: {names} was recovered without this node, and now there are two clusters. Changes made in one are "
    "missing in the other. Decide which one to keep, then let each node of the other join it with a join token: "
    "`girginosvm cluster join`"
)
_MEMBERSHIP_TIMEOUT_S: Final = 5.0


class MembershipService:
    """Handles ``REQUESTS``, and knows what other members report about this node.

    ``restart``: restart the agent, which then completes the state swap of a join or leave.
    """

    def __init__(
        self,
        *,
        config: Settings,
        client: RaftClient,
        query_database: ReadFn,
        propose: Propose,
        certificates: tls.CertificateStore,
        clock: Clock,
        random_source: RandomSource,
        log: Logger,
        decrypt: Callable[[str], str],
        restart: Callable[[], None],
        identity: NodeIdentity,
        name: str,
        gate: ProposalGate,
        get_context: Callable[[], NodeContext],
        log_clock: LogClock | None = None,
        wireguard_problem: Callable[[], str] = lambda: "",
    ) -> None:
        self._identity = identity
        self._name = name
        self._config = config
        self._client = client
        self._query_database = query_database
        self._certificates = certificates
        self._clock = clock
        self._log = log
        self._admission_handler = AdmissionHandler(
            config=config,
            client=client,
            query_database=query_database,
            propose=propose,
            certificates=certificates,
            random_source=random_source,
            log=log,
            log_clock=log_clock or LogClock(clock),
            get_addresses=self._reachable_addresses,
        )
        self._join_handler = JoinHandler(
            config=config,
            identity=identity,
            query_database=query_database,
            certificates=certificates,
            clock=clock,
            random_source=random_source,
            log=log,
            decrypt=decrypt,
            restart=restart,
            gate=gate,
            wireguard_problem=wireguard_problem,
        )
        self._leave_handler = LeaveHandler(
            config=config,
            identity=identity,
            client=client,
            query_database=query_database,
            propose=propose,
            clock=clock,
            log=log,
            is_removed=lambda: self._removed,
            restart=restart,
        )
        self._removal_previewer = RemovalPreviewer(
            query_database=query_database, get_snapshot=self.snapshot, get_context=get_context
        )
        self._port = config.port
        self._removed = False
        self._declared_lost = False
        self._split_cluster_with = ""
        self._recovering_until_ms = 0  # monotonic

    @property
    def witness(self) -> bool:
        """This node votes and has no VMs."""
        return self._config.witness

    @property
    def port(self) -> int:
        """The port of this node's API."""
        return self._port

    @property
    def removed(self) -> bool:
        """Another member reports that this node was removed."""
        return self._removed

    def set_port(self, port: int) -> None:
        """Record the port that was opened; the settings may leave the choice to the system."""
        self._port = port

    def set_split_cluster(self, names: str) -> None:
        """Record which members were recovered without this node, although it has a leader; empty for none."""
        if names and not self._split_cluster_with:
            self._log.error("membership.parted", told_by=names)
        self._split_cluster_with = names

    def announce_recovery(self, duration_ms: int) -> None:
        """Report to other members for this time that this node is about to become the only member."""
        self._recovering_until_ms = self._clock.monotonic_ms() + duration_ms

    def withdraw_recovery(self) -> None:
        """The recovery was refused."""
        self._recovering_until_ms = 0

    def confirm_membership(self) -> None:
        """This node has contact with a leader, which only members have: earlier reports of a removal were wrong."""
        self._removed = self._declared_lost = False

    async def handle(
        self, request: AgentRequest, caller: Caller, *, idempotency_key: str = "", reason: str = ""
    ) -> Result:
        """Answer one of ``REQUESTS``."""
        match request:  # a node that joins has no token to sign in with
            case requests.RequestJoin():
                return await self._admission_handler.admit(request, caller)
            case requests.ShowCa():
                return Result(value={"certificate": self._certificates.announced_cas()})
            case requests.CheckMembership():
                return Result(value=await self._query_database(lambda reader: member_state(reader, request.member)))
        if caller.actor is None:
            raise Unauthenticated("sign-in-needed", phrase("this request needs a token"))
        access.authorize(caller.actor, request.action.permission)
        if isinstance(request, requests.LeaveCluster | requests.JoinCluster | requests.PreviewLeave) and (
            self._removed or not await self._is_up_to_date()
        ):
            await self.check_if_removed()
        match request:
            case join_tokens.CreateJoinToken():
                return await self._admission_handler.create_token(
                    request, caller.actor, idempotency_key=idempotency_key, reason=reason
                )
            case requests.JoinCluster():
                return await self._join(request)
            case requests.AddWitness():
                if not self.witness:
                    raise Conflict(
                        "no-witness",
                        phrase("this node cannot be a witness: it runs VMs, and the setting witness is off"),
                        hint=phrase(
                            "to use it as a witness, set witness = true and restart it; "
                            "or join it as an ordinary node: girginosvm cluster join"
                        ),
                    )
                return await self._join(requests.JoinCluster(center=request.center, token=request.token))
            case requests.PreviewRemoval():
                member = await self._query_database(
                    lambda reader: (
                        service.resolve(reader, request.member)
                        or find_by_id_prefix(reader, "member", service.MEMBER_NAMES, request.member, deletes=False)
                    )
                )
                resolved = requests.PreviewRemoval(member=member or request.member, lost=request.lost)
                return Result(value=await self._removal_previewer.preview_removal(resolved))
            case requests.PreviewLeave():
                return Result(
                    value=await self._removal_previewer.preview_leave(self._identity.member, removed=self._removed)
                )
            case requests.LeaveCluster():
                if self._join_handler.in_progress:
                    raise Unavailable("joining", phrase("this node is joining another cluster"), retry_after_s=5)
                return await self._leave_handler.leave(request, caller.actor)
            case _:
                return Result(value=await self.status())

    async def status(self) -> responses.Membership:
        """The answer of `status`."""
        snapshot = await self.snapshot()
        releases: ReleaseOverview = await self._query_database(ReleaseOverview.of)
        keys: service.OldKeys = await self._query_database(service.old_keys)
        membership = build_membership(snapshot, releases, removed=self._removed)
        return msgspec.structs.replace(
            membership,
            recovers=self._clock.monotonic_ms() < self._recovering_until_ms,
            parted=self._split_cluster_with,
            old_keys=keys.removed,
            old_keys_wait=keys.waits,
            problems=[*membership.problems, *old_keys_problem(keys)],
        )

    async def snapshot(self) -> ClusterSnapshot:
        """This node's addresses, the member rows, and the status of its Raft process."""
        addresses = await self.addresses()
        rows: tuple[MemberRow, ...] = await self._query_database(service.members)
        status: Status | None = None
        raft_error = ""
        try:
            status = await self._client.status()
        except Problem as problem:
            raft_error = problem.detail
        return create_snapshot(addresses, rows, status, raft_error=raft_error, notice=self.notice)

    async def _is_up_to_date(self) -> bool:
        """This node has every change of its cluster. If not, it may have been removed a moment ago."""
        try:
            status = await self._client.status()
        except Problem:  # without the Raft process, assume that this node still is a member
            return True
        if not status.members:
            return True
        if status.halt_reason or not create_cluster_view(status).leader:
            return False
        try:
            await self._client.read_barrier()
        except Problem:
            return False
        return True

    async def check_if_removed(self) -> bool:
        """Ask all other members whether this node still belongs to the cluster. Returns whether any of them answered.

        After a removal they use a CA that this node does not know, so their answers are not authenticated. They are
        requested again each time, and before any decision. Without an answer, the last result stays.
        """
        rows: tuple[MemberRow, ...] = await self._query_database(service.members)
        others = [row for row in rows if row.id != self._identity.member and row.api]
        answers = await asyncio.gather(*(fetch_member_state(row.api, self._identity.member) for row in others))
        if not any(answers):
            return False
        reporters = [row.name for row, answer in zip(others, answers, strict=True) if answer.get("standing") == "gone"]
        if reporters and not self._removed:
            self._log.error("membership.removed", told_by=reporters[0])
        self._removed = bool(reporters)
        self._declared_lost = any(answer.get("recovered") == "yes" for answer in answers)
        return True

    @property
    def notice(self) -> str:
        """Other members report that this node was removed, or that there are two clusters; empty if none does."""
        return "".join(self.notices)

    @property
    def notices(self) -> tuple[str, str]:
        """The same in two parts, since they need different actions: after a removal, and after a recovery."""
        if self._removed:
            return ("", DECLARED_LOST_NOTICE) if self._declared_lost else (REMOVED_NOTICE, "")
        return "", SPLIT_CLUSTER_NOTICE.format(names=self._split_cluster_with) if self._split_cluster_with else ""

    async def addresses(self) -> NodeAddresses:
        """Name and addresses of this node, as other members reach it."""
        addresses = await self._query_database(lambda reader: nodes.addresses(reader, self._identity.member))
        return resolve_addresses(self._config, self._identity, self._name, addresses, port=self._port)

    async def _reachable_addresses(self) -> NodeAddresses:
        return require_reachable(await self.addresses())

    async def _join(self, request: requests.JoinCluster) -> Result:
        removed = self._removed
        if not (removed or self._split_cluster_with):
            with contextlib.suppress(Problem):  # without the Raft process, assume that this node still is a member
                removed = is_isolated_observer(await self._client.status())
        return await self._join_handler.join(
            request,
            await self._reachable_addresses(),
            removed=removed,
            may_switch_cluster=removed or bool(self._split_cluster_with),
            has_quorum=self._is_up_to_date,
        )


async def fetch_member_state(api: str, member: str, *, timeout_s: float = _MEMBERSHIP_TIMEOUT_S) -> dict[str, str]:
    """What the node at ``api`` (IP:port) reports about a member, as ``member_state``; empty without an answer.

    It may use a CA that is unknown here, so the answer is not authenticated: it is a hint for operators.
    """
    path = f"{requests.CheckMembership.action.path}?member={member}"
    try:
        return await http_client.request(
            f"https://{api}",
            "GET",
            path,
            dict[str, str],
            context=http_client.unverified_context(),
            deadline_s=timeout_s,
        )
    except Problem:
        return {}


def member_state(reader: Reader, member: str) -> dict[str, str]:
    """What a member without a leader is told about itself. The reason as text is in the event log only."""
    state = {"standing": service.membership_of(reader, member)}
    is_lost = service.removal_reason(reader, member) == service.LOST_IN_RECOVERY
    return state | ({"recovered": "yes"} if is_lost else {})


def old_keys_problem(keys: service.OldKeys) -> list[str]:
    """Until every member has the new keys, a removed node can still sign in to the others as any of them."""
    if not keys.removed or not keys.waits:  # the rotation takes a moment after each removal
        return []
    removed, waits = ", ".join(keys.removed), ", ".join(keys.waits)
    return [
        f"the cluster still accepts the keys of the removed node {removed}, since {waits} does not have the new keys "
        f"yet. Start {keys.waits[0]}, or remove it as well: `girginosvm cluster remove {keys.waits[0]} --lost`"
    ]

"""The agent's part of `cluster recover`: collect the facts, report what may be lost, and check the confirmation."""

from __future__ import annotations

import asyncio
import shlex
from collections.abc import Iterable
from typing import Final

import msgspec

from girginosvm.core import access
from girginosvm.core.access import Actor
from girginosvm.core.clock import Clock, LogClock
from girginosvm.core.errors import Conflict, Forbidden, NotFound, Problem, SafetyCheckFailed, Unauthenticated
from girginosvm.core.logger import Logger
from girginosvm.core.peers import ForwardedRequest
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.cluster.service import REJOIN_HINT, MembershipService
from girginosvm.features.access.center.service import CenterRow, list_centers
from girginosvm.features.administration.cluster.commands import RecoverCluster
from girginosvm.features.administration.cluster.responses import Recovery
from girginosvm.features.cluster.membership import service
from girginosvm.features.cluster.membership.requests import ShowMembership
from girginosvm.features.cluster.membership.responses import Membership
from girginosvm.features.cluster.node.service import vm_names_on
from girginosvm.features.shared.context import ReadFn
from girginosvm.http.backend import Caller, Result
from girginosvm.http.peer_client import PeerClient
from girginosvm.raft.consensus import recovery
from girginosvm.raft.ipc.client import RaftClient
from girginosvm.raft.log.journal_records import EntryId
from girginosvm.raft.status import Status

MIN_PROOF_LENGTH: Final = 10
_ANNOUNCE_MS: Final = 30_000  # by then a node that recovers has become the only member
_PEER_TIMEOUT_S: Final = 5.0

Verdict = recovery.RecoveryPlan | recovery.RecoveryRejected


class RecoveryFacts(msgspec.Struct, frozen=True):
    """Everything that the decision depends on. Members are named by their ids."""

    view: recovery.RecoveryView
    status: Status
    names: dict[str, str]
    vms: dict[str, tuple[str, ...]]  # names by node
    last_entries: dict[str, EntryId | None]  # of reachable members; None if a member does not report it
    recovering: frozenset[str]  # reachable members that are about to become the only member, too
    centers: tuple[CenterRow, ...] = ()


class _PeerState(msgspec.Struct, frozen=True):
    """What another member reports about itself."""

    is_reachable: bool
    last_entry: EntryId | None = None
    is_recovering: bool = False


class RecoveryService:
    """Handles `cluster recover`, which makes this node the only member when most voters are lost."""

    def __init__(
        self,
        *,
        client: RaftClient,
        query_database: ReadFn,
        membership: MembershipService,
        peers: PeerClient,
        clock: Clock,
        log: Logger,
        log_clock: LogClock,
    ) -> None:
        self._client = client
        self._query_database = query_database
        self._membership = membership
        self._peers = peers
        self._clock = clock
        self._log_clock = log_clock
        self._log = log

    async def handle(self, request: RecoverCluster, caller: Caller) -> Result:
        """Report what a recovery would do, or execute it.

        Only root at the Unix socket may do so, since declaring a host lost needs responsibility for this one.
        """
        if caller.actor is None:
            raise Unauthenticated("sign-in-needed", phrase("this command needs root on the surviving node"))
        access.authorize(caller.actor, request.action.permission)
        if caller.actor.kind != "local":
            raise Forbidden(
                "local-only",
                phrase("a cluster can only be recovered by root on the surviving node itself"),
                hint=phrase("log in to that host and run there: girginosvm cluster recover"),
            )
        if request.dry_run or not (request.without or request.proof or request.i_am_sure):
            return Result(value=await self._report(*await self._evaluate(request, caller.actor)), status=200)
        # Before the other members are probed: of two nodes that recover at the same time, at least one notices it.
        self._membership.announce_recovery(_ANNOUNCE_MS)
        try:
            return await self._recover(request, caller.actor)
        except Problem:
            self._membership.withdraw_recovery()
            raise

    async def _evaluate(self, request: RecoverCluster, actor: Actor) -> tuple[RecoveryFacts, frozenset[str], Verdict]:
        """The facts, the members that would be declared lost, and whether that is allowed."""
        facts = await self._collect_facts(actor)
        lost = _resolve_members(request.without, facts) if request.without else _unreachable_members(facts)
        verdict = recovery.check_recovery(facts.view, lost, facts.last_entries, facts.names, facts.recovering)
        return facts, lost, verdict

    async def _recover(self, request: RecoverCluster, actor: Actor) -> Result:
        facts, lost, verdict = await self._evaluate(request, actor)
        report = await self._report(facts, lost, verdict)
        if not request.without:
            raise SafetyCheckFailed(
                "without-missing",
                phrase("name the nodes that are lost for good: --lost-node NODE"),
                hint=report.command,
            )
        if isinstance(verdict, recovery.RecoveryRejected):
            raise SafetyCheckFailed(verdict.code, verdict.reason, hint=verdict.hint)
        proof = _check_proof(request, report)
        await self._client.recover(
            recovery.RecoveryRequest(
                tuple(sorted(lost)), tuple(facts.names.items()), proof, msgspec.msgpack.encode(actor)
            )
        )
        self._log.warning("cluster.recovers", without=report.gone, proof=proof)
        return Result(
            value=msgspec.structs.replace(report, done=True, sentence="", command=_next_command(report)), status=202
        )

    async def _collect_facts(self, actor: Actor) -> RecoveryFacts:
        if self._membership.removed:
            await self._membership.check_if_removed()
        if self._membership.removed:
            raise Conflict(
                "member-gone",
                phrase("this node was removed from its cluster, so it cannot recover it"),
                hint=REJOIN_HINT,
            )
        view = recovery.recovery_view(await self._client.status())
        rows, vms, centers = await self._query_database(
            lambda reader: (
                service.members(reader),
                {row.id: vm_names_on(reader, row.id) for row in service.members(reader)},
                list_centers(reader),
            )
        )
        names = {row.id: row.name for row in rows}
        raft_addresses = {row.id: row.address for row in rows}
        others = (view.members | view.voters | names.keys()) - {view.member}
        async with asyncio.TaskGroup() as group:
            tasks = {
                member: group.create_task(self._probe_peer(member, actor, view, raft_addresses.get(member, "")))
                for member in sorted(others)
            }
        reachable = {member: task.result() for member, task in tasks.items() if task.result().is_reachable}
        # A leader without a quorum still appends entries for a moment. Those would seem to be news of the others.
        status = await self._client.status()
        return RecoveryFacts(
            recovery.recovery_view(status),
            status,
            names,
            vms,
            {member: peer.last_entry for member, peer in reachable.items()},
            frozenset(member for member, peer in reachable.items() if peer.is_recovering),
            centers,
        )

    async def _probe_peer(
        self, member: str, actor: Actor, view: recovery.RecoveryView, raft_address: str
    ) -> _PeerState:
        """Whether a member is reachable, and how long its log is.

        If its API does not answer, its Raft port counts, too: two observers have no Raft connection to each other.
        """
        answer = await self._peers.probe(member)
        if answer != "member":
            is_reachable = answer == "silent" or member in view.connected
            return _PeerState(
                is_reachable or (raft_address != "" and await self._peers.probe(member, raft_address) == "member")
            )
        try:
            async with (
                asyncio.timeout(_PEER_TIMEOUT_S),
                self._peers.forward(member, ForwardedRequest(actor=actor, path=ShowMembership.action.path)) as chunks,
            ):
                status = msgspec.json.decode(b"".join([chunk async for chunk in chunks]), type=Membership)
        except Problem, TimeoutError, msgspec.MsgspecError:
            return _PeerState(is_reachable=True)
        last_entry = EntryId(status.last_index, status.last_term) if status.last_index else None
        return _PeerState(is_reachable=True, last_entry=last_entry, is_recovering=status.recovers)

    async def _report(self, facts: RecoveryFacts, lost: frozenset[str], verdict: Verdict) -> Recovery:
        addresses = await self._membership.addresses()
        view, names = facts.view, facts.names
        lost_names = _names_of(lost, names)
        options = " ".join(f"--lost-node {shlex.quote(name)}" for name in lost_names)
        report = Recovery(
            node=addresses.name,
            cluster=addresses.cluster,
            done=False,
            possible=False,
            reason="",
            hint="",
            voters=[
                _describe_voter(voter, facts)
                for voter in sorted(view.voters, key=lambda voter: names.get(voter, voter))
            ],
            last_entry=self._describe_last_entry(facts),
            gone=lost_names,
            rejoin=[],
            may_be_lost=[],
            machines_there=[f"{vm} ({names[member]})" for member in sorted(lost) for vm in facts.vms.get(member, ())],
            centers=[],
            sentence="",
            command="",
        )
        if isinstance(verdict, recovery.RecoveryRejected):
            return msgspec.structs.replace(report, reason=verdict.reason, hint=verdict.hint)
        return msgspec.structs.replace(
            report,
            possible=True,
            rejoin=_names_of(verdict.rejoin, names),
            may_be_lost=data_loss_notes(view, verdict, unapplied=facts.status.last_index - facts.status.applied_index),
            may_run_twice=second_guest_note(len(view.voters), lost_names),
            centers=center_notes(facts.centers, names, view.member),
            sentence=confirmation_sentence(lost_names),
            command=f'girginosvm cluster recover {options} --proof "HOW YOU KNOW IT"',
        )

    def _describe_last_entry(self, facts: RecoveryFacts) -> str:
        # The log's time may be ahead of this host's clock: the later of both is nearer to the truth.
        now_ms = max(self._clock.wall_ms(), self._log_clock.now_ms())
        age_s = max(0, now_ms - facts.status.last_entry_timestamp_ms) // 1000
        return f"entry {facts.view.last_entry.index} of term {facts.view.last_entry.term}, {age_s} s old"


def data_loss_notes(view: recovery.RecoveryView, plan: recovery.RecoveryPlan, *, unapplied: int) -> list[str]:
    """Which acknowledged changes a recovery may lose. ``unapplied``: entries of this node's log not applied yet."""
    if plan.no_data_lost:
        notes = [
            f"no completed change, if these {len(view.voters)} were the voting nodes until the end: each change was "
            f"stored on {view.majority} of them"
        ]
    else:
        notes = [
            f"the latest changes, if this node did not have them yet: a change is complete when {view.majority} of "
            f"{len(view.voters)} voting nodes have stored it, and that many are missing"
        ]
    if unapplied > 0:
        notes.append(
            f"nothing of this node's log: its last {unapplied} entries take effect, although they may never have been "
            "completed"
        )
    return notes


def second_guest_note(voter_count: int, lost: list[str]) -> str:
    """Say when a lost host starts its VMs again. One of two voters does not wait for a quorum after a boot."""
    when = "as one of two voting nodes, it does" if voter_count == 2 else "if the safeguard boot-quorum is off, it does"
    return (
        f"the VMs of {', '.join(lost)}, if that host boots and reaches no other node: {when} not wait for a quorum. "
        "Keep it switched off, or erase its disks"
    )


def center_notes(centers: tuple[CenterRow, ...], names: dict[str, str], node: str) -> list[str]:
    """How each center other than ``node`` is opened again."""
    is_center = any(center.node == node for center in centers)
    notes = []
    for center in centers:
        if center.node == node:
            continue
        alternative = (
            f"; to use this node instead: girginosvm cluster center promote --bind {center.bind} "
            f"--public-url {center.public_url}"
        )
        notes.append(
            f"{names.get(center.node, center.node)} serves {center.public_url} again after it has joined again"
            + ("" if is_center else alternative)
        )
    return notes


def confirmation_sentence(lost: Iterable[str]) -> str:
    """The sentence that an operator types instead of a proof."""
    return f"I know that {', '.join(lost)} will never run again with this identity"


def _check_proof(request: RecoverCluster, report: Recovery) -> str:
    """The text that the event log keeps. Raises SafetyCheckFailed ``proof-missing``."""
    sentence, proof = request.i_am_sure.strip(), request.proof.strip()
    if sentence and sentence != report.sentence:
        raise SafetyCheckFailed(
            "proof-missing",
            phrase("--i-am-sure needs exactly this sentence: {sentence}", sentence=report.sentence),
            hint=report.command,
        )
    if not sentence and len(proof) < MIN_PROOF_LENGTH:
        raise SafetyCheckFailed(
            "proof-missing",
            phrase(
                "--proof is missing: say how you know that {gone} will never run again (at least {min_proof_length} "
                "characters; kept in the event log)",
                gone=", ".join(report.gone),
                min_proof_length=MIN_PROOF_LENGTH,
            ),
            hint=report.command,
        )
    return "; ".join(filter(None, (proof, sentence)))


def _next_command(report: Recovery) -> str:
    """The operator's next command after the recovery."""
    return "girginosvm cluster token create" if report.rejoin else "girginosvm status"


def _describe_voter(member: str, facts: RecoveryFacts) -> str:
    name, view = facts.names.get(member, member), facts.view
    if member == view.member:
        return f"{name} (this node)"
    if member in view.connected:
        return f"{name} (reachable)"
    return f"{name} (running, but not connected)" if member in facts.last_entries else f"{name} (unreachable)"


def _unreachable_members(facts: RecoveryFacts) -> frozenset[str]:
    """The members that an operator may want to declare lost: those that do not answer in any way."""
    view = facts.view
    return frozenset((view.members | view.electable) - view.connected - facts.last_entries.keys() - {view.member})


def _resolve_members(names_or_ids: tuple[str, ...], facts: RecoveryFacts) -> frozenset[str]:
    """Member ids. Raises NotFound ``member-missing`` for one that neither the database nor Raft knows."""
    ids = {name: member for member, name in facts.names.items()}
    ids |= {member: member for member in facts.names.keys() | facts.view.members | facts.view.electable}
    unknown = [name for name in names_or_ids if name not in ids]
    if unknown:
        raise NotFound("member-missing", phrase("not a member of the cluster: {unknown}", unknown=", ".join(unknown)))
    return frozenset(ids[name] for name in names_or_ids)


def _names_of(members: Iterable[str], names: dict[str, str]) -> list[str]:
    return sorted(names.get(member, member) for member in members)

"""Join this node to another cluster: check for conflicts, get admitted, and stage the new state."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable
from ssl import SSLContext
from typing import Any, Final

import msgspec

from girginosvm import __version__
from girginosvm.core.clock import Clock, RandomSource, new_request_id
from girginosvm.core.errors import Conflict, HostError, Invalid, Problem, Unauthenticated, Unavailable
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.cluster import state_swap
from girginosvm.daemon.cluster.identity import NodeAddresses, NodeIdentity
from girginosvm.daemon.cluster.join_token import ca_fingerprint
from girginosvm.daemon.cluster.node_import import build_import_plan, node_inventory
from girginosvm.daemon.cluster.proposal_gate import ProposalGate
from girginosvm.features.administration.join import export
from girginosvm.features.administration.join.lower_level import LevelCheck, check_level
from girginosvm.features.backup.cluster_restore.origin import rehearsal_obstacle
from girginosvm.features.cluster.membership import requests, responses, service
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.registry import REGISTRY
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.shared.context import ReadFn
from girginosvm.features.shared.restore_pause import restored_at_ms
from girginosvm.http import client
from girginosvm.http.backend import Result
from girginosvm.http.certificates import tls
from girginosvm.raft.conf_state import ConfState, Member
from girginosvm.state.later_tables import LaterTables

_ADMISSION_TIMEOUT_S: Final = 30.0
_RESTART_DELAY_S: Final = 0.3  # the answer is sent first
_CONFLICTS_HINT: Final = phrase("nothing was changed; resolve these conflicts, then repeat the command")
# The end of the conflict with which every release refuses a node that is too old.
_LEVEL_IN_CONFLICT: Final = re.compile(r"and the cluster uses (\d+); upgrade the node first")


class JoinHandler:
    """Executes `cluster join`. ``restart``: restart the agent, which then completes the state swap.

    ``wireguard_problem`` returns why this host cannot use WireGuard, or an empty text.
    """

    def __init__(
        self,
        *,
        config: Settings,
        identity: NodeIdentity,
        query_database: ReadFn,
        certificates: tls.CertificateStore,
        clock: Clock,
        random_source: RandomSource,
        log: Logger,
        decrypt: Callable[[str], str],
        restart: Callable[[], None],
        gate: ProposalGate,
        wireguard_problem: Callable[[], str] = lambda: "",
    ) -> None:
        self._config = config
        self._identity = identity
        self._query_database = query_database
        self._certificates = certificates
        self._clock = clock
        self._random_source = random_source
        self._log = log
        self._decrypt = decrypt
        self._restart = restart
        self._gate = gate
        self._wireguard_problem = wireguard_problem
        self._in_progress = False

    @property
    def in_progress(self) -> bool:
        """The node is being admitted, or was admitted and is about to restart."""
        return self._in_progress

    async def join(
        self,
        request: requests.JoinCluster,
        addresses: NodeAddresses,
        *,
        removed: bool,
        may_switch_cluster: bool,
        has_quorum: Callable[[], Awaitable[bool]],
    ) -> Result:
        """Join the cluster, or only list what the node would bring and the conflicts (``rehearse``).

        ``removed``: its own cluster has removed this node, or cannot be found any more. ``may_switch_cluster``: the
        node is removed, or its cluster was split by a recovery. Any node may join the cluster that was restored from a
        backup of its own.
        """
        rows: tuple[MemberRow, ...] = await self._query_database(service.members)
        others = [row.name for row in rows if row.id != addresses.member]
        if others and not may_switch_cluster and await self._is_restored_there(request, addresses):
            if (await self._query_database(load_policy)).armed and await has_quorum():
                raise Conflict(
                    "not-alone",
                    phrase("the cluster from before the restore still works, and would take over this node's VMs"),
                    hint="girginosvm ha disarm",
                )
            removed = may_switch_cluster = True
        if others and not may_switch_cluster:
            raise Conflict(
                "not-alone",
                phrase("this node is already in a cluster with {others}", others=", ".join(others)),
                hint=phrase("leave that cluster first: girginosvm cluster leave"),
            )
        if self._in_progress:
            raise Unavailable("joining", phrase("this node is already joining a cluster"), retry_after_s=5)
        self._in_progress = True
        try:
            result = await self._run_join(request, addresses, removed=removed, is_alone=not others)
        except BaseException:
            self._in_progress = False
            self._gate.open()
            raise
        # After a join it stays set until the restart: another request would be admitted under another member id, which
        # would replace the one that this node is about to use.
        self._in_progress = not request.rehearse
        return result

    async def _is_restored_there(self, request: requests.JoinCluster, addresses: NodeAddresses) -> bool:
        """Whether the cluster to join is this node's own, restored without it. No member may be left to report that."""
        try:
            if not request.center.startswith("https://"):
                return False
            context = client.pinned_context(await _fetch_ca(request.center, ca_fingerprint(request.token)))
            admission = await self._admission_request(request.token, addresses)
            answer = await _request_admission(request.center, admission, context)
        except Problem as problem:
            if problem.code == "join-token":
                raise
            return False
        own: int = await self._query_database(restored_at_ms)
        return answer.cluster == addresses.cluster and answer.restored_at_ms > own

    async def _run_join(
        self, request: requests.JoinCluster, addresses: NodeAddresses, *, removed: bool, is_alone: bool
    ) -> Result:
        token_fingerprint = ca_fingerprint(request.token)
        if not request.center.startswith("https://"):
            raise Invalid(
                "url-invalid",
                phrase(
                    "{center} is not the URL of a node (example: https://192.0.2.10:1997)", center=repr(request.center)
                ),
            )
        state_swap.check_swappable(self._config.path())
        context = client.pinned_context(await _fetch_ca(request.center, token_fingerprint))
        admission = await self._admission_request(request.token, addresses)
        answer = await _request_admission(request.center, admission, context)
        if answer.takes_former and answer.cluster == addresses.cluster:
            admission = msgspec.structs.replace(admission, former=addresses.member)
            answer = await _request_admission(request.center, admission, context)
        # A node that has lost its cluster can neither finish its work nor change its VMs, so it brings it along.
        conflicts = (*answer.conflicts, *(await self._own_conflicts(addresses.member) if is_alone else ()))
        if obstacle := await self._query_database(lambda reader: rehearsal_obstacle(reader, addresses.member)):
            conflicts = (*conflicts, obstacle.text)
        conflicts += self._encryption_conflicts(answer)
        level_check = await self._check_level(request.center, admission, answer, context, can_wait=is_alone)
        conflicts += tuple(conflict.text for conflict in level_check.conflicts)
        archive = f"{addresses.cluster}-{self._clock.wall_ms()}"
        result = responses.JoinResult(
            member=admission.member,
            cluster=answer.cluster,
            nodes=answer.nodes,
            brings="; ".join((admission.brought.text, *(() if is_alone else await self._left_out(addresses.member)))),
            conflicts=conflicts,
            archive=str(self._config.path("archive", archive)),
            warnings=tuple(warning.text for warning in level_check.warnings),
        )
        if request.rehearse:
            return Result(value=result, status=200)
        own_fingerprint = tls.fingerprint(self._certificates.ca_file.read_bytes())
        removed = removed or answer.restored_at_ms > await self._query_database(restored_at_ms)
        if answer.cluster == addresses.cluster and token_fingerprint == own_fingerprint and not removed:
            raise Conflict("cluster-same", phrase("this node is already in that cluster"))
        if conflicts:
            raise Conflict("join-conflicts", "; ".join(conflicts), hint=_CONFLICTS_HINT)
        if result.warnings and not request.confirm:
            detail = phrase("joining needs confirmation: {losses}", losses="; ".join(result.warnings))
            raise Conflict("join-brings", detail, hint="--confirm")
        if result.brings and not request.confirm:
            raise Conflict(
                "join-brings",
                phrase(
                    "joining needs confirmation: the cluster takes over {brings} of this node; "
                    "its own users, API tokens and event log stay in an archive ({archive})",
                    brings=result.brings,
                    archive=result.archive,
                ),
                hint="--confirm",
            )
        # Work may have begun since the check. From here on the database stays as the import plan will have it.
        self._gate.close()
        if is_alone:
            await self._gate.wait_until_idle()
            if conflicts := await self._own_conflicts(addresses.member):
                raise Conflict("join-conflicts", "; ".join(conflicts), hint=_CONFLICTS_HINT)
        inventory = await self._query_database(lambda reader: node_inventory(reader, addresses.member))
        admission = msgspec.structs.replace(admission, brought=inventory)
        await self._complete_join(request.center, admission, context, archive)
        for warning in result.warnings:
            self._log.warning("membership.settings-lost", detail=warning)
        return Result(value=result, status=202)

    async def _check_level(
        self,
        node_url: str,
        admission: requests.RequestJoin,
        answer: responses.JoinAnswer,
        context: SSLContext,
        *,
        can_wait: bool,
    ) -> LevelCheck:
        """Return what the VMs of this node would lose because of the cluster's feature level."""
        if not admission.brought.vms:
            return LevelCheck()
        level = answer.level or await _ask_older_release_for_level(node_url, admission, context)
        if level >= await self._query_database(lambda reader: reader.level):
            return LevelCheck()
        table_levels = await asyncio.to_thread(LaterTables(REGISTRY.features).first_levels)
        node = self._identity.member
        return await self._query_database(
            lambda reader: check_level(
                reader,
                export.joining_vms(reader, REGISTRY.holdings, node, self._decrypt),
                level,
                table_levels,
                can_wait=can_wait,
            )
        )

    def _encryption_conflicts(self, answer: responses.JoinAnswer) -> tuple[str, ...]:
        """Return why this host could not use the tunnels of the cluster. A witness needs none."""
        if answer.encrypted and not self._config.witness and (problem := self._wireguard_problem()):
            return (f"that cluster encrypts the traffic between its nodes, which this host cannot do: {problem}",)
        return ()

    async def _own_conflicts(self, node: str) -> tuple[str, ...]:
        """What the VMs of this node would lose if it joined now."""
        obstacles: tuple[Message, ...] = await self._query_database(
            lambda reader: export.obstacles(reader, REGISTRY.holdings, node, self._decrypt)
        )
        return tuple(obstacle.text for obstacle in obstacles)

    async def _left_out(self, node: str) -> tuple[str, ...]:
        """What stays in the archive if the node joins all the same."""
        texts: tuple[Message, ...] = await self._query_database(
            lambda reader: export.data_left_out(reader, REGISTRY.holdings, node, self._decrypt)
        )
        return tuple(text.text for text in texts)

    async def _admission_request(self, token: str, addresses: NodeAddresses) -> requests.RequestJoin:
        """Describe this node under a new member id."""
        inventory: responses.NodeInventory = await self._query_database(
            lambda reader: node_inventory(reader, addresses.member)
        )
        return requests.RequestJoin(
            token=token,
            member=new_request_id(self._clock, self._random_source),
            name=addresses.name,
            address=addresses.raft,
            api=addresses.api,
            brought=inventory,
            witness=self._config.witness,
            release=__version__,
            level=REGISTRY.level,
        )

    async def _complete_join(
        self, node_url: str, admission: requests.RequestJoin, context: SSLContext, archive: str
    ) -> None:
        """Get admitted, stage the new state, and restart the agent."""
        key = tls.new_key()
        admission = msgspec.structs.replace(admission, request=tls.create_csr(key).decode())
        answer = await _request_admission(node_url, admission, context)
        if answer.conflicts:  # they appeared after the first check
            raise Conflict("join-conflicts", "; ".join(answer.conflicts), hint=_CONFLICTS_HINT)
        import_plan = await self._query_database(
            lambda reader: build_import_plan(reader, self._identity.member, self._decrypt, archive=archive)
        )
        files = initial_files(admission, answer, key, self._clock.wall_ms()) | {"raft/bring": import_plan}
        await asyncio.to_thread(state_swap.stage, self._config.path(), files, archive=archive)
        self._log.info("membership.joins", cluster=answer.cluster, member=admission.member)
        asyncio.get_running_loop().call_later(_RESTART_DELAY_S, self._restart)


async def _fetch_ca(node_url: str, token_fingerprint: str) -> str:
    """The cluster's CA certificate, from one of its nodes.

    Raises Unauthenticated ``cluster-other`` unless its fingerprint is the one in the token.
    """
    answer = await client.request(
        node_url, "GET", requests.ShowCa.action.path, dict[str, str], context=client.unverified_context()
    )
    # Only the first certificate, which is compared with the token. An attacker could send the cluster's own and a
    # second one behind it; that would be trusted, too, and its owner would receive the token.
    certificate = tls.first_certificate(answer.get("certificate", ""))
    if tls.fingerprint(certificate.encode()) != token_fingerprint:
        raise Unauthenticated(
            "cluster-other",
            phrase(
                "the join token does not belong to the cluster of {node_url}: its CA certificate is a different one",
                node_url=node_url,
            ),
            hint=phrase(
                "check the address, and create a new token: a cluster replaces its CA after a node was removed. If the "
                "error stays, another host may be answering at this address"
            ),
        )
    return certificate


async def _request_admission(
    node_url: str, admission: requests.RequestJoin, context: SSLContext
) -> responses.JoinAnswer:
    try:
        return await client.request(
            node_url,
            "POST",
            requests.RequestJoin.action.path,
            responses.JoinAnswer,
            context=context,
            body=admission,
            deadline_s=_ADMISSION_TIMEOUT_S,
        )
    except HostError:
        # If the cluster has replaced its CA since it was fetched, this names the cause and asks for a new token.
        await _fetch_ca(node_url, ca_fingerprint(admission.token))
        raise


async def _ask_older_release_for_level(node_url: str, admission: requests.RequestJoin, context: SSLContext) -> int:
    """Releases before 0.5.0 name their cluster's level only in a dry run for a node that is too old for it."""
    oldest = msgspec.structs.replace(admission, level=1, brought=responses.NodeInventory())
    answer = await _request_admission(node_url, oldest, context)
    return next((int(found[1]) for text in answer.conflicts if (found := _LEVEL_IN_CONFLICT.search(text))), 1)


def initial_files(
    admission: requests.RequestJoin, answer: responses.JoinAnswer, key: Any, now_ms: int
) -> dict[str, bytes]:
    """The files that an admitted node starts with, by path below ``join/``."""
    identity = NodeIdentity(admission.member, answer.cluster, now_ms)
    members = [Member(peer.id, peer.address, peer.voter) for peer in answer.members if peer.id != admission.member]
    members.append(Member(admission.member, admission.address, voter=False))
    conf_state = ConfState(tuple(sorted(members, key=lambda member: member.id)))
    return {
        "pki/ca.crt": answer.authority.encode(),
        "pki/ca.key": answer.authority_key.encode(),
        "pki/cluster.key": answer.cluster_key.encode(),
        "pki/server.pem": tls.bundle_key_and_certificate(key, answer.certificate.encode()),
        "raft/member.json": msgspec.json.encode(identity),
        "raft/roster": msgspec.msgpack.encode(conf_state),
    }

"""Admit other nodes to this node's cluster: create join tokens, check the node, and send it keys and members."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from girginosvm.core.access import Actor, Role
from girginosvm.core.clock import LogClock, RandomSource
from girginosvm.core.ids import member_uri
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.agent.reporter import Propose
from girginosvm.daemon.cluster.identity import NodeAddresses
from girginosvm.daemon.cluster.join_token import SECRET_BYTES, encode_token, hash_token
from girginosvm.daemon.cluster.snapshot import create_cluster_view
from girginosvm.daemon.secrets import already_shown
from girginosvm.features.administration.join import conflicts as join_conflicts
from girginosvm.features.administration.join.admission import AdmitMember
from girginosvm.features.cluster.membership import join_tokens, requests, responses, service
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.network.encryption.records import load_setting
from girginosvm.features.shared.context import ReadFn
from girginosvm.features.shared.restore_pause import is_rehearsal, restored_at_ms
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.http.backend import Caller, Result
from girginosvm.http.certificates import tls
from girginosvm.raft.ipc.client import RaftClient
from girginosvm.state.reader import Reader
from girginosvm.state.removals import knows_hosts_by_identity


class AdmissionHandler:
    """Executes `cluster token create`, and answers nodes that want to join.

    ``get_addresses``: this node's addresses; raises HostError if other nodes cannot reach it.
    """

    def __init__(
        self,
        *,
        config: Settings,
        client: RaftClient,
        query_database: ReadFn,
        propose: Propose,
        certificates: tls.CertificateStore,
        random_source: RandomSource,
        log: Logger,
        log_clock: LogClock,
        get_addresses: Callable[[], Awaitable[NodeAddresses]],
    ) -> None:
        self._config = config
        self._client = client
        self._query_database = query_database
        self._propose = propose
        self._certificates = certificates
        self._random_source = random_source
        self._log = log
        self._log_clock = log_clock
        self._get_addresses = get_addresses

    async def create_token(
        self, request: join_tokens.CreateJoinToken, actor: Actor, *, idempotency_key: str, reason: str
    ) -> Result:
        """Create a join token and show it, once."""
        addresses = await self._get_addresses()
        token = encode_token(
            self._random_source.random_bytes(SECRET_BYTES), tls.fingerprint(self._certificates.announced_cas().encode())
        )
        token_hash = hash_token(token)
        outcome = await self._propose(
            join_tokens.RecordJoinToken(token_hash=token_hash),
            actor.through_node(),
            idempotency_key=idempotency_key,
            reason=reason,
            original=request,
        )
        expires_at = rfc3339(outcome.value["expires_at_ms"])
        # An own attempt that was interrupted is answered as a repeated request, too: then this token was recorded.
        if outcome.replayed and not await self._query_database(lambda reader: service.token_exists(reader, token_hash)):
            raise already_shown(
                phrase("the join token, valid until {expires_at},", expires_at=expires_at),
                phrase(
                    "to create another token, use a new idempotency key; to revoke this token: girginosvm "
                    "cluster token list, then girginosvm cluster token delete ID"
                ),
            )
        value = responses.JoinToken(
            id=join_tokens.id_of(token_hash),
            token=token,
            expires_at=expires_at,
            # Not as an option: other users can read command lines, and sudo writes them to the journal.
            command=f"girginosvm membership join --center https://{addresses.api} --token-file - <<< {token}",
        )
        return Result(value=value, index=outcome.index)

    async def admit(self, request: requests.RequestJoin, caller: Caller) -> Result:
        """Admit a node and send it keys, certificate and members. Without a certificate request: a dry run, which only
        lists the conflicts."""
        addresses, token_hash = await self._get_addresses(), hash_token(request.token)
        service.check_reachable(request.address, request.api)

        def find_conflicts(reader: Reader) -> tuple[tuple[MemberRow, ...], tuple[str, ...]]:
            now_ms = self._log_clock.now_ms(reader.log_time_ms)
            service.check_token(reader, token_hash, request.member, now_ms)
            service.check_token_still_valid(reader, token_hash)
            rows = service.members(reader)
            if any(row.id == request.member for row in rows):  # a retry of a node that was admitted
                return rows, ()
            if request.brought.vms and is_rehearsal(reader):
                return rows, ("that cluster is a rehearsal, so only hosts without VMs can join it",)
            return rows, join_conflicts.find_conflicts(
                reader,
                request.name,
                request.address,
                request.brought,
                release=request.release,
                level=request.level,
                former=request.former,
            )

        rows, conflicts = await self._query_database(find_conflicts)
        if not request.request or conflicts:
            return Result(value=await self._dry_run_answer(addresses.cluster, len(rows), conflicts))
        self._sign(request, addresses.cluster)  # a malformed request must not use up the token
        outcome = await self._propose(
            AdmitMember(
                token_hash=token_hash,
                member=request.member,
                name=request.name,
                address=request.address,
                api=request.api,
                witness=request.witness,
                brought=request.brought,
                release=request.release,
                level=request.level,
                former=request.former,
            ),
            Actor("node", "membership", request.name, Role.ADMIN, caller.address),
        )
        # Check the expiry once more by the time of that log entry: this node's own clock may be hours off.
        await self._query_database(lambda reader: service.check_token_still_valid(reader, token_hash))
        # A CA rotation may have ended meanwhile. From now on it waits for the new member.
        certificate = self._sign(request, addresses.cluster)
        ca_certificate, ca_key = self._certificates.ca_keypair()
        voters = create_cluster_view(await self._client.status()).voters
        value = responses.JoinAnswer(
            cluster=addresses.cluster,
            nodes=len(rows),
            certificate=certificate.decode(),
            authority=ca_certificate,
            authority_key=ca_key,
            cluster_key=self._config.path("pki", "cluster.key").read_text(),
            members=tuple(responses.Peer(row.id, row.address, row.id in voters) for row in rows),
        )
        self._log.info("membership.admitted", member=request.member, name=request.name, address=request.address)
        return Result(value=value, index=outcome.index, status=200)

    async def _dry_run_answer(self, cluster: str, nodes: int, conflicts: tuple[str, ...]) -> responses.JoinAnswer:
        return responses.JoinAnswer(
            cluster=cluster,
            nodes=nodes,
            conflicts=conflicts,
            restored_at_ms=await self._query_database(restored_at_ms),
            encrypted=(await self._query_database(load_setting)).phase != "off",
            takes_former=await self._query_database(knows_hosts_by_identity),
            level=await self._query_database(lambda reader: reader.level),
        )

    def _sign(self, request: requests.RequestJoin, cluster: str) -> bytes:
        hosts = (address.rpartition(":")[0].strip("[]") for address in (request.address, request.api))
        uri = member_uri(cluster, request.member)
        return self._certificates.sign_csr(request.request.encode(), [request.name, *hosts], uri)

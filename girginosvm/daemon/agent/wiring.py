"""Creates the components of the agent and connects them. Nothing runs yet: ``agent.py`` starts them."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple, cast

from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command, Request
from girginosvm.core.clock import Clock, LogClock, RandomSource
from girginosvm.core.errors import Conflict
from girginosvm.core.ids import member_uri
from girginosvm.core.logger import Logger
from girginosvm.core.registry import Registry
from girginosvm.core.settings import Settings
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.agent.applied_index import AppliedIndex
from girginosvm.daemon.agent.bootstrap import ClusterBootstrap
from girginosvm.daemon.agent.controllers import ControllerManager
from girginosvm.daemon.agent.leader_contact import LeaderContact, follows_or_leads, is_fully_connected, is_leader
from girginosvm.daemon.agent.node_control import AgentControl
from girginosvm.daemon.agent.reporter import Propose, Reporter
from girginosvm.daemon.agent.vm_ownership import VmOwnership
from girginosvm.daemon.api.authentication import AuthService
from girginosvm.daemon.api.backend import ApiBackend, Services
from girginosvm.daemon.api.executor import Executor
from girginosvm.daemon.api.uploads import ImageUploads
from girginosvm.daemon.cluster.identity import NodeIdentity
from girginosvm.daemon.cluster.proposal_gate import ProposalGate
from girginosvm.daemon.cluster.recover import RecoveryService
from girginosvm.daemon.cluster.restore import RestoreService
from girginosvm.daemon.cluster.service import MembershipService
from girginosvm.daemon.diagnostics.doctor import Doctor
from girginosvm.daemon.diagnostics.health import HealthCheck
from girginosvm.daemon.diagnostics.own_host import OwnHost
from girginosvm.daemon.installation.service import InstallationService
from girginosvm.daemon.secrets import HashingLimiter, Keyring, hash_password
from girginosvm.daemon.seen_entry import SeenEntry
from girginosvm.daemon.tenants.backend import TenantApiBackend
from girginosvm.daemon.tenants.call import AgentAccess
from girginosvm.daemon.tenants.sign_in import TenantSignIn
from girginosvm.daemon.worker.client import SOCKET_NAME, ProcessWorkers
from girginosvm.features.access.auth.tokens import expected_actor_rows
from girginosvm.features.cluster.membership.service import api_address_of
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.migration.former_host.inquiry import inquiry
from girginosvm.http.backend import Result
from girginosvm.http.certificates.tls import CertificateStore
from girginosvm.http.peer_client import PeerClient
from girginosvm.hypervisor.disks.driver import HostDisks
from girginosvm.hypervisor.drivers import Host
from girginosvm.hypervisor.fake.probes import FakeProbes
from girginosvm.hypervisor.storage_drivers import Disks
from girginosvm.hypervisor.tcp_probes import TcpProbes
from girginosvm.raft.ipc.client import RaftClient
from girginosvm.state.reader import ReaderPool


class Dependencies(NamedTuple):
    """What exists before the agent knows its member id, which the Raft process assigns."""

    config: Settings
    node_name: str
    log: Logger
    clock: Clock
    random_source: RandomSource
    readers: ReaderPool
    raft_client: RaftClient
    applied_index: AppliedIndex
    controllers: ControllerManager
    log_clock: LogClock


class Components(NamedTuple):
    """The parts of a running agent.

    ``propose`` proposes a command as it is. ``reporter`` also numbers this node's reports.
    """

    backend: ApiBackend
    membership: MembershipService
    node_context: NodeContext
    propose: Propose
    reporter: Reporter
    certificates: CertificateStore
    bootstrap: ClusterBootstrap
    installation: InstallationService
    tenant_backend: TenantApiBackend
    own_host: OwnHost


def build_components(
    base: Dependencies, identity: NodeIdentity, keyring: Keyring, seen: SeenEntry, *, restart: Callable[[], None]
) -> Components:
    """Create everything that depends on the node's identity. ``restart`` restarts the agent."""
    hashing_limiter, leader_contact = HashingLimiter(), LeaderContact(base.raft_client.status, base.clock)
    gate = ProposalGate(base.raft_client.propose)
    executor = _build_executor(base, keyring, hashing_limiter, gate)
    propose = _node_proposer(
        executor, Actor(kind="node", id=f"node:{identity.member}", name=base.node_name, role=Role.ADMIN)
    )
    certificates = CertificateStore(base.config.path("pki"), uri=member_uri(identity.cluster, identity.member))
    membership = _build_membership(base, identity, keyring, propose, certificates, restart, gate, lambda: context)
    reporter = Reporter(propose)
    peers = PeerClient(
        lambda node: base.readers.read(lambda reader: api_address_of(reader, node)),
        certificates.client_context,
        cluster=identity.cluster,
    )
    context: NodeContext = _build_context(base, identity, keyring, reporter, membership, peers, seen, leader_contact)
    own_host = OwnHost(context, leader_contact.is_cut_off)
    executor.viewpoint = own_host.viewpoint
    register_preflight_checks(executor, context)
    auth = _build_auth(base, propose, keyring, hashing_limiter, leader_contact)
    bootstrap = ClusterBootstrap(
        base.config,
        auth,
        membership,
        host=context.host,
        query_database=base.readers.read,
        propose=propose,
        log=base.log,
    )
    services = Services(
        auth,
        membership,
        _build_recovery(base, membership, peers),
        Doctor(
            context,
            membership,
            own_host,
            tls_context=certificates.client_context,
            reconciler_errors=base.controllers.current_errors,
        ),
        _build_health_check(base, membership, bootstrap),
        _build_installation(base, membership, propose),
        RestoreService(context, membership, gate, base.random_source, restart),
    )
    context.control = AgentControl(
        base.raft_client, services.doctor, base.clock, base.config.path(), query_database=base.readers.read
    )
    backend = ApiBackend(
        executor,
        context,
        base.applied_index,
        leader_contact,
        services,
        ImageUploads(executor, context, base.random_source),
        cluster=identity.cluster,
    )
    tenant_access = AgentAccess(executor, backend, context, base.readers.read_inline)
    tenant_backend = build_tenant_backend(REGISTRY, tenant_access, leader_contact, base.random_source)
    return Components(
        backend,
        membership,
        context,
        propose,
        reporter,
        certificates,
        bootstrap,
        services.installation,
        tenant_backend,
        own_host,
    )


def build_tenant_backend(
    registry: Registry, agent: AgentAccess, leader_contact: LeaderContact, random_source: RandomSource
) -> TenantApiBackend:
    """Create what answers the requests of tenants."""
    sign_in = TenantSignIn(agent, random_source, leader_contact.is_isolated)
    return TenantApiBackend(registry, agent, sign_in.handlers(), leader_contact.is_outdated)


def _build_context(
    base: Dependencies,
    identity: NodeIdentity,
    keyring: Keyring,
    reporter: Reporter,
    membership: MembershipService,
    peers: PeerClient,
    seen: SeenEntry,
    leader_contact: LeaderContact,
) -> NodeContext:
    """Create what the reconcilers of all features use."""
    query_database, raft_client = seen.read, base.raft_client
    ownership = VmOwnership(
        membership,
        raft_client.status,
        raft_client.read_barrier,
        ask_about_vms=lambda: inquiry(context).ask_members(),
        query_database=query_database,
        clock=base.clock,
    )
    context: NodeContext = NodeContext(
        handlers=REGISTRY.handlers,
        node=identity.member,
        node_name=base.node_name,
        cluster=identity.cluster,
        settings=base.config,
        host=_open_host(base.config),
        query_database=query_database,
        propose=partial(seen.propose, reporter.report),
        decrypt=keyring.decrypt,
        encrypt=keyring.encrypt,
        clock=base.clock,
        log=base.log,
        progress={},
        trigger=base.controllers.trigger,
        hurry=base.controllers.hurry,
        peers=peers,
        log_clock=base.log_clock,
        check_ownership=ownership.block_reason,
        reconciler_errors=base.controllers.current_errors,
        is_fully_connected=partial(is_fully_connected, raft_client.status),
        is_leader=partial(is_leader, raft_client.status),
        has_leader=partial(follows_or_leads, raft_client.status),
        is_isolated=leader_contact.is_isolated,
        silence_at_leader_ms=raft_client.silence_at_leader_ms,
        open_probes=partial(FakeProbes, identity.member) if base.config.fake_host else TcpProbes,
        # A simulated host has no guests that need the processors more.
        workers=ProcessWorkers(
            base.clock, base.config.runtime_path(SOCKET_NAME), lowers_priority=not base.config.fake_host
        ),
    )
    return context


def _build_membership(
    base: Dependencies,
    identity: NodeIdentity,
    keyring: Keyring,
    propose: Propose,
    certificates: CertificateStore,
    restart: Callable[[], None],
    gate: ProposalGate,
    get_context: Callable[[], NodeContext],
) -> MembershipService:
    return MembershipService(
        config=base.config,
        client=base.raft_client,
        query_database=base.readers.read,
        propose=propose,
        certificates=certificates,
        clock=base.clock,
        random_source=base.random_source,
        log=base.log,
        decrypt=keyring.decrypt,
        restart=restart,
        identity=identity,
        name=base.node_name,
        log_clock=base.log_clock,
        gate=gate,
        get_context=get_context,
        wireguard_problem=lambda: get_context().host.encryption.missing_requirement(),  # noqa: PLW0108 - no context yet
    )


def _build_auth(
    base: Dependencies,
    propose: Propose,
    keyring: Keyring,
    hashing_limiter: HashingLimiter,
    leader_contact: LeaderContact,
) -> AuthService:
    return AuthService(
        query_database=base.readers.read_inline,
        propose=propose,
        decrypt=keyring.decrypt,
        mac=keyring.digest,
        clock=base.clock,
        random_source=base.random_source,
        hashing_limiter=hashing_limiter,
        log_clock=base.log_clock,
        log=base.log,
        is_outdated=leader_contact.is_outdated,
        is_isolated=leader_contact.is_isolated,
    )


def _build_recovery(base: Dependencies, membership: MembershipService, peers: PeerClient) -> RecoveryService:
    return RecoveryService(
        client=base.raft_client,
        query_database=base.readers.read,
        membership=membership,
        peers=peers,
        clock=base.clock,
        log=base.log,
        log_clock=base.log_clock,
    )


def _build_health_check(base: Dependencies, membership: MembershipService, bootstrap: ClusterBootstrap) -> HealthCheck:
    return HealthCheck(
        base.config,
        base.node_name,
        client=base.raft_client,
        applied_index=base.applied_index,
        controllers=base.controllers,
        membership=membership,
        bootstrap=bootstrap,
    )


def _build_installation(base: Dependencies, membership: MembershipService, propose: Propose) -> InstallationService:
    return InstallationService(
        base.config,
        membership,
        query_database=base.readers.read,
        applied_index=base.applied_index,
        propose=propose,
        clock=base.clock,
        random_source=base.random_source,
        log=base.log,
    )


def _build_executor(
    base: Dependencies, keyring: Keyring, hashing_limiter: HashingLimiter, gate: ProposalGate
) -> Executor:
    return Executor(
        REGISTRY,
        base.readers,
        gate.propose,
        keyring=keyring,
        hash_password=hash_password,
        clock=base.clock,
        random_source=base.random_source,
        hashing_limiter=hashing_limiter,
        read_barrier=base.raft_client.read_barrier,
        authorizing_rows=expected_actor_rows,
    )


def _node_proposer(executor: Executor, node_actor: Actor) -> Propose:
    """Return a function that proposes commands, in the name of this node unless another actor is given."""

    async def propose(
        command: Command,
        actor: Actor = node_actor,
        *,
        idempotency_key: str = "",
        reason: str = "",
        original: Request | None = None,
    ) -> Result:
        return await executor.execute(command, actor, idempotency_key=idempotency_key, reason=reason, original=original)

    return propose


def register_preflight_checks(executor: Executor, context: NodeContext) -> None:
    """Give the executor the checks of all features, which run before a command is proposed."""
    executor.preflight_checks |= {kind: partial(check, context) for kind, check in REGISTRY.handlers(Command).items()}


class _WitnessHost:
    """The host drivers of a witness, which has no hypervisor. Each use of one but ``disks`` raises Conflict."""

    def __init__(self, config: Settings) -> None:
        self.disks: Disks
        if config.fake_host:
            from girginosvm.hypervisor.fake.disks import FakeDisks
            from girginosvm.hypervisor.fake.state import FakeHostState

            self.disks = FakeDisks(FakeHostState(config.path("fake-host.json")))
        else:
            self.disks = HostDisks(config.runtime_path())

    def __getattr__(self, name: str) -> Any:
        raise Conflict("witness-only", phrase("this node is a witness: it has no VMs, images or disks"))

    async def close(self) -> None:
        """Nothing is open."""


def _open_host(config: Settings) -> Host:
    """Return the drivers for libvirt, or for the simulated host. Each is imported only if it is used."""
    if config.witness:
        return cast(Host, _WitnessHost(config))
    if config.fake_host:
        from girginosvm.hypervisor.fake.host import FakeHost

        return FakeHost(config.path("fake-host.json"), image_sources=config.allowed_image_sources())
    from girginosvm.hypervisor.libvirt.host import LibvirtHost

    return LibvirtHost(
        config.libvirt_uri,
        config.runtime_path(),
        root=config.root,
        node_name=config.node_name,
        image_sources=config.allowed_image_sources(),
        kvm_timeout_s=config.kvm_test_timeout,
    )

"""Starts and stops the components of the agent in order."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import signal
import socket
from typing import Final

from girginosvm import __version__
from girginosvm.core.clock import LogClock, SystemClock, SystemRandomSource
from girginosvm.core.errors import HostError, OutcomeUnknown, Problem, Unavailable
from girginosvm.core.logger import Logger
from girginosvm.core.parsing.text import strip_accents
from girginosvm.core.portal_files import PortalFiles
from girginosvm.core.settings import Settings
from girginosvm.core.system import path_checks, start_failure
from girginosvm.core.system.package_data import ASSETS, DOCS
from girginosvm.daemon import seen_entry, service_manager
from girginosvm.daemon.agent.applied_index import AppliedIndex
from girginosvm.daemon.agent.change_feed import ChangeFeed
from girginosvm.daemon.agent.cluster_reconcilers import certificate_order_reconcilers, membership_reconcilers
from girginosvm.daemon.agent.controllers import ControllerManager, feature_reconcilers
from girginosvm.daemon.agent.initial_sync import InitialSync
from girginosvm.daemon.agent.wiring import Components, Dependencies, build_components
from girginosvm.daemon.api.project_rights.live_events import load_audience, load_project_events
from girginosvm.daemon.cluster import identity
from girginosvm.daemon.cluster.import_preparation import prepare_import
from girginosvm.daemon.cluster.node_import import import_node
from girginosvm.daemon.reconcilers.alert_channels import channel_reconcilers
from girginosvm.daemon.reconcilers.certificate import CertificateReconciler, certificate_names
from girginosvm.daemon.reconcilers.quorum_loss import QuorumLossReporter
from girginosvm.daemon.secrets import Keyring, load_keyring
from girginosvm.features.access.auth.service import has_users
from girginosvm.features.administration.cluster.service import key_fingerprint
from girginosvm.features.administration.event.queries import events_of_entry, visible_events
from girginosvm.features.administration.host_packages import feature as host_packages
from girginosvm.features.administration.host_run import feature as host_run
from girginosvm.features.administration.update import feature as update
from girginosvm.features.backup.center_backup import feature as center_backup
from girginosvm.features.cluster.membership.service import membership_of
from girginosvm.features.cluster.node.kvm import remember_reported_kvm
from girginosvm.features.cluster.node.service import addresses
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.health import feature as storage_health
from girginosvm.features.storage.image.reconciler import ImageReconciler
from girginosvm.features.storage.pool.local_pools import identify_pools
from girginosvm.features.storage.pool_encryption.unlocking import unlock_at_start
from girginosvm.features.vm.boot_wait.start_gate import start_gate
from girginosvm.http.app import create_app
from girginosvm.http.certificates.challenge_responder import ChallengeResponder
from girginosvm.http.events import EventHub
from girginosvm.http.listener import HttpListener
from girginosvm.http.tenants.app import create_tenant_app
from girginosvm.raft.ipc.client import RaftClient
from girginosvm.raft.status import Status
from girginosvm.raft.subscriptions import TablesChanged
from girginosvm.state.later_tables import LaterTables
from girginosvm.state.reader import Reader, ReaderPool, lift_read_deadline

RESTART: Final = -1
_RAFT_RESTART_TIMEOUT_S: Final = 10.0
_STATUS_RETRY_S: Final = 0.2
_END_EXPORTS_S: Final = 10  # systemd waits 30 s for the agent's end


def port_error(config: Settings, error: OSError) -> HostError:
    """Return the error for a port on which the agent cannot listen."""
    reason = error.strerror if isinstance(error, socket.gaierror) else os.strerror(error.errno or 0)
    return HostError(
        "port-taken",
        f"cannot listen on {config.bind}:{config.port}: {reason}",
        hint=f"to see which process uses the port: ss -ltnp 'sport = :{config.port}'; to use another one: --port N",
    )


class Agent:
    """One run of the agent, with one member id and one database.

    When either changes, because the node joined or left a cluster, the agent restarts inside the same process: ``run``
    returns ``RESTART``, and ``main`` creates a new Agent.
    """

    def __init__(self, config: Settings, log: Logger) -> None:
        self._config = config
        self._log = log
        self._changes: asyncio.Queue[TablesChanged | None] = asyncio.Queue()
        self._readers = ReaderPool(config.path("db", "state.db"), LaterTables(REGISTRY.features))
        self._client = RaftClient(
            config.runtime_path("raft.sock"), release=__version__, on_change=self._changes.put_nowait, logger=log
        )
        self._applied_index = AppliedIndex()
        self._controllers = ControllerManager(log)
        clock = SystemClock()
        self._dependencies = Dependencies(
            config=config,
            node_name=node_name(config),
            log=log,
            clock=clock,
            random_source=SystemRandomSource(),
            readers=self._readers,
            raft_client=self._client,
            applied_index=self._applied_index,
            controllers=self._controllers,
            log_clock=LogClock(clock),
        )
        self._components: Components | None = None
        self._listeners: tuple[HttpListener, ...] = ()
        self._challenge_responder = ChallengeResponder()
        self._tasks: tuple[asyncio.Task[None], ...] = ()
        self._stop = asyncio.Event()
        self._restart_requested = False
        self._stop_requested = False  # by a signal, which may come during a restart

    async def run(self) -> int:
        """Run until SIGTERM or SIGINT, or until a restart is needed. Returns the exit code or ``RESTART``."""
        if self._config.fake_host:
            from girginosvm.daemon.fake_power import boot_if_off  # only such a node imports the fake drivers

            boot_if_off(self._config)
        for signal_number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(signal_number, self._on_signal)
        async with asyncio.TaskGroup() as group:
            connection = group.create_task(self._client.run())
            stopped = group.create_task(self._stop.wait())
            started = group.create_task(self._serve(group))
            await asyncio.wait({stopped, started}, return_when=asyncio.FIRST_COMPLETED)
            if started.done() and not started.cancelled():
                started.result()
                await stopped
            for task in (started, *self._tasks):
                task.cancel()
            self._controllers.stop()
            await self._close()
            if self._restart_requested:  # only now, when this process has closed the database
                await self._restart_raft()
            connection.cancel()
        return RESTART if self._restart_requested and not self._stop_requested else 0

    def _on_signal(self) -> None:
        self._stop_requested = True
        self._stop.set()

    async def _restart_raft(self) -> None:
        try:
            async with asyncio.timeout(_RAFT_RESTART_TIMEOUT_S):
                await self._client.restart("again")
                await self._client.wait_disconnected()
        except (Problem, TimeoutError) as error:  # it may be restarting already; the next run checks
            self._log.warning("agent.raft-restart-failed", error=repr(error))

    def _request_restart(self) -> None:
        """Restart the agent, to use a staged state or because the Raft process has changed."""
        self._restart_requested = True
        self._stop.set()

    async def _serve(self, group: asyncio.TaskGroup) -> None:
        lift_read_deadline()
        await self._changes.get()  # the first message: the Raft process has the database and the member id ready
        self._database = self._database_inode()
        if path_checks.exists(self._config.path("join", "ready")):
            # The previous run ended before the staged state was used.
            self._request_restart()
            return
        self._identity = identity.load(self._config.path("raft", "member.json"))
        await self._wait_for_initial_sync(self._identity.member)
        if self._restart_requested:
            return
        await self._readers.prepare()
        cluster_exists, fingerprint = await self._readers.read(
            lambda reader: (has_users(reader), key_fingerprint(reader))
        )
        keyring = load_keyring(
            self._config.path("pki", "cluster.key"),
            self._dependencies.random_source,
            cluster_exists=cluster_exists,
            fingerprint=fingerprint,
        )
        seen_path = self._config.path("raft", seen_entry.FILE_NAME)
        seen = seen_entry.SeenEntry(seen_path, self._identity.member, self._readers.read, self._log)
        components = build_components(self._dependencies, self._identity, keyring, seen, restart=self._request_restart)
        self._components, context = components, components.node_context
        if self._config.fake_host:
            from girginosvm.daemon.fake_power import open_packages

            context.packages = open_packages(self._config, context.clock, self._log, self._request_restart)
        hub = await self._start_change_feed(group)
        # A member of a larger cluster may have no contact with the others. Its panel and its VMs do not wait for them,
        # but a node that has just joined imports the rows of its VMs first.
        has_peers = bool((await self._wait_for_raft_status()).members)
        import_path = self._config.path("raft", "bring")
        certificates = await self._start_api(components, hub) if has_peers else None
        starts_vms_early = has_peers and not self._config.witness and not path_checks.exists(import_path)
        if starts_vms_early and await seen.is_database_behind():
            detail = (
                "the database lacks changes that this node has already acted on, so the node manages "
                "no VMs until its database has caught up"
            )
            self._log.warning("agent.database-behind", detail=detail)
            starts_vms_early, start_gate(context).is_database_behind = False, True
        self._controllers.start(group, channel_reconcilers(context, components.membership, components.own_host))
        self._controllers.start(group, (QuorumLossReporter(context, self._client, components.own_host.view),))
        if self._config.witness:  # it has the whole database, and may be the only voter that survives
            self._controllers.start(group, center_backup.MANIFEST.reconcilers(context))
            self._controllers.start(group, storage_health.MANIFEST.reconcilers(context))
            self._controllers.start(group, host_packages.MANIFEST.reconcilers(context))
            self._controllers.start(group, update.MANIFEST.reconcilers(context))
            self._controllers.start(group, host_run.MANIFEST.reconcilers(context))
        else:
            await unlock_at_start(context)
            await identify_pools(context)
            await remember_reported_kvm(context)
        if starts_vms_early:
            self._start_vm_reconcilers(context, group)
        await components.bootstrap.run("" if fingerprint else keyring.fingerprint)
        components.reporter.start(await self._readers.read(lambda reader: reader.applied_index))
        await prepare_import(import_path, context)
        await import_node(
            import_path,
            self._identity.member,
            self._dependencies.node_name,
            self._readers.read,
            components.propose,
            self._log,
        )
        if not self._config.witness:
            await ImageReconciler(context).remove_leftovers()
            self._controllers.start(group, feature_reconcilers(REGISTRY, context, without_quorum=False))
            if not starts_vms_early:
                self._start_vm_reconcilers(context, group)
        certificates = certificates or await self._start_api(components, hub)
        self._start_cluster_reconcilers(components, certificates, keyring, group)

    async def _start_change_feed(self, group: asyncio.TaskGroup) -> EventHub:
        incarnation, index = await self._readers.read(lambda reader: (reader.incarnation, reader.applied_index))
        hub = EventHub(
            incarnation,
            index,
            load_events=lambda index: self._readers.read_inline(lambda reader: events_of_entry(reader, index)),
            filter_events=visible_events,
            load_audience=lambda index: load_audience(self._readers, index),
            load_project_events=lambda index, actor: load_project_events(self._readers, index, actor),
        )
        await self._applied_index.advance(index)
        change_feed = ChangeFeed(
            self._changes,
            hub,
            self._applied_index,
            self._readers,
            node=self._identity.member,
            is_same_member=self._is_same_member,
            controllers=self._controllers,
            log_clock=self._dependencies.log_clock,
        )
        self._tasks = (group.create_task(change_feed.run()),)
        return hub

    def _start_vm_reconcilers(self, context: NodeContext, group: asyncio.TaskGroup) -> None:
        """Start the reconcilers of VMs, and of the bridges and filters that VMs need before they start."""
        start_gate(context).is_database_behind = False
        self._controllers.start(group, feature_reconcilers(REGISTRY, context, without_quorum=True))
        self._tasks += tuple(
            group.create_task(watch(context)) for watch in (self._watch_domain_events, self._watch_host_shutdown)
        )

    def _start_cluster_reconcilers(
        self, components: Components, certificates: CertificateReconciler, keyring: Keyring, group: asyncio.TaskGroup
    ) -> None:
        """Start the reconcilers of the cluster itself. Some of them only work on the leader."""
        self._controllers.start(
            group,
            (
                certificates,
                *membership_reconcilers(self._dependencies, components, certificates, keyring, self._listeners[0]),
                *certificate_order_reconcilers(self._dependencies, components, keyring, self._challenge_responder),
            ),
        )

    async def _wait_for_initial_sync(self, member: str) -> None:
        """After a join, or after losing the database, wait until the state of the cluster has arrived.

        Until the node's own row is in the database, it must not act on what is there. The row of a removed node counts:
        such a node can still leave.
        """

        def has_own_row(reader: Reader) -> bool:
            tables = reader.one("SELECT count(*) AS n FROM sqlite_schema WHERE name IN ('member', 'user')")
            return bool(tables and tables["n"] == 2 and membership_of(reader, member) != "unknown")

        has_peers, wait_reason = path_checks.exists(self._config.path("raft", "roster")), ""
        with contextlib.suppress(Problem):  # without the Raft process, the file decides
            status = await self._client.status()
            has_peers, wait_reason = has_peers or bool(status.members), status.snapshot_wait_reason
        if has_peers and not await self._readers.read(has_own_row):
            detail = wait_reason or "this node is copying the cluster's data from other nodes"
            self._log.warning("agent.waiting-for-data", detail=detail)
            async with InitialSync(
                self._config, self._client, self._dependencies.clock, self._log, restart=self._request_restart
            ):
                service_manager.report_ready()
                while not await self._readers.read(has_own_row):
                    if await self._changes.get() is None and not self._is_same_member():
                        return

    async def _wait_for_raft_status(self) -> Status:
        """Return the status of the Raft process, which may be restarting."""
        while True:
            try:
                return await self._client.status()
            except Unavailable, OutcomeUnknown:
                await asyncio.sleep(_STATUS_RETRY_S)

    def _is_same_member(self) -> bool:
        """Whether the Raft process still has the member id and the database of this run. If not, request a restart."""
        if self._client.member != self._identity.member:
            self._log.warning("agent.member-changed", member=self._client.member)
            self._request_restart()
        elif self._database_inode() != self._database:
            self._log.warning("agent.database-changed")
            self._request_restart()
        return not self._restart_requested

    def _database_inode(self) -> int:
        """The inode of the database file; 0, which no file has, if it does not exist."""
        with contextlib.suppress(OSError):
            return self._config.path("db", "state.db").stat().st_ino
        return 0

    async def _start_api(self, components: Components, hub: EventHub) -> CertificateReconciler:
        context, store, node_name = components.node_context, components.certificates, self._dependencies.node_name
        listener = HttpListener(create_app(REGISTRY, components.backend, hub, self._log, assets=ASSETS, docs=DOCS))
        tenant_listener = HttpListener(create_tenant_app(REGISTRY, components.tenant_backend, self._log))
        self._listeners = (listener, tenant_listener)
        portal_files = PortalFiles(self._config.runtime_path())
        portal_files.create_directories()
        await tenant_listener.listen_unix(portal_files.socket, mode=0o666)  # its directory keeps other users out
        await listener.listen_unix(self._config.runtime_path("agent.sock"))
        service_manager.report_ready()
        # Use the last reported addresses: observing the host may take seconds. The reconciler adds new ones later.
        configured_address = (self._config.address,) if self._config.address else ()
        reported_addresses = await context.read(lambda reader: addresses(reader, context.node))
        store.ensure_certificate(certificate_names(node_name, (*reported_addresses, *configured_address)))
        certificates = CertificateReconciler(
            store,
            node=context.node,
            node_name=node_name,
            query_database=context.read,
            decrypt=context.decrypt,
            clock=context.clock,
            log=self._log,
            extra_names=configured_address,
        )
        with contextlib.suppress(Problem):  # the reconciler tries again, and reports the reason
            await certificates.load_center_certificate()
        try:
            port = await listener.listen_tls(self._config.bind, self._config.port, certificates.current_context)
        except OSError as error:
            raise port_error(self._config, error) from error
        components.membership.set_port(port)
        start_failure.clear(self._config.runtime_path(), "agent")
        self._log.info("agent.up", port=port, ca_sha256=store.fingerprint(), fake_host=self._config.fake_host)
        return certificates

    async def _watch_domain_events(self, context: NodeContext) -> None:
        """Pass the events of libvirt on to the reconcilers."""
        async for event in context.host.domains.events():
            self._log.debug("host.event", vm=event.id, detail=event.detail)
            if event.is_switchover:
                self._controllers.make_way_for_switchover()
            self._controllers.notify_domain(event.id)

    async def _watch_host_shutdown(self, context: NodeContext) -> None:
        """Trigger the reconcilers that act differently while the host shuts its guests down, at its begin and end."""
        has_begun = context.host_shutdown.has_begun()
        while True:
            await asyncio.sleep(1)
            if has_begun != context.host_shutdown.has_begun():
                has_begun = not has_begun
                self._log.info("host.guests-held" if has_begun else "host.guests-released")
                for feature in ("vm", "migration", "warm_standby", "start_order"):
                    self._controllers.trigger(feature)

    async def _close(self) -> None:
        for listener in self._listeners:
            await listener.close()
        await self._challenge_responder.close()
        if self._components is not None:
            await self._components.installation.close()
            if not self._config.witness:
                await _end_exports(self._components.node_context)
            await self._components.node_context.host.close()
        self._readers.close()


async def _end_exports(context: NodeContext) -> None:
    """Without an agent, nothing keeps the scratch files of backups from filling the pool of their guests."""
    exports = context.host.disk_exports
    with contextlib.suppress(TimeoutError, HostError):  # the next agent ends what is left
        async with asyncio.timeout(_END_EXPORTS_S):
            ends = [exports.finish(export.vm, succeeded=False) for export in await exports.observe()]
            await asyncio.gather(*ends, return_exceptions=True)


def node_name(config: Settings) -> str:
    """The node's name from the settings, or the host's, converted to a valid name (RFC 1123 2.1)."""
    raw_name = config.node_name or socket.gethostname().split(".")[0]
    return re.sub(r"[^a-z0-9-]+", "-", strip_accents(raw_name)).strip("-")[:63] or "node"

"""Collect the facts for `doctor` on this node, and answer `doctor` and `quorum`."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final

import msgspec

from girginosvm import __version__
from girginosvm.core import access
from girginosvm.core.access import Role
from girginosvm.core.action import AgentRequest
from girginosvm.core.errors import Problem, Unauthenticated
from girginosvm.core.host.platform import host_platform
from girginosvm.core.host.vm_types import HostView
from girginosvm.core.settings import Settings
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.cluster.quorum import build_quorum, collect_quorum
from girginosvm.daemon.cluster.service import MembershipService
from girginosvm.daemon.cluster.snapshot import ClusterSnapshot
from girginosvm.daemon.diagnostics.apparmor_facts import apparmor_facts
from girginosvm.daemon.diagnostics.center_backup_facts import center_backup_facts
from girginosvm.daemon.diagnostics.file_check_facts import file_check_facts
from girginosvm.daemon.diagnostics.guest_storage_facts import guest_storage_facts
from girginosvm.daemon.diagnostics.host_facts import (
    Expected,
    compare_with_host,
    oversized_user_data,
    separated_on_host,
    with_host_network,
)
from girginosvm.daemon.diagnostics.host_firewall_facts import host_firewall_facts
from girginosvm.daemon.diagnostics.incident import Incidents
from girginosvm.daemon.diagnostics.local_facts import (
    certificate_facts,
    changed_settings,
    count_unapplied_entries,
    file_age_days,
    filesystem_facts,
    journal_facts,
    kernel_table_facts,
    shutdown_facts,
)
from girginosvm.daemon.diagnostics.own_host import OwnHost
from girginosvm.daemon.diagnostics.physical_disk_facts import physical_disk_facts
from girginosvm.daemon.diagnostics.probe_facts import fast_failover_facts
from girginosvm.features.cluster.membership.cluster_view import ClusterView
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.kvm import kvm_status
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.monitoring.checklist.queries import as_seen_by, checklist_lines, unread_lines
from girginosvm.features.monitoring.checklist.responses import ChecklistLine
from girginosvm.features.monitoring.diagnostics import checks, facts, requests
from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.responses import Check, Diagnosis, Quorum
from girginosvm.features.monitoring.diagnostics.vm_checks import host_sentences
from girginosvm.features.monitoring.incident.requests import ShowIncident
from girginosvm.features.network.encryption.this_host import status_for_doctor
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.health.members import find_member, load_members
from girginosvm.features.vm.vm import service as vms
from girginosvm.features.vm.vm.orphans import MovingVms, VmLocation, find_orphans
from girginosvm.http import client
from girginosvm.http.backend import Caller, Result
from girginosvm.hypervisor import host_stats, selinux
from girginosvm.hypervisor.drbd import kernel_module
from girginosvm.raft.status import Status
from girginosvm.state.reader import Reader

REQUESTS: Final = (requests.ShowQuorum, requests.ListLocalVms, requests.ShowDoctor, ShowIncident)
_MAX_CHECKED_BYTES: Final = 512 * 1024 * 1024  # the pages of a larger database are not checked
_MAX_CHECKED_EVENTS: Final = 20_000
_DATABASE_CHECK_MS: Final = 6 * 3_600_000  # between two routine checks of an intact database
_HOST_TIMEOUT_S: Final = 5.0
_OTHER_NODE_TIMEOUT_S: Final = 25.0
_REMOTE_CLOCK_PRECISION_MS: Final = 500


class Doctor:
    """Handles ``REQUESTS``. ``reconciler_errors``: what this node's reconcilers could not do in their last pass."""

    def __init__(
        self,
        context: NodeContext,
        membership: MembershipService,
        own_host: OwnHost,
        *,
        tls_context: Callable[[], ssl.SSLContext],
        reconciler_errors: Callable[[], Iterable[str]],
    ) -> None:
        self._context = context
        self._config: Settings = context.settings
        self._membership = membership
        self._own_host = own_host
        self._incidents = Incidents(context, membership, own_host)
        self._tls_context = tls_context
        self._reconciler_errors = reconciler_errors
        self._diagnosis: asyncio.Task[Diagnosis] | None = None
        self._database_due_ms = 0

    async def handle(self, request: AgentRequest, caller: Caller) -> Result:
        """Answer `doctor`, `quorum`, `incident` or `vm list --local`."""
        if caller.actor is None:
            raise Unauthenticated("sign-in-needed", phrase("sign-in required: the request has no token"))
        access.authorize(caller.actor, request.action.permission)
        if isinstance(request, requests.ShowDoctor):
            return Result(value=await self._check_node(request.node, caller.actor))
        if isinstance(request, ShowIncident):
            return Result(value=await self._incidents.show(request, caller.actor))
        if isinstance(request, requests.ListLocalVms):
            return Result(value=await self._own_host.list_vms())
        quorum = await self._collect_quorum(await self._membership.snapshot())
        if not quorum.quorum:
            quorum = msgspec.structs.replace(quorum, vms_say=host_sentences(await self._own_host.view()))
        return Result(value=quorum, index=quorum.applied_index)

    async def _collect_quorum(self, snapshot: ClusterSnapshot, *, probes_members: bool = True) -> Quorum:
        if not probes_members:
            return build_quorum(snapshot)
        has_vms = not (self._config.witness or self._config.fake_host)
        try:
            vm_counts = await self._context.read(nodes.vm_counts)
        except Problem:  # the quorum matters also without a database
            vm_counts = None
        return await collect_quorum(
            snapshot, vm_counts=vm_counts, libvirt_uri=self._config.libvirt_uri if has_vms else ""
        )

    async def _check_node(self, name: str, actor: access.Actor) -> Diagnosis:
        """Run the checks here, or ask the member with this name or ID for them."""
        context = self._context
        node = find_member(await context.read(load_members), name).id if name else context.node
        if node == context.node:
            return _hide_restricted(await self.run_checks(), actor.role)
        return await ask_node(context, node, requests.ShowDoctor(), actor, Diagnosis, timeout_s=_OTHER_NODE_TIMEOUT_S)

    async def run_checks(self) -> Diagnosis:
        """Run all checks. Simultaneous requests share one run, since it reads the whole database."""
        if self._diagnosis is None:
            self._diagnosis = asyncio.create_task(self._diagnose())
            self._diagnosis.add_done_callback(self._on_diagnosis_done)
        return await asyncio.shield(self._diagnosis)

    async def run_routine_checks(self) -> list[Check]:
        """Run what can find a failure, cheaply enough for every minute in a large cluster. Warnings are incomplete."""
        return await self._judge(await self._collect_facts(is_routine=True), is_routine=True)

    async def _judge(self, found: Facts, *, is_routine: bool = False) -> list[Check]:
        """Run the checks in one read of the database, or without the database if it cannot be read."""

        def fetch(reader: Reader) -> list[Check]:
            now_ms = self._context.log_clock.now_ms(reader.log_time_ms)
            return checks.run_checks(facts.Situation(reader, self._context.node, now_ms, found, is_routine))

        try:
            return await self._context.read(fetch)
        except Problem:
            return checks.run_checks(found)

    def _on_diagnosis_done(self, task: asyncio.Task[Diagnosis]) -> None:
        self._diagnosis = None
        if not task.cancelled():
            task.exception()  # mark it as retrieved: the requests that waited for it may have been cancelled

    async def _diagnose(self) -> Diagnosis:
        found = await self._collect_facts()
        results = await self._judge(found)
        addresses = await self._membership.addresses()
        return Diagnosis(
            verdict=checks.worst_state(results),
            node=addresses.name,
            version=__version__,
            at=rfc3339(self._context.clock.wall_ms()),
            checks=results,
            checklist=await self._read_checklist(is_cut_off=not (found.quorum and found.quorum.quorum)),
        )

    async def _read_checklist(self, *, is_cut_off: bool) -> list[ChecklistLine]:
        try:
            return await self._context.read(lambda reader: checklist_lines(reader, is_cut_off=is_cut_off))
        except Problem:
            return unread_lines()

    async def _collect_facts(self, *, is_routine: bool = False) -> Facts:
        """Collect everything. What cannot be examined is a fact too, and does not keep the rest from being examined."""
        now_ms = self._context.clock.wall_ms()
        snapshot = await self._membership.snapshot()
        status = snapshot.status
        peers = [row for row in snapshot.view.rows if not is_routine or row.id == snapshot.view.leader]
        apis = {row.name: row.api for row in peers if row.id != self._context.node and row.api}
        quorum, database, (on_host, expected), hypervisor, clock_offsets, orphan_domains = await asyncio.gather(
            self._collect_quorum(snapshot, probes_members=not is_routine),
            self._check_database_if_due() if is_routine else self._check_database(),
            compare_with_host(self._context),
            self._probe_hypervisor(),
            self._measure_clock_offsets(apis),
            self._find_orphan_domains(),
        )
        changed, refused = await asyncio.to_thread(changed_settings, self._config)
        removed_notice, split_notice = self._membership.notices
        host = None if quorum.quorum or is_routine else await self._own_host.view()
        found = msgspec.structs.replace(
            on_host,
            platform=host_platform(),
            quorum=quorum,
            host=host,
            removed_notice=removed_notice,
            split_notice=split_notice,
            unapplied_entries=count_unapplied_entries(status),
            journal=journal_facts(status, host_stats.disk_usage(self._config.path("raft", "journal"))),
            database=database,
            clock_offsets=clock_offsets,
            hypervisor=hypervisor,
            wrong_labels=await asyncio.to_thread(self._find_wrong_labels, expected.pool_directories),
            file_check=file_check_facts(self._config, now_ms),
            orphan_domains=orphan_domains,
            log_ahead_ms=status.last_entry_timestamp_ms - now_ms if status else 0,
            file_systems=filesystem_facts(self._config),
            physical_disks=physical_disk_facts(self._context),
            certificates=certificate_facts(self._config.path("pki"), now_ms),
            cluster_key_days=file_age_days(self._config.path("pki", "cluster.key"), now_ms),
            ports=self._check_ports(status, expected.center_bind, expected.portal_bind),
            replication=await self._check_replication(host, is_routine=is_routine) if expected.has_copies else None,
            kernel_tables=kernel_table_facts(self._config),
            isolation=isolation_facts(snapshot.view),
            reconciler_errors=tuple(self._reconciler_errors()),
            changed_settings=changed,
            settings_problem=refused,
        )
        if is_routine:
            return found
        address = next((row.api for row in snapshot.view.rows if row.id == self._context.node), "")
        firewall = await host_firewall_facts(self._context, found.ports, is_alone=not apis, is_ipv6="[" in address)
        return await self._with_slow_facts(msgspec.structs.replace(found, host_firewall=firewall), expected)

    async def _with_slow_facts(self, found: Facts, expected: Expected) -> Facts:
        """Add what a routine check leaves out."""
        return msgspec.structs.replace(
            await with_host_network(found, self._context),
            oversized_user_data=await oversized_user_data(self._context),
            apparmor=await apparmor_facts(self._config, self._context.clock.wall_ms()),
            shutdown_units=await shutdown_facts(self._config),
            center_backup=await center_backup_facts(self._context),
            guest_storage=await guest_storage_facts(self._context, expected.pool_directories),
            encryption=await status_for_doctor(self._context),
            fast_failover=await fast_failover_facts(self._context),
            releases=await self._collect_releases(),
        )

    async def _collect_releases(self) -> facts.Releases | None:
        try:
            membership = await self._membership.status()
        except Problem:  # the database check reports the reason
            return None
        by_node = {member.name: member.release for member in membership.members}
        return facts.Releases(by_node, membership.level, membership.level_said)

    async def _check_database_if_due(self) -> facts.Database | None:
        now_ms = self._context.clock.monotonic_ms()
        if now_ms < self._database_due_ms:
            return None
        database = await self._check_database()
        if not (database.error or database.event_log_error):
            self._database_due_ms = now_ms + _DATABASE_CHECK_MS
        return database

    async def _check_database(self) -> facts.Database:
        """Check pages and event log. Limited: what takes longer than a few seconds is reported as incomplete."""
        path = self._config.path("db", "state.db")
        size_bytes, wal_bytes = _file_size(path), _file_size(path.with_name("state.db-wal"))
        error, event_log_error, event_count, incomplete_reason = "", "", 0, ""
        if size_bytes > _MAX_CHECKED_BYTES:
            incomplete_reason = "too large to check every page"
        else:
            try:
                error = await self._context.read(Reader.integrity_error)
            except Problem as problem:
                incomplete_reason = f"not all pages were checked: {problem.detail}"
        try:
            verification = await self._context.read(lambda reader: reader.verify_last_events(_MAX_CHECKED_EVENTS))
        except Problem as problem:
            incomplete_reason = incomplete_reason or f"not all events were checked: {problem.detail}"
        else:
            event_count = min(verification.position.event_count, _MAX_CHECKED_EVENTS)
            if verification.broken_at is not None:
                event_log_error = f"the event log was altered at entry {verification.broken_at}"
        return facts.Database(size_bytes, wal_bytes, error, event_log_error, event_count, incomplete_reason)

    async def _probe_hypervisor(self) -> facts.Hypervisor | None:
        if self._config.witness:
            return None
        try:
            async with asyncio.timeout(_HOST_TIMEOUT_S):
                host = await self._context.host.facts.observe()
                kvm = await kvm_status(self._context)
        except Problem as problem:
            return facts.Hypervisor("", "", "", "", problem.detail)
        except TimeoutError:
            return facts.Hypervisor("", "", "", "", f"libvirt did not respond within {_HOST_TIMEOUT_S:g} s")
        found = (host.libvirt, host.qemu, host.acceleration.value, host.acceleration_reason)
        return facts.Hypervisor(*found, lacks_kvm=kvm.is_missing, has_lost_kvm=kvm.is_lost)

    async def _check_replication(self, host: HostView | None, *, is_routine: bool) -> facts.Replication:
        """Ask the host about DRBD. A kernel that was updated may lack its module after the next boot."""
        problem = await self._context.host.replicas.problem()
        next_boot_problem = "" if is_routine or self._config.fake_host else await kernel_module.find_next_boot_problem()
        separated = None if host is None else await separated_on_host(self._context, host)
        return facts.Replication(problem, next_boot_problem, separated)

    def _find_wrong_labels(self, pool_directories: Iterable[str]) -> tuple[facts.WrongLabel, ...] | None:
        """None if VMs do not depend on SELinux here."""
        config = self._config
        if config.witness or config.fake_host or not selinux.is_enabled():
            return None
        directories = [
            *((Path(self._context.host_path(path)), selinux.POOL_TYPE) for path in pool_directories),
            *((config.path(name), type_) for name, type_ in selinux.DATA_TYPES.items()),
            *((config.runtime_path(name), type_) for name, type_ in selinux.RUNTIME_TYPES.items()),
        ]
        return tuple(
            facts.WrongLabel(label.path, label.type, label.expected_type) for label in selinux.wrong_labels(directories)
        )

    async def _find_orphan_domains(self) -> tuple[facts.OrphanDomain, ...] | None:
        """None if this host has no VMs, or libvirt does not answer; libvirt's own check reports the reason."""
        if self._config.witness:
            return None
        node = self._context.node

        def load_own(reader: Reader) -> tuple[list[str], MovingVms]:
            return reader.column("SELECT id FROM vm WHERE node = ?", (node,)), vms.vms_in_transit(reader, node)

        def load(reader: Reader) -> tuple[dict[str, VmLocation], str, MovingVms]:
            return vms.vm_locations(reader, (each.id for each in domains)), node, vms.vms_in_transit(reader, node)

        try:
            # Read before and after: a VM that is created, moved or deleted meanwhile is no orphan.
            own, moving = await self._context.read(load_own)
            async with asyncio.timeout(_HOST_TIMEOUT_S):
                domains = await self._context.host.domains.observe()
            after = await self._context.read(load)
        except Problem, TimeoutError:
            return None
        before = after[0] | dict.fromkeys(own, VmLocation(node, ""))
        earlier = {orphan.id for orphan in find_orphans(domains, before, node, moving)}
        return tuple(
            facts.OrphanDomain(orphan.id, orphan.domain, orphan.is_running, orphan.expected_node)
            for orphan in find_orphans(domains, *after)
            if orphan.id in earlier
        )

    async def _measure_clock_offsets(self, apis: Mapping[str, str]) -> tuple[facts.ClockOffset, ...]:
        """Compare the clocks of all nodes that answer; the quorum check reports the others."""
        offsets = await asyncio.gather(*(self._measure_clock_offset(name, api) for name, api in sorted(apis.items())))
        return tuple(offset for offset in offsets if offset is not None)

    async def _measure_clock_offset(self, name: str, api: str) -> facts.ClockOffset | None:
        clock = self._context.clock
        start_ms, wall_ms = clock.monotonic_ms(), clock.wall_ms()
        try:
            remote_ms = await client.remote_clock_ms(f"https://{api}", context=self._tls_context())
        except Problem:
            return None
        half_trip_ms = (clock.monotonic_ms() - start_ms) // 2
        return facts.ClockOffset(name, remote_ms - (wall_ms + half_trip_ms), _REMOTE_CLOCK_PRECISION_MS + half_trip_ms)

    def _check_ports(self, status: Status | None, center_bind: str, portal_bind: str) -> tuple[facts.Port, ...]:
        ports = [(self._membership.port, "panel and API")]
        if status is not None and status.members:
            ports.append((self._config.raft_port, "Raft"))
        if center_bind:
            ports.append((int(center_bind.rpartition(":")[2]), "center"))
        listening = host_stats.listening_ports()
        # A portal that is down must not fail the node, whose health decides on the rollback of an update.
        if portal_bind and (portal_port := int(portal_bind.rpartition(":")[2])) in listening:
            ports.append((portal_port, "tenant portal"))
        return tuple(facts.Port(number, purpose, number in listening) for number, purpose in ports)


def _hide_restricted(diagnosis: Diagnosis, role: Role) -> Diagnosis:
    """Only users who may list tokens see the check that names some. Lines of the checklist lose such names, too."""
    diagnosis = msgspec.structs.replace(diagnosis, checklist=[as_seen_by(role, each) for each in diagnosis.checklist])
    if access.is_allowed(role, "token.read"):
        return diagnosis
    visible = [check for check in diagnosis.checks if check.name != "tokens"]
    return msgspec.structs.replace(diagnosis, checks=visible, verdict=checks.worst_state(visible))


def isolation_facts(view: ClusterView) -> facts.Isolation | None:
    """Return which nodes this node cannot reach; None while it has a leader."""
    if not view.is_isolated:
        return None
    others = [row for row in view.rows if row.id != view.node and not row.witness]
    unreached = tuple(row.name for row in others if view.is_reachable(row.id) is False)
    return facts.Isolation(view.name_of(view.node), unreached)


def _file_size(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0

"""Brings the bridges, routes, tunnels and taps of this node to their desired state."""

from __future__ import annotations

import contextlib
from functools import partial
from typing import Final, NamedTuple

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import PowerState
from girginosvm.core.host.network_types import (
    PORT_FORWARDS,
    ForwardingSpec,
    ManagementEndpoints,
    ObservedBridge,
    TapSpec,
)
from girginosvm.features.network.encryption.this_host import host_encryption
from girginosvm.features.network.network import plan as plans
from girginosvm.features.network.network.commands import ReportNetwork
from girginosvm.features.network.network.load_desired import DesiredNetworks, load_management, load_networks
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vm_columns, own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

# How often the host's own networks are checked for conflicts while no bridge has to be created. A host may have very
# many routes.
_CONFLICT_CHECK_MS: Final = 300_000
# How long a bridge of the host may be missing before we create one. NetworkManager deletes a bridge while its
# connection is down, and would find ours in its place.
_HOST_BRIDGE_WAIT_MS: Final = 300_000
_LEASE_CHECK_S: Final = 0.25


class _Rows(NamedTuple):
    """All that a round reads from the database. ``adopted`` has the IDs of this node's adopted VMs."""

    desired: DesiredNetworks
    management: ManagementEndpoints
    adopted: frozenset[str]

    @property
    def has_other_nodes_vms(self) -> bool:
        """Whether VMs of any node are a part of it, or would be as soon as they are in one of the networks."""
        routing = self.desired.routing
        is_spread = any(network.kind in ("routed", "vpc") for network in routing.networks)
        return is_spread or routing.forwarding != ForwardingSpec() or bool(self.management.api_taps)


class NetworkReconciler:
    """The host is read when the desired state or one of its devices has changed, and otherwise every 15 s."""

    name = "network"
    watched_tables = (
        "network",
        "member",
        "node",
        "center",
        "replication_address",
        "api_access",
        "port_forward",
        "port_forward_range",
        "project",
        "safeguard",
        own_vm_columns("node", "adopted"),
        *own_vms("vm_nic", "lease", "lease6", "vm_migration", "replica", "vm_task"),
    )
    resync_s = 15.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._taps: tuple[str, ...] = ()
        self._conflicts: dict[str, str] = {}
        self._next_conflict_check_ms = 0
        self._reached: DesiredNetworks | None = None
        self._next_check_ms = 0
        self._rows: _Rows | None = None
        self._has_host_changed = False
        self._host_bridges: dict[str, int] = {}  # when each was last seen

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. A network that fails does not stop the others."""
        queue.keep_running("events", partial(self._follow_events, queue))
        if self._rows is None or queue.changes.has_new_rows:
            self._rows = await self._context.read(self._load)
        rows = self._rows
        queue.watches_all_vms = rows.has_other_nodes_vms
        desired = await self._for_present_guests(rows.desired)
        leases = await self._context.host.leases.observe()
        routing = plans.routing_within_leases(desired.routing, desired.taps if leases else (), leases.values())
        wait_s = await self._apply(msgspec.structs.replace(desired, routing=routing), rows, queue)
        return wait_s if routing == desired.routing else _LEASE_CHECK_S

    async def _apply(self, desired: DesiredNetworks, rows: _Rows, queue: WorkQueue) -> float | None:
        was_repaired, now_ms = await self._protect_management(rows), self._context.clock.monotonic_ms()
        if desired == self._reached and not (was_repaired or self._has_host_changed) and now_ms < self._next_check_ms:
            return (self._next_check_ms - now_ms) / 1000
        self._reached, self._has_host_changed = None, False
        problems = await self._ensure_bridges(desired)
        networks = tuple(network for network in desired.routing.networks if network.bridge not in problems)
        await host_encryption(self._context).require_filter()
        problems |= await self._context.host.routing.apply(msgspec.structs.replace(desired.routing, networks=networks))
        if PORT_FORWARDS in problems:
            queue.item_errors[PORT_FORWARDS] = f"{PORT_FORWARDS}: {problems[PORT_FORWARDS]}"
        are_taps_right = await self._repair_taps(desired.taps)
        await self._report_problems(desired, problems, queue)
        self._reached = desired if are_taps_right and not (problems or queue.item_errors) else None
        self._next_check_ms = now_ms + int(self.resync_s * 1000)
        return None

    def _load(self, reader: Reader) -> _Rows:
        return _Rows(load_networks(reader, self._context), *load_management(reader, self._context))

    async def _for_present_guests(self, desired: DesiredNetworks) -> DesiredNetworks:
        if all(network.kind != "routed" for network in desired.routing.networks):
            return desired
        existing = await self._context.host.routing.existing_taps(tuple(spec.tap for spec in desired.taps))
        macs = frozenset(spec.mac for spec in desired.taps if spec.tap in existing)
        return msgspec.structs.replace(desired, routing=plans.routing_for_guests(desired.routing, macs))

    async def _follow_events(self, queue: WorkQueue) -> None:
        async for _ in self._context.host.routing.events():
            self._has_host_changed = True
            queue.note_host_change()

    async def _repair_taps(self, taps: tuple[TapSpec, ...]) -> bool:
        """Undo what other programs have done to the taps of running VMs. Returns whether all are right now.

        The lease of a protected VM is enforced by the name of its tap, so a tap without a lease stays cut off."""
        host, log = self._context.host, self._context.log
        faults = await host.routing.tap_faults(taps)
        if not faults:
            return True
        try:
            domains = await host.domains.observe()
        except HostError as error:
            log.warning("network.tap-failed", taps=len(faults), detail=error.detail)
            return False
        faulty = tuple(spec for spec in taps if spec.tap in faults)
        allowed = plans.connectable_taps(faulty, domains, await host.filter.observe())
        errors = await host.routing.repair_taps(allowed) if allowed else {}
        for spec in allowed:
            if spec.tap in errors:
                log.warning("network.tap-failed", tap=spec.tap, reason=faults[spec.tap], detail=errors[spec.tap])
            else:
                log.warning("network.tap-repaired", tap=spec.tap, bridge=spec.bridge, reason=faults[spec.tap])
        return allowed == faulty and not errors

    async def _ensure_bridges(self, desired: DesiredNetworks) -> dict[str, str]:
        """Returns the problem of each bridge that the host cannot have."""
        bridges = self._context.host.bridges
        observed = await bridges.observe()
        steps = plans.plan(desired.bridges, observed)
        creates_bridge = any(isinstance(step, plans.EnsureBridge) for step in steps)
        if creates_bridge or self._context.clock.monotonic_ms() >= self._next_conflict_check_ms:
            self._conflicts = plans.find_conflicts(desired.bridges, observed, await bridges.uses())
            self._next_conflict_check_ms = self._context.clock.monotonic_ms() + _CONFLICT_CHECK_MS
        problems = self._conflicts | self._missing_host_bridges(desired, observed)
        for step in steps:
            name = step.spec.name if isinstance(step, plans.EnsureBridge) else step.name
            if isinstance(step, plans.EnsureBridge) and name in problems:
                continue
            self._context.log.info("network.step", step=type(step).__name__, reason=step.reason)
            try:
                await (bridges.ensure(step.spec) if isinstance(step, plans.EnsureBridge) else bridges.remove(name))
            except HostError as error:
                self._context.log.warning("network.failed", bridge=name, detail=error.detail)
                problems[name] = error.detail
        if steps:
            self._context.trigger("vm")
        return problems

    def _missing_host_bridges(self, desired: DesiredNetworks, observed: tuple[ObservedBridge, ...]) -> dict[str, str]:
        """Returns the problem of each bridge of the host that has just disappeared from under its network."""
        now_ms, present = self._context.clock.monotonic_ms(), {bridge.name for bridge in observed}
        seen = self._host_bridges | {bridge.name: now_ms for bridge in observed if not bridge.managed}
        self._host_bridges = {
            name: at_ms
            for name, at_ms in seen.items()
            if name in desired.networks.values() and now_ms < at_ms + _HOST_BRIDGE_WAIT_MS
        }
        return {
            name: f"bridge {name} of the host has disappeared; start it again with the host's network configuration"
            for name in self._host_bridges.keys() - present
        }

    async def _report_problems(self, desired: DesiredNetworks, problems: dict[str, str], queue: WorkQueue) -> None:
        """Report the problems that have changed."""
        if desired.reported_problems is None:
            return
        for network, bridge in desired.networks.items():
            problem = problems.get(bridge, "")[:500]
            if problem != desired.reported_problems.get(network, ""):
                self._rows = None  # they lack this report
                with queue.isolate(f"bridge {bridge}"):
                    await self._context.propose(
                        ReportNetwork(network=network, node=self._context.node, problem=problem)
                    )

    async def _protect_management(self, rows: _Rows) -> bool:
        """Keep guests from reaching the management ports of all nodes. libvirt names the interfaces of adopted VMs at
        each start, so their names are read from the running domains. Returns whether the rules were written."""
        management, adopted = rows.management, rows.adopted
        if adopted:
            with contextlib.suppress(HostError):  # without libvirt no VM starts
                domains = await self._context.host.domains.observe(adopted)
                taps = {nic.tap for domain in domains for nic in domain.nics if nic.tap}
                if any(domain.power is PowerState.UNKNOWN for domain in domains):
                    taps.update(self._taps)  # such a domain is listed without its interfaces
                self._taps = tuple(sorted(taps))
        # A member with a new address, or one that has joined while this node was away, must be able to connect.
        closes_raft = bool(management.raft_port) and await self._context.is_fully_connected()
        management = msgspec.structs.replace(management, taps=self._taps if adopted else (), closes_raft=closes_raft)
        if is_written := await self._context.host.filter.block_management_ports(management):
            self._context.log.info(
                "network.management-ports-blocked", nodes=len(management.addresses), taps=len(management.taps)
            )
        return is_written

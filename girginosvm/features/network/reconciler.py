"""Brings the bridges and anti-spoofing filters of this node to their desired state."""

from __future__ import annotations

import contextlib
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host_port import is_host_port, parse_host_port
from girginosvm.core.host_types import AntiSpoofRule, BridgeSpec, ManagementEndpoints
from girginosvm.features.context import NodeContext
from girginosvm.features.membership import service as membership
from girginosvm.features.network import plan as plans
from girginosvm.features.network import service
from girginosvm.features.network.commands import ReportNetwork
from girginosvm.features.node import service as nodes
from girginosvm.features.work_queue import WorkQueue
from girginosvm.state.reader import Reader

# How often the host's own networks are checked for conflicts while no bridge has to be created. A host may have very
# many routes.
_CONFLICT_CHECK_MS: Final = 300_000


class _DesiredState(msgspec.Struct, frozen=True):
    """The desired state of this node. ``networks`` has the network of each bridge. ``reported_problems`` has the
    problems that this node has reported, by network; None below the feature level that has these reports."""

    bridges: tuple[BridgeSpec, ...]
    rules: tuple[AntiSpoofRule, ...]
    networks: dict[str, str]
    reported_problems: dict[str, str] | None


class NetworkReconciler:
    """VMs wait for their anti-spoofing filter before they start, so that no packet passes without it."""

    name = "network"
    watched_tables = ("network", "vm", "vm_nic", "lease", "member", "vm_migration", "replica")
    resync_s = 15.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._taps: tuple[str, ...] = ()
        self._conflicts: dict[str, str] = {}
        self._next_conflict_check_ms = 0

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. A step that fails does not stop the others."""
        desired: _DesiredState = await self._context.read(self._load_desired)
        bridges = self._context.host.bridges
        await self._protect_management()
        observed = await bridges.observe()
        steps = plans.plan(desired.bridges, desired.rules, observed, await self._context.host.filter.observe())
        creates_bridge = any(isinstance(step, plans.EnsureBridge) for step in steps)
        if creates_bridge or self._context.clock.monotonic_ms() >= self._next_conflict_check_ms:
            self._conflicts = plans.find_conflicts(desired.bridges, observed, await bridges.uses())
            self._next_conflict_check_ms = self._context.clock.monotonic_ms() + _CONFLICT_CHECK_MS
        problems = dict(self._conflicts)
        last_error: HostError | None = None
        for step in steps:
            if isinstance(step, plans.EnsureBridge) and step.spec.name in problems:
                continue
            self._context.log.info("network.step", step=type(step).__name__, reason=step.reason)
            try:
                await self._run_step(step)
            except HostError as error:
                if isinstance(step, plans.EnsureBridge):
                    problems[step.spec.name] = error.detail
                else:
                    last_error = error
        if steps:
            self._context.trigger("vm")
        await self._report_problems(desired, problems)
        if last_error is not None:
            raise last_error
        return None

    async def _run_step(self, step: plans.Step) -> None:
        host = self._context.host
        match step:
            case plans.ApplyFilters(rules):
                await host.filter.apply(rules)
            case plans.EnsureBridge(spec):
                await host.bridges.ensure(spec)
            case plans.RemoveBridge(name):
                await host.bridges.remove(name)

    async def _report_problems(self, desired: _DesiredState, problems: dict[str, str]) -> None:
        """Report the problems that have changed."""
        if desired.reported_problems is None:
            return
        for bridge, network in desired.networks.items():
            problem = problems.get(bridge, "")[:500]
            if problem != desired.reported_problems.get(network, ""):
                await self._context.propose(ReportNetwork(network=network, node=self._context.node, problem=problem))

    async def _protect_management(self) -> None:
        """Keep guests from reaching the management ports of all nodes. libvirt names the interfaces of adopted VMs at
        each start, so their names are read from the running domains."""
        management, adopted = await self._context.read(self._load_management)
        if adopted:
            with contextlib.suppress(HostError):  # without libvirt no VM starts
                domains = await self._context.host.domains.observe()
                taps = {nic.tap for domain in domains if domain.id in adopted for nic in domain.nics if nic.tap}
                self._taps = tuple(sorted(taps))
        management = msgspec.structs.replace(management, taps=self._taps if adopted else ())
        if await self._context.host.filter.block_management_ports(management):
            self._context.log.info(
                "network.management-ports-blocked", nodes=len(management.addresses), taps=len(management.taps)
            )

    def _load_management(self, reader: Reader) -> tuple[ManagementEndpoints, frozenset[str]]:
        """The addresses and ports of all nodes, and the ids of this node's adopted VMs."""
        endpoints = [
            parse_host_port(host_port)
            for member in membership.members(reader)
            for host_port in (member.address, member.api)
            if is_host_port(host_port)
        ]
        node_addresses = [
            address
            for node in reader.all("SELECT id FROM node ORDER BY id")
            for address in nodes.addresses(reader, node["id"])
        ]
        adopted = reader.all("SELECT id FROM vm WHERE node = ? AND adopted = 1 ORDER BY id", (self._context.node,))
        return (
            ManagementEndpoints(
                addresses=tuple(sorted({*node_addresses, *(address for address, _ in endpoints)})),
                ports=tuple(sorted({port for _, port in endpoints})),
            ),
            frozenset(row["id"] for row in adopted),
        )

    def _load_desired(self, reader: Reader) -> _DesiredState:
        # VMs that arrive are paused until they belong to this node, and need their filter from the first frame on.
        # A standby node has the filters ready, so that a failover does not wait for them.
        arriving = (
            "SELECT vm FROM vm_migration WHERE target = ?1 UNION SELECT vm FROM replica WHERE node = ?1"
            if reader.level >= 2
            else ""
        )
        rules = tuple(
            AntiSpoofRule(row["tap"], row["mac"], (row["address"],) if row["address"] else ())
            for row in reader.all(
                "SELECT vm_nic.* FROM vm_nic JOIN vm ON vm.id = vm_nic.vm "
                # Interfaces of adopted VMs are filtered only if girginosvm has created them earlier.
                f"WHERE (vm.node = ?1 OR vm.id IN ({arriving})) AND (vm.adopted = 0 OR vm_nic.network <> '') "
                "ORDER BY tap",
                (self._context.node,),
            )
        )
        reported_problems = None
        if reader.level >= service.PROBLEM_REPORTS_LEVEL:
            rows = reader.all("SELECT * FROM network_problem WHERE node = ? ORDER BY network", (self._context.node,))
            reported_problems = {row["network"]: row["problem"] for row in rows}
        networks = {row["bridge"]: row["id"] for row in reader.all("SELECT id, bridge FROM network ORDER BY id")}
        return _DesiredState(service.bridge_specs(reader), rules, networks, reported_problems)

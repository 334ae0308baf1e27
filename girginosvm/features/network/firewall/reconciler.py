"""Keeps the anti-spoofing filters and the firewalls of this node in force. A VM waits for them before it starts."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.connection_types import TrackingSpec
from girginosvm.core.host.leases import ObservedLease
from girginosvm.core.host.network_types import FirewallSpec, InterfaceFilter
from girginosvm.core.host.selftest_names import SELFTEST_VM
from girginosvm.features.network.firewall.commands import MAX_REPORTED, FirewallReport, ReportFirewalls
from girginosvm.features.network.firewall.effective_rules import EffectiveRules, Expansions
from girginosvm.features.network.firewall.links import links_of
from girginosvm.features.network.firewall.records import NO_FIREWALL, StoredFirewall
from girginosvm.features.network.firewall.rules import OPEN
from girginosvm.features.network.firewall.tracking import load_tracking
from girginosvm.features.network.network.dhcp.guests import services_of
from girginosvm.features.network.network.leases.withdrawal import withdrawn_leases
from girginosvm.features.network.network.load_desired import expected_interfaces
from girginosvm.features.network.network.records import Interface
from girginosvm.features.shared import activity
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.shared.large_inputs import compute
from girginosvm.features.shared.newer_state import newer_state
from girginosvm.features.shared.watches import own_vm_columns, own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

# After a migration, how long the other side can continue a TCP connection that this host has not seen yet.
ADOPTION_MS: Final = 300_000
_LEASE_CHECK_MS: Final = 250
_FIREWALLS: Final = """
SELECT f.*, vm.node, ifnull(r.revision, 0) AS reported, ifnull(r.problem, '') AS problem
FROM firewall f JOIN vm ON vm.id = f.vm LEFT JOIN firewall_found r ON r.vm = f.vm AND r.node = vm.node
WHERE f.vm IN (SELECT value FROM json_each(?) UNION SELECT id FROM vm WHERE node = ?) ORDER BY f.vm"""


class _Firewall(StoredFirewall, frozen=True, kw_only=True):
    """A firewall with the revision and the problem that the node of its VM has reported."""

    vm: str
    node: str
    reported: int
    problem: str


class _Desired(msgspec.Struct, frozen=True):
    """The filters with the id of their VM, and the firewalls by the id of their VM."""

    filters: dict[InterfaceFilter, str]
    firewalls: dict[str, _Firewall]
    interfaces: list[Interface]
    now_ms: int
    tracking: TrackingSpec
    has_group_members: bool


def _halves(vms: list[str]) -> list[list[str]]:
    return [vms[: len(vms) // 2], vms[len(vms) // 2 :]] if len(vms) > 1 else []


@once_per_agent
def selftest_filters(context: NodeContext) -> list[InterfaceFilter]:
    """Return the filters that the self-test wants for its VM. They are applied together with those of the other VMs."""
    return []


class FirewallReconciler:
    """Writes the filters of all interfaces. All changes of a round take effect at once in the kernel."""

    name = "firewall"
    watched_tables = (
        "security_group",
        "enforced_group",
        "project",
        "network",
        "member",
        "center",
        "replication_address",
        "lease_history",
        own_vm_columns("node", "project"),
        *own_vms(
            "firewall", "security_group_use", "connection_reset", "vm_nic", "lease", "lease6", "vm_migration", "replica"
        ),
        *own_vms("vm_task", "vm_option"),
    )
    resync_s = 15.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._adopts_until_ms: dict[str, int] = {}
        self._expansions = Expansions()
        self._is_written = False
        self._released_from_ms = 0
        self._refused: set[InterfaceFilter] = set()

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next rules expire."""
        queue.keep_running("events", self._follow_events)
        is_reporting = "report" in queue.active()
        desired: _Desired = await self._context.read(self._load)
        queue.watches_all_vms = desired.has_group_members
        held = _taps_outside_leases(desired.interfaces, await self._context.host.leases.observe())
        filters = (
            {spec: vm for spec, vm in desired.filters.items() if spec.tap not in held} if held else desired.filters
        )
        problems = await self._apply(msgspec.structs.replace(desired, filters=filters))
        problems = await self._track(desired, queue) | problems
        reports = [
            FirewallReport(vm, firewall.revision, problems.get(vm, ""))
            for vm, firewall in desired.firewalls.items()
            if firewall.node == self._context.node
            and (
                (firewall.reported, firewall.problem) != (firewall.revision, problems.get(vm, ""))
                or firewall.has_expired(desired.now_ms)
            )
        ]
        if reports and not is_reporting:
            queue.submit("report", partial(self._report, tuple(reports[:MAX_REPORTED])))
        left_ms = [firewall.expires_at_ms - desired.now_ms for firewall in desired.firewalls.values()]
        left_ms += [_LEASE_CHECK_MS] if held else []
        return min((ms / 1000 for ms in left_ms if ms > 0), default=None)

    async def _track(self, desired: _Desired, queue: WorkQueue) -> dict[str, str]:
        """Limit and delete tracked connections. Returns the problem of each VM whose connections should have ended."""
        problem = "the node could not end the open connections; `girginosvm doctor` on it says why"
        with queue.isolate("connections"):  # VMs keep their filters, and can start
            await self._context.host.connections.apply(desired.tracking)
            self._released_from_ms = max((each.at_ms for each in desired.tracking.released), default=0)
            problem = ""
        resets = {nic.mac: nic.reset for nic in desired.tracking.interfaces if nic.reset and problem}
        return {
            nic.vm: problem
            for nic in desired.interfaces
            if nic.vm in desired.firewalls and resets.get(nic.mac) == desired.firewalls[nic.vm].revision
        }

    async def _apply(self, desired: _Desired) -> dict[str, str]:
        """If the host refuses firewalls, their VMs keep the rules they had, or get no frames through. Returns the
        problem of each such VM."""
        driver, problems = self._context.host.filter, {}
        active = await driver.observe()
        if await compute(len(active), lambda: active == tuple(desired.filters)) and self._is_written:
            return {}
        self._is_written = False  # a write may fail after the filters are in force
        try:
            await driver.apply(tuple(desired.filters))
        except HostError as error:
            before = {spec.tap: spec for spec in active}
            changed = {vm for spec, vm in desired.filters.items() if spec.firewall and before.get(spec.tap) != spec}
            if not changed:
                raise
            problems = await self._apply_accepted(desired, before, dict.fromkeys(sorted(changed), error.detail[:500]))
        self._refused = {spec for spec, vm in desired.filters.items() if vm in problems}
        self._is_written = True
        self._context.log.info("firewall.applied", interfaces=len(desired.filters), refused=len(problems))
        for feature in ("vm", "network"):  # both wait for filters
            self._context.trigger(feature)
        return problems

    async def _apply_accepted(
        self, desired: _Desired, before: dict[str, InterfaceFilter], suspects: dict[str, str]
    ) -> dict[str, str]:
        """Apply those new firewalls of ``suspects`` that the host accepts, and return the problems of the others.

        The host does not say which it has refused, so they are tried in halves, unless that was done before.
        """

        async def apply_without(vms: Collection[str]) -> None:
            specs = (
                before.get(spec.tap) if vm in vms and spec.firewall else spec for spec, vm in desired.filters.items()
            )
            await self._context.host.filter.apply(tuple(filter(None, specs)))

        await apply_without(suspects)
        is_known = self._refused == {spec for spec, vm in desired.filters.items() if vm in suspects}
        groups = [] if is_known else _halves(list(suspects))
        while groups:
            group = groups.pop()
            try:
                await apply_without(suspects.keys() - group)
            except HostError as error:
                suspects |= dict.fromkeys(group, error.detail[:500])
                groups += _halves(group)
            else:
                suspects = {vm: problem for vm, problem in suspects.items() if vm not in group}
        return suspects

    async def _report(self, reports: tuple[FirewallReport, ...]) -> None:
        await self._context.propose(ReportFirewalls(node=self._context.node, firewalls=reports))

    async def _follow_events(self) -> None:
        """A reload of nftables deletes the tables of the other reconcilers too."""
        async for _ in self._context.host.filter.events():
            self._is_written = False
            for feature in ("firewall", "network", "arpguard"):
                self._context.trigger(feature)

    def _load(self, reader: Reader) -> _Desired:
        node, now_ms = self._context.node, self._context.log_clock.now_ms(reader.log_time_ms)
        recovered = newer_state(self._context).recovered_vms(reader)  # a tap without a filter passes no frame
        nics = [nic for nic in expected_interfaces(reader, node) if nic.vm not in recovered]
        effective = EffectiveRules(reader, self._expansions)
        vms = msgspec.json.encode([nic.vm for nic in nics]).decode()
        firewalls = {firewall.vm: firewall for firewall in reader.load(_Firewall, _FIREWALLS, (vms, node))}
        arriving = activity.arriving_at(reader, node, activity.CHANGE_OF_NODE)
        self._adopts_until_ms = {vm: until_ms for vm, until_ms in self._adopts_until_ms.items() if until_ms > now_ms}
        self._adopts_until_ms |= dict.fromkeys(arriving, now_ms + ADOPTION_MS)
        filters, links = dict.fromkeys(selftest_filters(self._context), SELFTEST_VM), links_of(reader, nics)
        for nic in nics:
            firewall, network, spec = firewalls.get(nic.vm, NO_FIREWALL), nic.network, None
            policy, enforced = firewall.policy_at(now_ms), effective.enforced_groups(nic.vm)
            if policy != OPEN or enforced:
                rules, sections = effective.for_host(policy, enforced, network.id)
                spec = FirewallSpec(
                    rules,
                    network.bridge,
                    network.number,
                    network.kind == "vpc",
                    nic.vm in self._adopts_until_ms,
                    sections,
                    network.kind == "routed",
                )
            services, link = services_of(nic), links[nic.mac]
            filters[InterfaceFilter(nic.tap, nic.mac, nic.assigned, spec, firewall.revision, services, link)] = nic.vm
        self._expansions.forget_unused()
        with_firewall = {spec.tap for spec in filters if spec.firewall}
        tracking = load_tracking(reader, self._context, nics, with_firewall, self._released_from_ms)
        if withdrawn := withdrawn_leases(reader, node):
            filters = _without_leases(filters, withdrawn)
        return _Desired(filters, firewalls, nics, now_ms, tracking, effective.has_read_members)


def _without_leases(
    filters: dict[InterfaceFilter, str], withdrawn: dict[str, frozenset[str]]
) -> dict[InterfaceFilter, str]:
    """Take addresses out of filters. A tap that keeps none gets no filter, since one without addresses passes all."""
    remaining = {}
    for spec, vm in filters.items():
        if spec.mac not in withdrawn:
            remaining[spec] = vm
        elif addresses := tuple(text for text in spec.addresses if text not in withdrawn[spec.mac]):
            remaining[msgspec.structs.replace(spec, addresses=addresses)] = vm
    return remaining


def _taps_outside_leases(nics: list[Interface], leases: dict[str, ObservedLease]) -> set[str]:
    """Return the taps of new interfaces that the lease of their VM does not have yet.

    They get no filter, and so no guest gets them. It could keep such an interface after its VM was taken over.
    """
    return {nic.tap for nic in nics if nic.vm in leases and not leases[nic.vm].covers((nic.tap,))}

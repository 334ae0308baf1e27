"""Decides which bridges and taps a node has to change, and for which addresses it answers. Pure."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.leases import ObservedLease
from girginosvm.core.host.network_types import (
    BridgeSpec,
    Endpoint,
    HostNetworkUsage,
    InterfaceFilter,
    NetworkSpec,
    ObservedBridge,
    RoutingSpec,
    TapSpec,
)
from girginosvm.core.host.networks import bridge_conflict
from girginosvm.core.host.selftest_names import SELFTEST_BRIDGE


class EnsureBridge(msgspec.Struct, frozen=True):
    """Create or repair a bridge."""

    spec: BridgeSpec
    reason: str


class RemoveBridge(msgspec.Struct, frozen=True):
    """Remove a bridge that no network uses. If it belongs to the host, only girginosvm's changes are undone."""

    name: str
    reason: str


Step = EnsureBridge | RemoveBridge


def find_conflicts(
    desired: tuple[BridgeSpec, ...], observed: tuple[ObservedBridge, ...], uses: HostNetworkUsage
) -> dict[str, str]:
    """The bridges that this host cannot have, with the reason. Bridges that will be removed do not count."""
    removed = {step.name for step in _unused_bridges(desired, observed)}
    remaining = HostNetworkUsage(
        uses.devices, tuple(network for network in uses.networks if network.device not in removed)
    )
    return {spec.name: reason for spec in desired if (reason := bridge_conflict(spec, observed, remaining))}


def _unused_bridges(desired: tuple[BridgeSpec, ...], observed: tuple[ObservedBridge, ...]) -> list[RemoveBridge]:
    """The steps that remove bridges without a network. Of the host's own bridges only changed ones need a step."""
    names = {SELFTEST_BRIDGE, *(spec.name for spec in desired)}
    return [
        RemoveBridge(bridge.name, "no network uses it")
        for bridge in observed
        if bridge.name not in names and (not bridge.ports if bridge.managed else bridge.changed)
    ]


def plan(desired: tuple[BridgeSpec, ...], observed: tuple[ObservedBridge, ...]) -> tuple[Step, ...]:
    """The steps from the observed to the desired state. Unused bridges are removed before others are created, which may
    have their addresses."""
    steps: list[Step] = [*_unused_bridges(desired, observed)]
    bridges = {bridge.name: bridge for bridge in observed}
    for spec in desired:
        reason = _difference(spec, bridges.get(spec.name))
        if reason:
            steps.append(EnsureBridge(spec, reason))
    return tuple(steps)


def _difference(spec: BridgeSpec, bridge: ObservedBridge | None) -> str:
    """Why a bridge has to be changed; empty when it matches."""
    if bridge is None:
        return "the bridge does not exist"
    if not bridge.up:
        return "the bridge is down"
    if bridge.learns_unfiltered:
        return "the bridge learns addresses from unfiltered frames"
    if bridge.nat and not spec.nat:
        return "the bridge still has the NAT of another network"
    prefix = spec.cidr.partition("/")[2]
    if spec.nat and f"{spec.gateway}/{prefix}" not in bridge.addresses:
        return f"the gateway {spec.gateway}/{prefix} is not on the bridge"
    if spec.nat and not bridge.nat:
        return "its NAT rules are missing"
    if spec.nat and bridge.mac_moves:
        return "the gateway's MAC address changes with the VMs"
    if bridge.managed and bridge.mtu != spec.mtu:  # bridges of the host keep their own MTU
        return f"its MTU is {bridge.mtu} instead of {spec.mtu}"
    return ""


def connectable_taps(
    taps: tuple[TapSpec, ...], domains: tuple[ObservedDomain, ...], filters: tuple[InterfaceFilter, ...]
) -> tuple[TapSpec, ...]:
    """The taps that may be connected: their filter is in force, and a running VM has them in that bridge.

    While libvirt starts a VM or adds an interface, the tap is in no bridge for a moment, and libvirt would fail if it
    found it in one. Such a VM does not run yet, or does not have the interface yet."""
    filtered = {(spec.tap, spec.mac) for spec in filters}
    running = {
        (nic.tap, nic.mac, nic.bridge)
        for domain in domains
        if domain.power is PowerState.RUNNING
        for nic in domain.nics
    }
    return tuple(
        spec for spec in taps if (spec.tap, spec.mac) in filtered and (spec.tap, spec.mac, spec.bridge) in running
    )


def routing_within_leases(
    routing: RoutingSpec, taps: tuple[TapSpec, ...], leases: Iterable[ObservedLease]
) -> RoutingSpec:
    """Return the routing without the new addresses of protected VMs that their lease does not have yet.

    The host would go on answering for such an address after its VM was taken over.
    """
    by_subject = {subject: lease for lease in leases if lease.spec for subject in lease.spec.subjects}
    by_mac = {spec.mac: by_subject[spec.tap] for spec in taps if spec.tap in by_subject}

    def covered(endpoint: Endpoint) -> Endpoint:
        if (lease := by_mac.get(endpoint.mac)) is None:
            return endpoint
        addresses = tuple(text for text in endpoint.addresses if lease.covers([text.partition("/")[0]]))
        return msgspec.structs.replace(endpoint, addresses=addresses)

    networks = tuple(
        msgspec.structs.replace(each, endpoints=tuple(map(covered, each.endpoints))) if each.kind == "routed" else each
        for each in routing.networks
    )
    return msgspec.structs.replace(routing, networks=networks)


def routing_for_guests(routing: RoutingSpec, macs: frozenset[str]) -> RoutingSpec:
    """Return the routing in which this node has only those of its routed interfaces that have one of these ``macs``.

    A node answers for an address only while it has the guest. Its database does not prove that: after a boot it may
    still have VMs here that were taken over, have moved, or were deleted. VPCs need no such care, since what a node has
    of its own VMs there is not seen outside of it.
    """

    def split(network: NetworkSpec) -> NetworkSpec:
        present = tuple(each for each in network.endpoints if each.node or each.mac in macs)
        absent = tuple(each for each in network.endpoints if not (each.node or each.mac in macs))
        return msgspec.structs.replace(network, endpoints=present, absent=absent)

    networks = tuple(split(network) if network.kind == "routed" else network for network in routing.networks)
    return msgspec.structs.replace(routing, networks=networks)

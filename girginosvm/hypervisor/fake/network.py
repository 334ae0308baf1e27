"""Packet filter, connections, routing and neighbours of the fake host."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Mapping

import msgspec

from girginosvm.core.host.connection_types import TrackingSpec
from girginosvm.core.host.network_types import (
    Announcement,
    DhcpEvent,
    DhcpSettings,
    GatewayPin,
    InterfaceFilter,
    ManagementEndpoints,
    MeterSpec,
    NetworkDevice,
    ObservedBridge,
    PinViolation,
    RouterAdvertisement,
    RoutingSpec,
    TapSpec,
)
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.host_network.trunk import default_route_device, find_trunk

_GATEWAY = "198.51.100.1"
_CARDS = (
    NetworkDevice(
        name="eth0", kind="card", has_link=True, speed_mbit_s=1000, addresses=("198.51.100.10/24",), gateway=_GATEWAY
    ),
    NetworkDevice(name="eth1", kind="card", has_link=True, speed_mbit_s=1000),
    NetworkDevice(name="eth2", kind="card", has_link=True, speed_mbit_s=10_000),
)


def _existing_taps(state: FakeHostState) -> frozenset[str]:
    guests = (record.get("live") or {} for record in state.section("domains").values())
    waiting = (
        tap for each in state.section("warm_standbys").values() if each["power"] != "stopped" for tap in each["taps"]
    )
    return frozenset(nic["tap"] for guest in guests for nic in guest.get("nics", ())).union(waiting)


class FakeFilter:
    """Rules are in the section ``guards``."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state
        self._metered: dict[str, tuple[int, int]] = {}
        self._metered_ms = time.monotonic_ns() // 10**6

    async def observe(self) -> tuple[InterfaceFilter, ...]:
        await self._state.apply_faults("filter.observe")
        records = self._state.section("guards").get("in_force", [])
        rules = (msgspec.convert(record, InterfaceFilter) for record in records)
        return tuple(sorted(rules, key=lambda rule: rule.tap))

    async def apply(self, rules: tuple[InterfaceFilter, ...]) -> None:
        await self._state.apply_faults("filter.apply")
        with self._state.edit("guards") as section:
            section["in_force"] = msgspec.to_builtins(rules)

    async def block_management_ports(self, management: ManagementEndpoints) -> bool:
        await self._state.apply_faults("filter.block_management_ports")
        desired = msgspec.to_builtins(management)
        if self._state.section("guards").get("closed") == desired:
            return False
        with self._state.edit("guards") as section:
            section["closed"] = desired
        return True

    async def counters(self, tap: str) -> dict[int, tuple[int, int]]:
        return {}

    async def pin_gateways(self, pins: tuple[GatewayPin, ...]) -> tuple[PinViolation, ...]:
        await self._state.apply_faults("filter.pin_gateways")
        if msgspec.convert(self._state.section("guards").get("pins", ()), tuple[GatewayPin, ...]) != pins:
            with self._state.edit("guards") as section:
                section["pins"] = msgspec.to_builtins(pins)
        return msgspec.convert(self._state.section("guards").get("violations", ()), tuple[PinViolation, ...])

    async def meter(self, spec: MeterSpec) -> dict[str, tuple[int, int]]:
        """A part of the constant load that ``FakeUsage`` gives each tap passes its gateway."""
        await self._state.apply_faults("filter.meter")
        if msgspec.convert(self._state.section("guards").get("meters", {}), MeterSpec) != spec:
            with self._state.edit("guards") as section:
                section["meters"] = msgspec.to_builtins(spec)
        taps, now_ms = _existing_taps(self._state) if spec.gateway_taps else (), time.monotonic_ns() // 10**6
        elapsed_ms, self._metered_ms = now_ms - self._metered_ms, now_ms
        for tap in (tap for tap in spec.gateway_taps if tap in taps):
            received, sent = self._metered.get(tap, (0, 0))
            self._metered[tap] = received + 2 * elapsed_ms, sent + 4 * elapsed_ms
        return {tap: self._metered.get(tap, (0, 0)) for tap in spec.gateway_taps}

    async def events(self) -> AsyncIterator[None]:
        await asyncio.Event().wait()
        yield


class FakeConnections:
    """A fake host carries no packets, so it only keeps what was ``applied``."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state
        self.applied = TrackingSpec()

    async def apply(self, spec: TrackingSpec) -> None:
        await self._state.apply_faults("connections.apply")
        self.applied = spec


class FakeRouting:
    """The section ``routing`` has the networks. Tests can write faults by tap into the section ``taps``."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    async def problem(self, spec: RoutingSpec) -> str:
        return next(iter(self._problems(spec).values()), "")

    async def apply(self, spec: RoutingSpec) -> dict[str, str]:
        await self._state.apply_faults("routing.apply")
        applied = msgspec.convert(self._state.section("routing"), RoutingSpec)
        if applied.networks != spec.networks or (spec.networks and applied.nests_vlans != spec.nests_vlans):
            with self._state.edit("routing") as section:
                section.update(msgspec.to_builtins(spec))
        return self._problems(spec)

    async def devices(self) -> tuple[NetworkDevice, ...]:
        """Return three cards, the bridges, and the section ``network_devices``, where tests can write others."""
        await self._state.apply_faults("routing.devices")
        return self._devices()

    def _devices(self) -> tuple[NetworkDevice, ...]:
        devices = {card.name: card for card in _CARDS}
        for bridge in msgspec.convert(list(self._state.section("bridges").values()), list[ObservedBridge]):
            ports = tuple(port for port in bridge.ports if not port.startswith(("gvm", "vnet")))
            devices[bridge.name] = NetworkDevice(
                name=bridge.name,
                kind="bridge",
                has_link=bool(ports) and bridge.name not in self._state.section("lost_uplinks"),
                ports=ports,
                addresses=bridge.addresses,
                mtu=bridge.mtu,
                managed=bridge.managed,
            )
        devices |= msgspec.convert(self._state.section("network_devices"), dict[str, NetworkDevice])
        return tuple(device for _, device in sorted(devices.items()))

    async def answered_addresses(self) -> frozenset[str]:
        await self._state.apply_faults("routing.answered_addresses")
        networks = msgspec.convert(self._state.section("routing"), RoutingSpec).networks
        own = (each for network in networks if network.kind == "routed" for each in network.endpoints if not each.node)
        return frozenset(text.partition("/")[0] for each in own for text in each.addresses)

    async def existing_taps(self, names: tuple[str, ...]) -> frozenset[str]:
        return _existing_taps(self._state).intersection(names)

    async def tap_faults(self, specs: tuple[TapSpec, ...]) -> dict[str, str]:
        await self._state.apply_faults("routing.tap_faults")
        faults = self._state.section("taps")
        return {spec.tap: faults[spec.tap] for spec in specs if spec.tap in faults}

    async def repair_taps(self, specs: tuple[TapSpec, ...]) -> dict[str, str]:
        await self._state.apply_faults("routing.repair_taps")
        with self._state.edit("taps") as faults:
            for spec in specs:
                faults.pop(spec.tap, None)
        return {}

    async def events(self) -> AsyncIterator[None]:
        await asyncio.Event().wait()
        yield

    def _problems(self, spec: RoutingSpec) -> dict[str, str]:
        bridges = [network.bridge for network in spec.networks if network.vlan or network.kind == "routed"]
        missing = f"its uplink {spec.uplink} does not exist; name the network card in the setting uplink"
        devices = self._devices() if bridges else ()
        if spec.uplink and all(device.name != spec.uplink for device in devices):
            return dict.fromkeys(bridges, missing)
        trunk = find_trunk(devices, default_route_device(devices), spec)
        return {each.bridge: why for each in spec.networks if (why := trunk.conflict_with(each))}


class FakeNeighbours:
    """Tests can write the section ``neighbours``: MAC addresses by IP address. ``sent`` has the last frames."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    async def announce(self, specs: tuple[Announcement, ...], uplink: str) -> None:
        taps = _existing_taps(self._state)
        await self._record("announce", tuple(spec for spec in specs if spec.tap in taps))

    async def forget(self, addresses: tuple[str, ...]) -> None:
        await self._record("forget", addresses)

    async def advertise(self, specs: tuple[RouterAdvertisement, ...]) -> None:
        await self._record("advertise", specs)

    async def probe(self, bridge: str, addresses: tuple[str, ...]) -> dict[str, tuple[str, ...]]:
        await self._state.apply_faults("neighbours.probe")
        return {ip: tuple(macs) for ip, macs in self._state.section("neighbours").items() if ip in addresses}

    async def serve_dhcp(self, guests: Mapping[str, DhcpSettings]) -> AsyncIterator[DhcpEvent]:
        yield await asyncio.Future[DhcpEvent]()

    async def solicitations(self) -> AsyncIterator[str]:
        yield await asyncio.Future[str]()

    async def _record(self, method: str, value: object) -> None:
        await self._state.apply_faults(f"neighbours.{method}")
        with self._state.edit("sent") as section:
            section[method] = msgspec.to_builtins(value)

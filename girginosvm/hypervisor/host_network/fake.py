"""The driver ``HostNetworking`` of the fake host. It changes the section ``network_devices``.

Tests can write to the section ``switch``: the ``largest_bytes`` that it carries for this host, the ``dead_cards`` that
have a link but lead nowhere, and the devices that are ``unmanaged`` by NetworkManager.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from typing import Any

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import NetworkDevice, RoutingSpec
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.fake.facts import FakeFacts
from girginosvm.hypervisor.fake.network import FakeRouting
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.host_network.interface import DeviceSpec, FrameExchange, HostChange, PingResult, Recovery
from girginosvm.hypervisor.host_network.trunk import default_route_device, find_trunk

Devices = Mapping[str, NetworkDevice]


class FakeHostNetworking:
    """The interface ``HostNetworking``. The section ``host_network`` is its journal."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    async def check(self, change: HostChange) -> None:
        """See ``HostNetworking``."""
        await self._state.apply_faults("networking.check")
        for name in (*change.deleted, *(spec.name for spec in change.devices)):
            if name in self._state.section("switch").get("unmanaged", ()):
                raise HostError("interface-unmanaged", phrase("NetworkManager has not set up {name}", name=name))

    async def begin(self, change: HostChange, rollback_s: int) -> None:
        """See ``HostNetworking``."""
        await self._state.apply_faults("networking.begin")
        await self.settle()
        await self.check(change)
        before, devices = self._state.section("network_devices"), await self._devices()
        with self._state.edit("host_network") as journal:
            end_s = self._state.now_s() + rollback_s
            journal["unfinished"] = {"before": before, "end_s": end_s, "address": change.replication_address}
        changed = {spec.name: _changed(spec, change, devices) for spec in change.devices}
        after = before | msgspec.to_builtins(_following_vlans(change, devices) | changed)
        self._set_devices({name: device for name, device in after.items() if name not in change.deleted})

    async def save(self) -> None:
        """See ``HostNetworking``."""
        await self._state.apply_faults("networking.save")
        if not (unfinished := self._state.section("host_network").get("unfinished")):
            return
        if self._state.now_s() > unfinished["end_s"]:
            self._set_devices(unfinished["before"])
            reason = "the checkpoint does not exist"
            raise HostError("interface-failed", phrase("NetworkManager reports: {reason}", reason=reason))
        old = self.replication_address()
        new = old if unfinished["address"] is None else unfinished["address"]
        others = [each for each in (await FakeFacts(self._state).observe()).addresses if each != old.partition("/")[0]]
        with self._state.edit("facts") as facts:
            facts["addresses"] = [*others, new.partition("/")[0]] if new else others
        with self._state.edit("host_network") as journal:
            journal.update(unfinished=None, replication_address=new)

    async def settle(self) -> Recovery:
        """See ``HostNetworking``."""
        await self._state.apply_faults("networking.settle")
        if not (unfinished := self._state.section("host_network").get("unfinished")):
            return ""
        self._set_devices(unfinished["before"])
        with self._state.edit("host_network") as journal:
            journal["unfinished"] = None
        return "undone"

    def replication_address(self) -> str:
        """See ``HostNetworking``."""
        return str(self._state.section("host_network").get("replication_address", ""))

    async def ping(self, address: str) -> PingResult:
        """A fake host carries no packets, so it knows only what its own devices and switch ports would lose."""
        await self._state.apply_faults("networking.ping")
        devices, target = await self._devices(), ipaddress.ip_address(address)
        routes = [
            device
            for device in devices.values()
            if any(target in ipaddress.ip_interface(text).network for text in device.addresses)
        ] or [device for device in devices.values() if device.gateway]
        return PingResult(routes[0].mtu, self._carried(routes[0].name, devices)) if routes else PingResult()

    async def exchange_frames(self, exchange: FrameExchange) -> dict[int, int]:
        """The frames of a VLAN pass the trunk."""
        await self._state.apply_faults("networking.exchange_frames")
        devices, name = await self._devices(), exchange.bridge
        routing = msgspec.convert(self._state.section("routing"), RoutingSpec)
        if any(each.bridge == name and each.vlan for each in routing.networks):
            name = find_trunk(devices.values(), default_route_device(devices.values()), routing).name
        size = min(exchange.mtu, self._carried(name, devices))
        return {number: size for number in range(exchange.count) if number != exchange.number}

    def _carried(self, name: str, devices: Devices) -> int:
        switch, device = self._state.section("switch"), devices.get(name)
        if device is None or not device.has_link or name in switch.get("dead_cards", ()):
            return 0
        if device.kind == "card":
            return min(device.mtu, int(switch.get("largest_bytes", device.mtu)))
        return min(device.mtu, max(self._carried(below, devices) for below in (*device.ports, device.parent)))

    async def _devices(self) -> Devices:
        return {device.name: device for device in await FakeRouting(self._state).devices()}

    def _set_devices(self, devices: dict[str, Any]) -> None:
        with self._state.edit("network_devices") as section:
            section.clear()
            section.update(devices)


def _following_vlans(change: HostChange, devices: Devices) -> dict[str, NetworkDevice]:
    """NetworkManager gives a VLAN whose profile has no MTU that of its parent. Any with its parent's may be such."""
    mtus = {spec.name: spec.mtu for spec in change.devices}
    return {
        name: replace(vlan, mtu=mtus[vlan.parent])
        for name, vlan in devices.items()
        if vlan.parent in mtus and not vlan.managed and vlan.mtu == devices[vlan.parent].mtu
    }


def _changed(spec: DeviceSpec, change: HostChange, devices: Devices) -> NetworkDevice:
    empty = NetworkDevice(name=spec.name, kind=spec.kind, has_link=True)
    device, source = devices.get(spec.name, empty), devices.get(spec.addresses_from, empty)
    ports = tuple(sorted(each.name for each in change.devices if each.controller == spec.name))
    kept = (text for text in source.addresses if text not in (spec.removed_address, spec.added_address))
    return replace(
        device,
        has_link=any(devices.get(port, empty).has_link for port in ports) if ports else device.has_link,
        ports=ports,
        addresses=tuple(filter(None, (*kept, spec.added_address))),
        leases=source.leases,
        gateway=source.gateway,
        mtu=spec.mtu,
        mac=spec.mac or device.mac,
        bond_mode=spec.bond_mode or device.bond_mode,
        managed=False,
    )

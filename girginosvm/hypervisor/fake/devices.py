"""Volumes and bridges of the fake host. For images and seeds it uses the real drivers."""

from __future__ import annotations

from ipaddress import IPv4Interface
from pathlib import Path

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import ObservedVolume, PoolFacts, VolumeSpec
from girginosvm.core.host.network_types import BridgeSpec, HostNetwork, HostNetworkUsage, ObservedBridge
from girginosvm.core.host.networks import bridge_conflict
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.storage import lvm

_CAPACITY = 1000 * GIB
_VOLUME_GROUPS = {"vg0": ["tp0"]}
_EXTENT = 4 * MIB
_USES = HostNetworkUsage(("eth0", "lo"), (HostNetwork("198.51.100.0/24", "eth0", "198.51.100.10"),))


class FakeVolumes:
    """Volumes are in the section ``volumes``: path -> size. ``volume_groups`` has the thin pools of each volume group,
    and ``thin_volumes`` the path of the thin pool by that of a volume. Tests can write the first one."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    async def ensure_pool(self, path: str) -> None:
        await self._state.apply_faults("volumes.ensure_pool")
        group, thin_pool = lvm_names(path)
        if group:
            self._require_lvm_pool(group, thin_pool)
            return
        with self._state.edit("pools") as pools:
            pools[path] = True

    def _require_lvm_pool(self, group: str, thin_pool: str) -> None:
        groups = self._state.section("volume_groups") or _VOLUME_GROUPS
        if group not in groups:
            raise lvm.missing_group(group)
        if thin_pool and thin_pool not in groups[group]:
            raise lvm.missing_thin_pool(group, thin_pool)

    async def facts(self, path: str) -> PoolFacts:
        await self._state.apply_faults("volumes.facts")
        group, thin_pool = lvm_names(path)
        if group:
            try:
                self._require_lvm_pool(group, thin_pool)
            except HostError as error:
                return PoolFacts(path, 0, 0, error.detail)
            return PoolFacts(path, _CAPACITY, _CAPACITY, filesystem=path)
        if path not in self._state.section("pools"):
            return PoolFacts(path, 0, 0, f"{path}: No such file or directory")
        return PoolFacts(path, _CAPACITY, _CAPACITY, filesystem="fake")

    async def observe(self, path: str) -> tuple[ObservedVolume, ...]:
        await self._state.apply_faults("volumes.observe")
        group, thin_pool = lvm_names(path)
        if not group and path not in self._state.section("pools"):
            raise HostError("pool-unreadable", f"{path}: No such file or directory")
        volumes = self._state.section("volumes")
        thin_volumes = self._state.section("thin_volumes") if thin_pool else {}
        return tuple(
            ObservedVolume(name, size, 0, "raw" if group else name.rpartition(".")[2])
            for name, size in sorted(volumes.items())
            if (thin_volumes.get(name) if thin_pool else str(Path(name).parent)) == path
        )

    async def ensure(self, spec: VolumeSpec) -> None:
        await self._state.apply_faults("volumes.ensure")
        size_bytes, (group, thin_pool) = spec.size_bytes, lvm_names(spec.pool)
        if lvm_names(spec.path)[0]:
            if group != lvm_names(spec.path)[0] or spec.format != "raw":
                raise HostError("volume-failed", f"{spec.path} cannot be a {spec.format} disk in {spec.pool!r}")
            self._require_lvm_pool(group, thin_pool)
            size_bytes = -(-size_bytes // _EXTENT) * _EXTENT
        if thin_pool:
            with self._state.edit("thin_volumes") as thin_volumes:
                thin_volumes.setdefault(spec.path, spec.pool)
        with self._state.edit("volumes") as volumes:
            volumes.setdefault(spec.path, size_bytes)

    async def remove(self, path: str) -> None:
        await self._state.apply_faults("volumes.remove")
        with self._state.edit("volumes") as volumes:
            volumes.pop(path, None)
        for section in ("replica_data", "thin_volumes"):
            if path in self._state.section(section):
                with self._state.edit(section) as data:
                    data.pop(path, None)

    async def remove_leftovers(self, path: str) -> tuple[str, ...]:
        await self._state.apply_faults("volumes.remove_leftovers")
        return ()


class FakeBridges:
    """Bridges are in the section ``bridges``."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    async def observe(self) -> tuple[ObservedBridge, ...]:
        await self._state.apply_faults("bridges.observe")
        records = self._state.section("bridges").values()
        bridges = (msgspec.convert(record, ObservedBridge) for record in records)
        return tuple(sorted(bridges, key=lambda bridge: bridge.name))

    async def uses(self) -> HostNetworkUsage:
        await self._state.apply_faults("bridges.uses")
        return self._uses()

    async def ensure(self, spec: BridgeSpec) -> None:
        await self._state.apply_faults("bridges.ensure")
        addresses = (f"{spec.gateway}/{spec.cidr.partition('/')[2]}",) if spec.nat else ()
        with self._state.edit("bridges") as bridges:
            observed = {name: msgspec.convert(record, ObservedBridge) for name, record in bridges.items()}
            reason = bridge_conflict(spec, observed.values(), self._uses(observed))
            if reason:
                raise HostError("network-taken", reason)
            old = observed.get(spec.name)
            managed = old.managed if old else True
            bridge = ObservedBridge(
                spec.name, True, addresses, old.ports if old else (), spec.mtu, managed, nat=spec.nat
            )
            bridges[spec.name] = msgspec.to_builtins(bridge)

    async def remove(self, name: str) -> None:
        await self._state.apply_faults("bridges.remove")
        with self._state.edit("bridges") as bridges:
            if bridges.get(name, {}).get("ours"):
                del bridges[name]

    def _uses(self, bridges: dict[str, ObservedBridge] | None = None) -> HostNetworkUsage:
        """Return the section ``uses``, which tests can write, and the addresses of the bridges."""
        if bridges is None:
            records = self._state.section("bridges")
            bridges = {name: msgspec.convert(record, ObservedBridge) for name, record in records.items()}
        own = msgspec.convert(self._state.section("uses") or msgspec.to_builtins(_USES), HostNetworkUsage)
        from_bridges = tuple(
            HostNetwork(str(address.network), name, str(address.ip))
            for name, bridge in sorted(bridges.items())
            for address in map(IPv4Interface, bridge.addresses)
        )
        return HostNetworkUsage(own.devices, (*own.networks, *from_bridges))

"""Volumes and bridges of the fake host. For images and seeds it uses the real drivers."""

from __future__ import annotations

import contextlib
import os
from collections.abc import AsyncIterator, Collection, Mapping
from ipaddress import IPv4Interface
from pathlib import Path

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec, ObservedVolume, PoolFacts, VolumeSpec
from girginosvm.core.host.network_types import BridgeSpec, HostNetwork, HostNetworkUsage, ObservedBridge, RoutingSpec
from girginosvm.core.host.networks import bridge_conflict
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.host.pool_types import PoolHistory
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.storage.kinds import kind_of
from girginosvm.hypervisor.fake.backup_jobs import BackupJobs
from girginosvm.hypervisor.fake.pools import FakePlaces, is_hidden, require_visible
from girginosvm.hypervisor.fake.shared_storage.sections import is_on_ceph, is_on_lun, shared_pool_of
from girginosvm.hypervisor.fake.shared_storage.volumes import SharedVolumes
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.lun.volumes import LunVolumes
from girginosvm.hypervisor.storage.known_pools import KnownPools

_CAPACITY = 1000 * GIB
_EXTENT = 4 * MIB
_USES = HostNetworkUsage(("eth0", "lo"), (HostNetwork("198.51.100.0/24", "eth0", "198.51.100.10"),))


def _read_text(descriptor: int) -> str:
    """Return what a file has before its first zero byte. All of a real disk would make the state file too large."""
    text = bytearray()
    while b"\0" not in (block := os.pread(descriptor, MIB, len(text))) and block:
        text += block
    return (text + block.partition(b"\0")[0]).decode(errors="replace")


class FakeVolumes:
    """Volumes are in the section ``volumes``: path -> size. ``thin_volumes`` has the path of the thin pool by that of a
    volume. ``bases`` has the backing file of each linked clone. Tests can write the space that a volume uses to
    ``allocated``."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state
        self._places = FakePlaces(state)
        self._known = KnownPools(self._places)
        self._shared = SharedVolumes(state)

    @property
    def _on_luns(self) -> LunVolumes:
        return self._shared.pools.lun_pools.volumes

    async def _require(self, path: str) -> None:
        if is_on_lun(path):
            await self._on_luns.require_pool(path)
            return
        await (self._shared.pools.require(path) if shared_pool_of(path) else self._known.require(path))

    async def ensure_pool(self, path: str, history: PoolHistory | None = None) -> None:
        await self._state.apply_faults("volumes.ensure_pool")
        if shared_pool_of(path):
            await self._require(path)
            return
        await self._known.recognize(path, history)
        if lvm_names(path)[0]:
            self._places.require_lvm_pool(path)

    async def facts(self, path: str) -> PoolFacts:
        await self._state.apply_faults("volumes.facts")
        if is_on_lun(path):
            return await self._on_luns.facts(path)
        is_lvm = bool(lvm_names(path)[0])
        try:
            await self._require(path)
            if is_lvm:
                self._places.require_lvm_pool(path)
        except HostError as error:
            return PoolFacts(path, 0, 0, error.detail)
        if shared_pool_of(path):
            return self._shared.facts(path, _CAPACITY)
        if not is_lvm and path not in self._state.section("pools"):
            return PoolFacts(path, 0, 0, f"{path}: No such file or directory")
        used_bytes = sum(
            size
            for volume, size in self._state.section("allocated").items()
            if (self._pool_of(volume) == path if is_lvm else not lvm_names(volume)[0] and not shared_pool_of(volume))
        )
        return PoolFacts(path, _CAPACITY, _CAPACITY - used_bytes, filesystem=path if is_lvm else "fake")

    def _pool_of(self, volume: str) -> str:
        return str(self._state.section("thin_volumes").get(volume, Path(volume).parent))

    async def observe(self, path: str, only: Collection[str] | None = None) -> tuple[ObservedVolume, ...]:
        await self._state.apply_faults("volumes.observe")
        if is_on_lun(path):
            return await self._on_luns.observe(path, only)
        await self._require(path)
        if shared_pool_of(path):
            return self._shared.observe(path, only)
        group, thin_pool = lvm_names(path)
        if not group and path not in self._state.section("pools"):
            raise HostError("pool-unreadable", f"{path}: No such file or directory")
        if (f"/dev/{group}" if group else path) in self._state.section("unmounted"):
            return ()
        allocated = self._state.section("allocated")
        thin_volumes = self._state.section("thin_volumes") if group else {}
        sizes = self._state.section("volumes")
        return tuple(
            ObservedVolume(
                name,
                sizes[name],
                allocated.get(name, 0) if thin_volumes.get(name, path) == path else 0,
                "raw" if group else name.rpartition(".")[2],
            )
            for name in sorted(sizes if only is None else sizes.keys() & only)
            if (thin_volumes.get(name) if thin_pool else os.path.dirname(name)) == path
        )

    async def ensure(self, spec: VolumeSpec) -> None:
        await self._state.apply_faults("volumes.ensure")
        if is_on_lun(spec.path):
            await self._on_luns.ensure(spec)
            return
        await self._require(str(Path(spec.path).parent))
        size_bytes, (group, thin_pool) = spec.size_bytes, lvm_names(spec.pool)
        if is_on_ceph(spec.path) and spec.format != "raw":
            raise HostError("volume-failed", f"{spec.path} cannot be a {spec.format} disk in {spec.pool!r}")
        if shared_pool_of(spec.path) and spec.path not in self._state.section("volumes"):
            self._shared.pools.require_writable(spec.path)
        if lvm_names(spec.path)[0]:
            if group != lvm_names(spec.path)[0] or spec.format != "raw":
                raise HostError("volume-failed", f"{spec.path} cannot be a {spec.format} disk in {spec.pool!r}")
            self._places.require_lvm_pool(spec.pool)
            size_bytes = -(-size_bytes // _EXTENT) * _EXTENT
        if spec.origin and spec.path not in self._state.section("volumes"):
            size_bytes = self._copy_origin(spec)
        if thin_pool:
            with self._state.edit("thin_volumes") as thin_volumes:
                thin_volumes.setdefault(spec.path, spec.pool)
        if (
            spec.base
            and spec.format == "qcow2"
            and not spec.full_copy
            and spec.path not in self._state.section("volumes")
        ):
            with self._state.edit("bases") as bases:
                bases[spec.path] = spec.base
        with self._state.edit("volumes") as volumes:
            volumes.setdefault(spec.path, size_bytes)

    def _copy_origin(self, spec: VolumeSpec) -> int:
        """Returns the size of the origin. Tests can name directories in the section ``without_reflinks``."""
        if kind_of(spec.pool).snapshots == "none" or spec.pool in self._state.section("without_reflinks"):
            raise HostError("snapshot-unsupported", f"{spec.origin} cannot have snapshots in {spec.pool}")
        size_bytes: int | None = self._state.section("volumes").get(spec.origin)
        if size_bytes is None:
            raise HostError("volume-failed", f"{spec.origin}: No such file or directory")
        with self._state.edit("contents") as contents:
            contents[spec.path] = contents.get(spec.origin, "")
        return size_bytes

    @contextlib.asynccontextmanager
    async def fill(self, disk: DiskSpec) -> AsyncIterator[DiskSpec]:
        """The worker gets a sparse file. The text at its start becomes the volume's entry in ``contents``."""
        await self._require(str(Path(disk.path).parent))
        await self._shared.pools.open_disks((disk.path,))
        size_bytes = self._state.section("volumes").get(disk.path)
        if size_bytes is None:
            raise HostError("volume-failed", f"{disk.path}: No such file or directory")
        path = Path(self._state.path).with_name(f"{Path(disk.path).name}.filling")
        lun, worker = self._shared.pools.lun, f"worker {disk.path}"
        try:
            lun.open_disks(worker, (disk.path,), is_guest=False)
            with path.open("w+b") as file:
                file.truncate(size_bytes)
                yield DiskSpec(str(path), "raw", disk.target)
                text = _read_text(file.fileno())
        finally:
            path.unlink(missing_ok=True)
            lun.close_disks(worker)
        await self._state.apply_faults("volumes.fill")
        await self._require(str(Path(disk.path).parent))
        self._shared.pools.write_as_program(disk.path, text)

    async def remove(self, path: str) -> None:
        await self._state.apply_faults("volumes.remove")
        if is_on_lun(path):
            await self._on_luns.remove(path)
            return
        await self._require(str(Path(path).parent))
        if is_hidden(self._state, path):
            return
        if shared_pool_of(path):
            self._shared.move_to(path)
        if shared_pool_of(path) and path in self._state.section("volumes"):
            await self._shared.begin_removal(path)
        if lvm_names(path)[0] and path in BackupJobs(self._state).served_paths():
            raise HostError("program-failed", f"Logical volume {path} in use")
        with self._state.edit("volumes") as volumes:
            volumes.pop(path, None)
        if path in (holder := self._shared.holder_of(path)).section("saved_memory"):
            with holder.edit("saved_memory") as saved:
                del saved[path]
        for section in ("replica_data", "thin_volumes", "allocated", "bases", "overlays", "backup_snapshots"):
            if path in self._state.section(section):
                with self._state.edit(section) as data:
                    data.pop(path, None)

    async def copy(self, source: DiskSpec, target: DiskSpec, size_bytes: int) -> None:
        await self._state.apply_faults("volumes.copy")
        await self._shared.pools.open_disks((source.path, target.path))
        require_visible(self._state, source.path, target.path)
        self._shared.pools.require_unlocked(source.path, target.path)
        guests = filter(None, (record.get("live") for record in self._state.section("domains").values()))
        if any(disk["path"] in (source.path, target.path) for guest in guests for disk in guest["disks"]):
            raise HostError("program-failed", 'qemu-img failed: Failed to get shared "write" lock')
        if not target.path.startswith("/dev/drbd") and self._state.section("volumes").get(target.path, 0) < size_bytes:
            raise HostError("program-failed", f"qemu-img failed: {target.path} is missing or too small")
        if self._state.section("volumes").get(source.path, size_bytes) < size_bytes:
            raise HostError("program-failed", f"qemu-img failed: {source.path} is smaller than the part to copy")
        self._copy_content(source.path, target.path)

    def _copy_content(self, source: str, target: str) -> None:
        self._shared.pools.write_as_program(target, self._state.section("contents").get(source, ""))

    async def remove_snapshots(self, path: str) -> None:
        await self._state.apply_faults("volumes.remove_snapshots")
        require_visible(self._state, path)
        self._shared.pools.require_unlocked(path)
        await self._shared.begin_change((path,), needs_space=False)
        with self._state.edit("snapshots") as snapshots:
            for snapshot, contents in list(snapshots.items()):
                if contents.pop(path, None) is not None and not contents:
                    del snapshots[snapshot]
        if path in self._state.section("backup_snapshots"):
            with self._state.edit("backup_snapshots") as disks:
                disks[path]["snapshots"] = {}

    async def backing_chain(self, path: str, disk_format: str = "qcow2") -> tuple[str, ...]:
        if disk_format != "qcow2":
            return ()
        await self._state.apply_faults("volumes.backing_chain")
        chain, bases = [path], self._state.section("bases")
        while chain[-1] in bases:
            chain.append(bases[chain[-1]])
        for file in chain:
            if not lvm_names(file)[0]:
                await self._require(str(Path(file).parent))
        return tuple(chain[1:])

    async def remove_leftovers(self, path: str, vms: Collection[str] | None = None) -> tuple[str, ...]:
        await self._state.apply_faults("volumes.remove_leftovers")
        if is_on_lun(path):
            return await self._on_luns.remove_leftovers(path, vms)
        await self._require(path)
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

    async def up_names(self) -> frozenset[str]:
        await self._state.apply_faults("bridges.up_names")
        bridges = msgspec.convert(list(self._state.section("bridges").values()), list[ObservedBridge])
        return frozenset(bridge.name for bridge in bridges if bridge.up)

    async def uses(self) -> HostNetworkUsage:
        await self._state.apply_faults("bridges.uses")
        return self._uses()

    async def lost_uplinks(self, kinds: Mapping[str, str], routing: RoutingSpec) -> tuple[str, ...]:
        """The keys of the section ``lost_uplinks``, which tests can write, are bridges, or eth0 for the host's card."""
        await self._state.apply_faults("bridges.lost_uplinks")
        lost = self._state.section("lost_uplinks").keys() & {"eth0", *self._state.section("bridges")}
        return tuple(name for name, kind in sorted(kinds.items()) if (name if kind == "bridge" else "eth0") in lost)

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

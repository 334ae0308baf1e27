"""The real drivers of lab hosts on real Ceph, in the process of a test, with a guest that counts on its disk."""

from __future__ import annotations

import asyncio
import contextlib
import uuid
from collections.abc import AsyncIterator, Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Acceleration, DiskSpec, DomainSpec, Firmware, VolumeSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.sources import Rbd
from girginosvm.hypervisor.libvirt.host import LibvirtHost
from girginosvm.hypervisor.shared_storage.ceph import librbd
from tests.drivers.domain_drivers import wait_until
from tests.support.lab.ceph import Ceph, in_network_of
from tests.support.lab.cluster import LabCluster
from tests.support.lab.counting_vm import shown_counts
from tests.support.lab.guest_image import build_cached
from tests.support.lab.kernel_cluster import GUEST, build_guest
from tests.support.lab.lab_host import LabHost

POOL = "rbd:ceph"
DISK_BYTES = 16 * MIB


def counting_image() -> Path:
    """The guest writes a number to its second sector, and shows it on its serial port when that is acknowledged."""
    return build_cached("quick-counter.qcow2", (GUEST,), partial(build_guest, fills_memory=False))


def stored_count(ceph: Ceph, path: str) -> int:
    """The number on a disk, as Ceph has it."""
    with librbd.opened(ceph.admin, Rbd(path).image) as image:
        return int.from_bytes(image.read(512, 4), "little")


class CephLab(NamedTuple):
    ceph: Ceph
    hosts: list[LabHost]


@contextlib.contextmanager
def ceph_lab(count: int) -> Iterator[CephLab]:
    """Hosts without girginosvm, and Ceph on their switch."""
    with LabCluster(count) as cluster, Ceph(cluster.switch, manager=False) as ceph:
        yield CephLab(ceph, list(cluster.hosts.values()))


class CephHost(LibvirtHost):
    """``recorded`` stands for the log, and has the clients of guests. ``held`` keeps a record waiting."""

    def __init__(self, lab_host: LabHost) -> None:
        super().__init__(lab_host.uri, lab_host.root / "run", root=str(lab_host.root))
        self.lab_host = lab_host
        self.recorded: set[str] = set()
        self.refuses = False
        self.asked, self._answers = asyncio.Event(), asyncio.Event()
        self._answers.set()
        self.shared_pools.set_recorder(self._record)

    async def _record(self, vm: str, addresses: dict[str, tuple[str, ...]]) -> None:
        if vm:
            self.asked.set()
            await self._answers.wait()
            if self.refuses:
                raise HostError("pool-unavailable", "the log has refused")
            self.recorded.update(addresses[POOL])

    @contextlib.contextmanager
    def held(self) -> Iterator[None]:
        self.asked.clear()
        self._answers.clear()
        try:
            yield
        finally:
            self._answers.set()

    async def new_disk(self, target: str = "vda", *, counts: bool = False, pool: str = POOL) -> DiskSpec:
        disk_format, suffix = ("raw", "") if pool == POOL else ("qcow2", ".qcow2")
        path = f"{pool}/{uuid.uuid4()}-disk0{suffix}"
        base = {"base": str(counting_image()), "base_format": "qcow2"} if counts else {}
        with in_network_of(self.lab_host.pid):
            await self.volumes.ensure_pool(pool)
            await self.volumes.ensure(
                VolumeSpec(path=path, format=disk_format, size_bytes=DISK_BYTES, pool=pool, **base)
            )
        return DiskSpec(path, disk_format, target, serial=target)

    def spec(self, *disks: DiskSpec, vm: str = "") -> DomainSpec:
        vm, root = vm or str(uuid.uuid4()), self.lab_host.root
        (seed := root / f"{vm}.iso").write_bytes(bytes(2048))
        return DomainSpec(
            id=vm,
            name=vm[:8],
            generation=1,
            vcpu=1,
            memory_bytes=128 * MIB,
            firmware=Firmware.BIOS,
            acceleration=Acceleration.TCG,
            disks=(*disks, DiskSpec(str(seed), "raw", "vdb", serial="cidata", read_only=True)),
            nics=(),
            serial_log=str(root / "log" / f"{vm}.log"),
            serial_socket=str(root / "vm" / f"{vm}.serial"),
            vnc_socket=str(root / "vm" / f"{vm}.vnc"),
        )

    async def run_guest(self, spec: DomainSpec) -> DomainSpec:
        """Start or resume a guest, and wait until it writes."""
        await self.domains.define(spec)
        await self.domains.start(spec.id, generation=spec.generation)
        await wait_for_writes(spec)
        return spec

    async def state(self, spec: DomainSpec) -> tuple[str, str]:
        (domain,) = await self.domains.observe([spec.id])
        return domain.power.value, domain.reason

    async def wait_for_state(self, spec: DomainSpec, *state: str) -> None:
        async def has_state() -> bool:
            return await self.state(spec) == state

        await wait_until(has_state, f"the state {state}", seconds=60)

    async def addresses(self, disk: DiskSpec) -> set[str]:
        return {client.address for client in await self.shared_pools.clients(disk.path)}


def counts(spec: DomainSpec) -> list[int]:
    """The numbers whose writes were acknowledged to a guest."""
    return shown_counts(Path(spec.serial_log).read_text(errors="replace"))


async def wait_for_writes(spec: DomainSpec) -> None:
    before = len(counts(spec))

    async def has_written() -> bool:
        return len(counts(spec)) >= before + 3

    await wait_until(has_written, "writes of the guest", seconds=60)


@contextlib.asynccontextmanager
async def connected(ceph: Ceph, lab_host: LabHost, *, is_on_switch: bool = True) -> AsyncIterator[CephHost]:
    """The drivers of a host. Its guests are ended afterwards."""
    host = CephHost(lab_host)
    try:
        with in_network_of(lab_host.pid) if is_on_switch else contextlib.nullcontext():
            await host.shared_pools.connect(ceph.spec(node=lab_host.name))
        yield host
    finally:
        for domain in await host.domains.observe():
            await host.domains.power_off(domain.id, generation=domain.generation)
        await host.close()

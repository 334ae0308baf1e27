"""Two nodes with the drivers for one pool on Ceph, real or fake. The real ones share a libvirtd, and use loopback."""

from __future__ import annotations

import contextlib
import subprocess
import uuid
from pathlib import Path

import pytest

from girginosvm.core.errors import HostError, NoQuorum
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.host.vm_types import SnapshotSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.shared import CephSettings, SharedPoolSpec
from girginosvm.core.storage.sources import Rbd
from girginosvm.hypervisor.fake.host import FakeHost
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.host import LibvirtHost
from girginosvm.hypervisor.shared_storage.ceph import librbd
from girginosvm.hypervisor.shared_storage.driver import HostSharedPools
from girginosvm.hypervisor.storage.volumes import HostVolumes
from tests.support.backed_up_disk import BackedUpDisk
from tests.support.lab.ceph import Ceph

POOL, SIZE = "rbd:ceph", 16 * MIB


class Node:
    """The drivers of one node, and what they have recorded."""

    def __init__(self, pools, volumes, spec: SharedPoolSpec) -> None:
        self.pools, self.volumes, self.spec = pools, volumes, spec
        self.recorded: list[tuple[str, str]] = []
        self.has_quorum = True
        pools.set_recorder(self._record)

    async def _record(self, vm, addresses) -> None:
        if not self.has_quorum:
            raise NoQuorum("no-quorum", "there is no quorum")
        self.recorded += [(vm, address) for address in addresses[POOL]]

    async def new_disk(self, prefix: str = "", **options) -> str:
        path = f"{POOL}/{prefix}{uuid.uuid4()}-0"
        await self.volumes.ensure(VolumeSpec(path=path, format="raw", size_bytes=SIZE, pool=POOL, **options))
        return path

    async def has(self, disk: str) -> bool:
        return bool(await self.volumes.observe(POOL, [disk]))


def fake_node(root: Path) -> Node:
    host = FakeHost(root / "var/lib/girginosvm/fake-host.json")
    settings = CephSettings(monitors=("monitor",), pool="vms", user="gvm")
    return Node(host.shared_pools, host.volumes, SharedPoolSpec(path=POOL, settings=settings, node=root.name, key="k"))


def real_node(stack: contextlib.AsyncExitStack, root: Path, ceph: Ceph, libvirt_uri: str) -> Node:
    connection = LibvirtConnection(libvirt_uri)
    pools = HostSharedPools(root, root / "run", connection)
    stack.push_async_callback(connection.close)
    stack.push_async_callback(pools.close)
    return Node(pools, HostVolumes(root, pools), ceph.spec(node=str(root)))


async def refusal(call) -> HostError:
    with pytest.raises(HostError) as raised:
        await call
    return raised.value


def read(ceph: Ceph, disk: str, offset: int = 0) -> bytes:
    with librbd.opened(ceph.admin, Rbd(disk).image) as image:
        return image.read(offset, 32).rstrip(b"\0")


def write(ceph: Ceph, disk: str, data: bytes, offset: int = 0) -> None:
    with librbd.opened(ceph.admin, Rbd(disk).image, is_writable=True) as image:
        image.write(offset, data.ljust(32, b"\0"))


def image_file(directory: Path, data: bytes) -> dict[str, str]:
    """The fields of a ``VolumeSpec`` for a new image."""
    raw, image = directory / "image.raw", directory / f"{uuid.uuid4()}.qcow2"
    raw.write_bytes(data.ljust(MIB, b"\0"))
    subprocess.run(["qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, image], check=True)
    return {"base": str(image), "base_format": "qcow2"}


class CephDisk(BackedUpDisk):
    def __init__(self, drivers: LibvirtHost, ceph: Ceph, folder: Path) -> None:
        super().__init__(drivers, POOL, folder)
        self._ceph = ceph

    def opened(self, *, is_writable: bool = False):
        return librbd.opened(self._ceph.admin, Rbd(self.path).image, is_writable=is_writable)

    async def snapshots(self) -> list[str]:
        with contextlib.suppress(FileNotFoundError), self.opened() as image:
            return [name for name in image.snapshots() if "backup" in name]
        return []

    async def delete_by_hand(self, snapshot: str) -> None:
        with self.opened(is_writable=True) as image:
            image.call("rbd_snap_remove", snapshot)

    async def save_state(self, name: str) -> None:
        await self.drivers.snapshots.create(SnapshotSpec(vm=self.vm, id=name, disks=(self.spec,)))

    async def revert(self, name: str) -> None:
        await self.drivers._shared.rbd.revert(self.path, name)

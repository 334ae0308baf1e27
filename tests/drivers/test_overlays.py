"""``Overlays`` on real QEMU, with our server: a disk ends as its source plus the writes of its guest."""

from __future__ import annotations

import asyncio
import contextlib
import random
import subprocess
import threading
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from girginosvm.core.backup.restores import TargetDisk
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DomainSpec, PowerState
from girginosvm.hypervisor.backup.nbd_server import NbdServer
from girginosvm.hypervisor.backup.writer import mark_zeros
from girginosvm.hypervisor.storage.backing_chain import read_chain
from tests.drivers.domain_drivers import MIB
from tests.drivers.export_hosts import DISK_BYTES, QemuExportHost, checksum
from tests.support.lab.lab_host import LabHost
from tests.support.lab.namespaces import wait_until

pytestmark = pytest.mark.host

ZEROS = (2 * MIB, MIB)


class Source:
    """A disk of random data, and one range of zeros that must not be read."""

    size_bytes = DISK_BYTES

    def __init__(self) -> None:
        self.content = bytearray(random.Random(1).randbytes(DISK_BYTES))
        self.content[ZEROS[0] : sum(ZEROS)] = bytes(ZEROS[1])
        self.readable_bytes = DISK_BYTES
        self.offsets: list[int] = []

    def read(self, offset: int, length: int) -> bytes:
        self.offsets.append(offset)
        if offset + length > self.readable_bytes:
            raise HostError("destination-failed", "it is away")
        return bytes(self.content[offset : offset + length])


class Restore:
    def __init__(self, node: QemuExportHost, vm: DomainSpec) -> None:
        self.node, self.vm, self.path, self.source = node, vm, vm.disks[0].path, Source()
        self.socket = node.runtime / "backup/a.nbd"
        node.written[self.path][:] = self.source.content

    async def attach(self) -> None:
        await self.node.drivers.overlays.attach(self.vm.id, self.path, f"nbd+unix:///disk?socket={self.socket}")

    async def pull(self) -> None:
        await self.node.drivers.overlays.pull(self.vm.id, self.path, lambda part: None)

    async def start(self) -> None:
        await self.node.drivers.domains.start(self.vm.id, generation=1)

    async def power_off(self) -> None:
        await self.node.drivers.domains.power_off(self.vm.id, generation=1)

    @contextlib.contextmanager
    def served(self) -> Iterator[None]:
        with NbdServer({"disk": self.source}).listen(self.socket):
            yield

    def assert_stands_alone(self, scratch: Path) -> None:
        """Read the file as it is now, as after a kill of QEMU."""
        assert read_chain(self.path) == ()
        subprocess.run(["qemu-img", "convert", "-U", "-O", "raw", self.path, scratch / "raw"], check=True)
        assert checksum((scratch / "raw").read_bytes()) == checksum(bytes(self.node.written[self.path]))
        assert not [offset for offset in self.source.offsets if ZEROS[0] <= offset < sum(ZEROS)]


@pytest.fixture
async def restore(host: LabHost) -> AsyncIterator[Restore]:
    node = QemuExportHost(host)
    disk = await node.create_disk("vda")
    mark_zeros(TargetDisk(name="disk", path=disk.path, format="qcow2", size_bytes=DISK_BYTES), [ZEROS])
    restore = Restore(node, await node.define(disk, runs=False, pauses_on_disk_errors=True))
    await restore.attach()
    yield restore
    await node.close()


async def test_guest_fills_its_disk_across_a_failure_of_source_and_agent(restore: Restore, tmp_path: Path) -> None:
    with pytest.raises(HostError):
        await restore.start()
    restore.source.readable_bytes = 4 * MIB
    with restore.served():
        await restore.start()
        for offset in (100, 3 * MIB + 512):
            await restore.node.write(restore.vm, 0, "a", offset)
        await restore.node.write(restore.vm, 0, "\0", 6 * MIB, MIB)
        with pytest.raises(HostError, match="cannot fill"):
            await restore.pull()
    await restore.node.restart_agent()
    await restore.attach()
    restore.source.readable_bytes = DISK_BYTES
    with restore.served():
        await restore.pull()
    restore.assert_stands_alone(tmp_path)
    await restore.power_off()
    await restore.start()
    assert (await restore.node.drivers.domains.observe())[0].power is PowerState.RUNNING


async def test_disk_of_a_stopped_vm_is_filled(restore: Restore, tmp_path: Path) -> None:
    with restore.served():
        await restore.start()
        await restore.node.write(restore.vm, 0, "a", 5 * MIB + 512)
        await restore.power_off()
        await restore.pull()
    restore.assert_stands_alone(tmp_path)


async def test_start_takes_the_copy_over(restore: Restore, tmp_path: Path) -> None:
    read, has_begun, may_continue = restore.source.read, threading.Event(), threading.Event()

    def read_slowly(offset: int, length: int) -> bytes:
        if offset >= 4 * MIB:
            has_begun.set()
            may_continue.wait(120)
        return read(offset, length)

    restore.source.read = read_slowly
    with restore.served():
        pull = asyncio.create_task(restore.pull())
        assert await asyncio.to_thread(has_begun.wait, 60)
        await restore.start()
        may_continue.set()
        await pull
    restore.assert_stands_alone(tmp_path)


async def test_disk_whose_copy_has_ended_unseen_gets_its_source_again(restore: Restore, tmp_path: Path) -> None:
    """QEMU may have been killed with tables that it had not written."""
    with restore.served():
        await restore.start()
        await restore.node.call(restore.vm, lambda domain: domain.blockPull(restore.path, 0, 0))
        await asyncio.to_thread(wait_until, lambda: not read_chain(restore.path), 60, "the job")
        await restore.power_off()
        await restore.start()
        assert "protocol='nbd'" in await restore.node.call(restore.vm, lambda domain: domain.XMLDesc(0))
        await restore.pull()
    restore.assert_stands_alone(tmp_path)

"""A disk on real Ceph or real thin LVM, each of whose backups is compared with it, and what both kinds have to pass."""

from __future__ import annotations

import contextlib
import random
import uuid
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from unittest import mock

import libvirt_qemu

from girginosvm.core.backup.exports import Export, ExportSpec
from girginosvm.core.host.host_types import Acceleration, DiskSpec, DomainSpec, Firmware, VolumeSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.sources import source_of
from girginosvm.hypervisor.backup.snapshots.keeper import SnapshotKeeper
from girginosvm.hypervisor.backup.snapshots.store import SNAPSHOT_IS_GONE
from girginosvm.hypervisor.libvirt.host import LibvirtHost
from girginosvm.hypervisor.process import run_checked
from girginosvm.hypervisor.storage import qemu_nbd
from tests.drivers.export_hosts import Ranges, changes_of, read_backup

DISK_BYTES = 16 * MIB


def mib(*numbers: int) -> Ranges:
    """The changes of single chunks that do not touch."""
    return [(number * MIB, MIB) for number in numbers]


class BackedUpDisk(ABC):
    """The only disk of a VM whose guest never boots. QEMU can reach ``folder``."""

    def __init__(self, drivers: LibvirtHost, pool: str, folder: Path) -> None:
        self.drivers, self.pool, self.folder, self.vm = drivers, pool, folder, str(uuid.uuid4())
        self.path = f"{pool if pool.startswith('rbd:') else Path(pool).parent}/{self.vm}-0"
        self.spec = DiskSpec(self.path, "raw", "vda", serial="root")
        self.problem, self.is_running = "", False
        self._newest: dict[str, tuple[str, bytes]] = {}

    @abstractmethod
    async def snapshots(self) -> list[str]:
        """The snapshots that backups have left, as the storage lists them."""

    @abstractmethod
    async def delete_by_hand(self, snapshot: str) -> None: ...

    @abstractmethod
    async def save_state(self, name: str) -> None:
        """Make a snapshot, as a user does."""

    @abstractmethod
    async def revert(self, name: str) -> None: ...

    async def grow(self, size_bytes: int) -> None:
        await self.drivers.devices.grow_disk(self.vm, self.spec, size_bytes)

    async def create(self, size_bytes: int = DISK_BYTES, **options: object) -> None:
        volume = VolumeSpec(path=self.path, format="raw", size_bytes=size_bytes, pool=self.pool, **options)
        await self.drivers.volumes.ensure(volume)

    async def start(self) -> None:
        domain = DomainSpec(
            id=self.vm,
            name=self.vm[:8],
            generation=1,
            vcpu=1,
            memory_bytes=64 * MIB,
            firmware=Firmware.BIOS,
            acceleration=Acceleration.TCG,
            disks=(self.spec,),
            nics=(),
            serial_log=str(self.folder / "log" / f"{self.vm}.log"),
            serial_socket=str(self.folder / "vm" / f"{self.vm}.serial"),
            vnc_socket=str(self.folder / "vm" / f"{self.vm}.vnc"),
        )
        await self.drivers.domains.define(domain)
        await self.drivers.domains.start(self.vm, generation=1)
        self.is_running = True

    async def stop(self) -> None:
        await self.drivers.domains.power_off(self.vm, generation=1)
        self.is_running = False

    async def restart(self) -> None:
        await self.stop()
        await self.start()

    async def as_guest(self, *commands: str) -> None:
        """Run commands of qemu-io on the path that the guest's requests take."""

        def run(connection) -> None:
            for command in commands:
                line = f'qemu-io -d /machine/peripheral/virtio-disk0/virtio-backend "{command}"'
                assert not libvirt_qemu.qemuMonitorCommand(connection.lookupByUUIDString(self.vm), line, 1)

        await self.drivers._connection.call_separately("testing", run)

    async def as_program(self, *commands: str) -> None:
        """Run commands of qemu-io in a program that knows nothing of girginosvm."""
        options = (word for command in commands for word in ("-c", command))
        await run_checked("qemu-io", "-f", "raw", "-d", "unmap", *options, self.address(), timeout_s=120)

    def address(self) -> str:
        """The name of the disk for such a program."""
        return qemu_nbd.qemu_address(source_of(self.path)).name

    async def content(self) -> bytes:
        if self.is_running:
            await self.as_guest("flush")
        served = qemu_nbd.ServedDisk(self.path, "raw", is_read_only=True, cache="none")
        async with qemu_nbd.connected(served) as connection:
            return bytes(connection.read(0, connection.size_bytes()))

    async def begin(self, backup: str, previous: str | None, destination: str = "near") -> Export:
        request = ExportSpec(
            vm=self.vm,
            backup=backup,
            destination=destination,
            previous_backup=previous,
            disks={"disk0": self.spec},
            scratch_directory=str(self.folder),
            keeps_changes=True,
            snapshot_disks=("disk0",),
        )
        return await self.drivers.disk_exports.begin(request)

    async def back_up(
        self, destination: str = "near", *, succeeds: bool = True, is_listed: bool = True, lacks: Sequence[int] = ()
    ) -> Ranges | None:
        """Make a backup, compare it with the disk, and return its changes. It ``lacks`` these chunks."""
        backup, (previous, before) = uuid.uuid4().hex, self._newest.get(destination, (None, None))
        (disk,) = (await self.begin(backup, previous, destination)).disks
        image, changed, self.problem = read_backup(disk, before), changes_of(disk), disk.snapshot_problem
        assert await self.drivers.disk_exports.finish(self.vm, succeeded=succeeds)
        content = await self.content()
        wrong = [at // MIB for at in range(0, len(content), MIB) if image[at : at + MIB] != content[at : at + MIB]]
        assert (len(image), wrong) == (len(content), list(lacks)), f"chunks {wrong} are wrong; changes: {changed}"
        if succeeds and is_listed:
            self._newest[destination] = backup, image
        return changed

    async def trim(self, *destinations: str) -> bool:
        return await self.drivers.disk_exports.trim_snapshots(self.pool, {self.path: frozenset(destinations)})


@contextlib.contextmanager
def after_snapshot(work: Callable[[], Awaitable[None]]) -> Iterator[None]:
    """Do something between the snapshot of a backup and its moment."""
    take = SnapshotKeeper.take

    async def take_and_work(*arguments):
        taken = await take(*arguments)
        await work()
        return taken

    with mock.patch.object(SnapshotKeeper, "take", take_and_work):
        yield


@contextlib.asynccontextmanager
async def removed_afterwards(disk: BackedUpDisk) -> AsyncIterator[None]:
    try:
        yield
    finally:
        if disk.is_running:
            await disk.stop()
        await disk.drivers.disk_exports.finish(disk.vm, succeeded=False)
        await disk.drivers.volumes.remove(disk.path)


async def writes_and_discards_of_another_program_are_listed(disk: BackedUpDisk) -> None:
    await disk.as_program("write -P 1 0 7M")
    assert await disk.back_up() is None
    await disk.as_program("write -P 2 1M 512", "discard 4M 1M", "write -z 6M 4k", "write -P 3 12M 4k")
    assert await disk.back_up() == mib(1, 4, 6, 12), disk.problem
    assert await disk.back_up() == []
    assert await disk.trim("near")
    assert len(await disk.snapshots()) == 1
    assert [volume.path for volume in await disk.drivers.volumes.observe(disk.pool) if disk.vm in volume.path] == [
        disk.path
    ]
    await disk.drivers.volumes.remove(disk.path)
    assert await disk.snapshots() == []


async def revert_to_a_state_before_the_previous_backup_is_listed(disk: BackedUpDisk) -> None:
    """Ceph's object map of the second state calls the first chunks unchanged."""
    await disk.as_program("write -P 1 0 2M")
    await disk.save_state("first")
    await disk.save_state("second")
    await disk.as_program("write -P 2 1M 4k", "write -P 2 8M 4k")
    await disk.back_up()
    await disk.revert("second")
    assert await disk.back_up() == mib(1, 8), disk.problem


async def each_destination_has_a_snapshot_that_outlasts_a_failure(disk: BackedUpDisk) -> None:
    await disk.back_up("far")
    await disk.as_program("write -P 1 0 4k")
    assert await disk.back_up("near") is None
    await disk.as_program("write -P 2 8M 4k")
    await disk.back_up("near", succeeds=False)
    assert await disk.trim("near", "far")
    assert len(await disk.snapshots()) == 2
    assert (await disk.back_up("near"), await disk.back_up("far")) == (mib(8), mib(0, 8)), disk.problem
    assert not await disk.trim()
    assert await disk.snapshots() == []


async def snapshot_counts_only_for_its_own_backup_and_size(disk: BackedUpDisk) -> None:
    await disk.back_up()
    await disk.as_program("write -P 1 0 4k")
    await disk.back_up(is_listed=False)  # as when its report is lost
    assert (await disk.back_up(), disk.problem) == (None, SNAPSHOT_IS_GONE)
    await disk.trim("near")
    await disk.delete_by_hand(*await disk.snapshots())
    assert (await disk.back_up(), disk.problem) == (None, SNAPSHOT_IS_GONE)
    await disk.grow(DISK_BYTES + 4 * MIB)
    assert (await disk.back_up(), disk.problem) == (None, "the size of the disk has changed")


async def random_changes(disk: BackedUpDisk, seed: int, backups: int) -> None:
    """Each backup has to be made from a list of changes."""
    choose, states = random.Random(seed), []

    def command() -> str:
        length = choose.choice((4096, 300 * 1024, MIB, 4 * MIB))
        offset = choose.randrange(0, DISK_BYTES - length + 1, choose.choice((4096, 4 * MIB)))
        write = f"write -P {choose.randrange(1, 256)}"
        return f"{choose.choice((write, write, 'discard', 'write -z -u'))} {offset} {length}"

    await disk.back_up()
    for _ in range(backups):
        for action in choose.choices(("write", "write", "save", "revert", "trim"), k=choose.randint(1, 4)):
            if action == "write":
                await disk.as_program(*(command() for _ in range(choose.randint(1, 3))))
            elif action == "save":
                states.append(f"state{len(states)}")
                await disk.save_state(states[-1])
            elif action == "revert" and states:
                await disk.revert(choose.choice(states))
            else:
                await disk.trim("near")
        assert await disk.back_up() is not None, disk.problem


async def changes_of_a_guest_outlast_its_qemu(disk: BackedUpDisk) -> None:
    """No write of the guest is flushed before the backup that has to list it."""
    await disk.start()
    await disk.as_guest("write -P 1 0 2M", "flush")
    assert await disk.back_up() is None
    await disk.as_guest("write -P 2 1M 4k")
    await disk.restart()
    await disk.as_guest("write -P 3 8M 4k")
    assert await disk.back_up() == mib(1, 8), disk.problem
    await disk.stop()
    await disk.as_program("write -P 4 12M 4k")
    await disk.start()
    assert await disk.back_up() == mib(12), disk.problem


async def writes_between_snapshot_and_moment_are_listed_twice(disk: BackedUpDisk) -> None:
    """After the discard, both snapshots have a hole where the second backup has data."""
    await disk.start()
    await disk.back_up()
    with after_snapshot(lambda: disk.as_guest("write -P 1 4M 4k")):
        assert await disk.back_up() == mib(4), disk.problem
    await disk.as_guest("discard 4M 4M")
    await disk.restart()
    assert await disk.back_up() == mib(4), disk.problem


async def snapshot_is_void_if_qemu_is_replaced_before_the_moment(disk: BackedUpDisk) -> None:
    async def write_and_restart() -> None:
        await disk.as_guest("write -P 1 4M 4k")
        await disk.restart()

    await disk.start()
    await disk.back_up()
    with after_snapshot(write_and_restart):
        assert await disk.back_up() is None
    await disk.stop()
    assert await disk.back_up() is None


async def write_of_another_program_beside_the_guest_is_listed(disk: BackedUpDisk) -> None:
    await disk.start()
    await disk.as_guest("write -P 1 0 4k")
    await disk.back_up()
    await disk.as_program("write -P 2 8M 4k")
    assert await disk.back_up() == mib(8), disk.problem


async def write_that_the_bitmap_has_missed_is_in_the_backup_after_a_restart(disk: BackedUpDisk) -> None:
    """Without a snapshot to compare, a backup of a running VM has only QEMU's bitmap."""
    await disk.start()
    await disk.back_up()
    await disk.trim()
    await disk.as_program("write -P 1 4M 4k")
    await disk.back_up(lacks=[4])
    await disk.restart()
    assert await disk.back_up() is None


WITHOUT_GUEST = (
    writes_and_discards_of_another_program_are_listed,
    revert_to_a_state_before_the_previous_backup_is_listed,
    each_destination_has_a_snapshot_that_outlasts_a_failure,
    snapshot_counts_only_for_its_own_backup_and_size,
)
WITH_GUEST = (
    changes_of_a_guest_outlast_its_qemu,
    writes_between_snapshot_and_moment_are_listed_twice,
    snapshot_is_void_if_qemu_is_replaced_before_the_moment,
    write_of_another_program_beside_the_guest_is_listed,
    write_that_the_bitmap_has_missed_is_in_the_backup_after_a_restart,
)

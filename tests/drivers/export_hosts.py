"""The hosts on which the tests of ``DiskExports`` run: a fake one, and QEMU with guests that never boot."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import json
import os
import subprocess
import sys
import uuid
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import libvirt_qemu
import msgspec

from girginosvm.core.backup.exports import Export, ExportedDisk, ExportSpec
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec, DomainSpec, MigrationSpec, PowerState, VolumeSpec
from girginosvm.hypervisor.backup.reader import open_disk
from girginosvm.hypervisor.drivers import Host
from girginosvm.hypervisor.fake.host import FakeHost
from girginosvm.hypervisor.libvirt.host import LibvirtHost
from tests.drivers.domain_drivers import MIB, Driver, FakeDriver, QemuDriver, wait_until
from tests.support.lab.lab_host import LabHost

REPO = Path(__file__).parents[2]
DISK_BYTES = 8 * MIB
Ranges = list[tuple[int, int]]


def checksum(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def read_backup(disk: ExportedDisk, previous: bytes | None = None) -> bytes:
    """Read a disk as a backup does: only its data, and only the changes if they are known."""
    with open_disk(disk) as source:
        changed = source.changed_ranges()
        assert (changed is not None) == disk.is_incremental
        is_full = changed is None or previous is None
        image = bytearray(source.size_bytes) if is_full else bytearray(previous or b"")
        for offset, length in source.data_ranges() if is_full else changed or ():
            image[offset : offset + length] = source.read(offset, length)
    return bytes(image)


def changes_of(disk: ExportedDisk) -> Ranges | None:
    with open_disk(disk) as source:
        changed = source.changed_ranges()
        return None if changed is None else list(changed)


class ExportHost(ABC):
    """``written`` has what each disk must contain, by its path."""

    drivers: Host

    def __init__(self, driver: Driver) -> None:
        self.driver = driver
        self.pool = driver.folder / f"pool-{uuid.uuid4().hex[:8]}"
        self.written: dict[str, bytearray] = {}
        self.keeps_changes = False
        self.backups: dict[tuple[str | None, str], bytes] = {}

    async def create_disk(self, target: str, disk_format: str = "qcow2", **options: Any) -> DiskSpec:
        path = str(self.pool / f"{uuid.uuid4()}-0.{disk_format}")
        await self.drivers.volumes.ensure_pool(str(self.pool))
        await self.drivers.volumes.ensure(VolumeSpec(path=path, format=disk_format, size_bytes=DISK_BYTES, **options))
        self.written[path] = bytearray(DISK_BYTES)
        return DiskSpec(path, disk_format, target, serial=target)

    async def create_vm(self, *formats: str, runs: bool = True) -> DomainSpec:
        disks = [await self.create_disk(f"vd{'abcd'[n]}", each) for n, each in enumerate(formats or ("qcow2",))]
        return await self.define(*disks, runs=runs)

    async def define(self, *disks: DiskSpec, runs: bool = True, **options: Any) -> DomainSpec:
        vm = self.driver.spec(disks=disks, nics=(), **options)
        await self.drivers.domains.define(vm)
        if runs:
            await self.drivers.domains.start(vm.id, generation=1)
        return vm

    def request(self, vm: DomainSpec, backup: str, previous: str | None = None, **changes: Any) -> ExportSpec:
        spec = ExportSpec(
            vm=vm.id,
            backup=backup,
            destination="near",
            previous_backup=previous,
            disks={f"disk{number}": disk for number, disk in enumerate(vm.disks)},
            scratch_directory=str(self.pool),
            keeps_changes=self.keeps_changes,
        )
        return msgspec.structs.replace(spec, **changes)

    async def begin(self, vm: DomainSpec, backup: str, previous: str | None = None, **changes: Any) -> Export:
        return await self.drivers.disk_exports.begin(self.request(vm, backup, previous, **changes))

    async def back_up(
        self, vm: DomainSpec, backup: str, previous: str | None = None, **changes: Any
    ) -> list[Ranges | None]:
        """Make a backup of all disks, compare it with what was written, and return the changes of each."""
        export = await self.begin(vm, backup, previous, **changes)
        for disk, spec in zip(export.disks, vm.disks, strict=True):
            image = read_backup(disk, self.backups.get((previous, disk.name)))
            assert checksum(image) == checksum(bytes(self.written[spec.path]))
            self.backups[backup, disk.name] = image
        changed = [changes_of(disk) for disk in export.disks]
        assert await self.drivers.disk_exports.finish(vm.id, succeeded=True)
        return changed

    async def write(self, vm: DomainSpec, number: int, letter: str, offset: int = 0, length: int = 4096) -> None:
        """Fill a range with a letter, as the guest of a running VM does."""
        self.written[vm.disks[number].path][offset : offset + length] = letter.encode() * length
        await self._write(vm, number, f"write -P {ord(letter)} {offset} {length}")

    @abstractmethod
    async def _write(self, vm: DomainSpec, number: int, command: str) -> None: ...

    @abstractmethod
    async def pause(self, vm: DomainSpec) -> None: ...

    @abstractmethod
    async def shut_down(self, vm: DomainSpec) -> None:
        """Let the guest turn its machine off, and wait for that."""

    @abstractmethod
    async def write_while_off(self, vm: DomainSpec, letter: str, offset: int) -> None:
        """Fill 4 KiB of the first disk, as another program does."""

    async def crash(self, vm: DomainSpec) -> None:
        await self.driver.kill(vm)
        await wait_until(lambda: self.is_off(vm), "the end of QEMU")

    async def is_off(self, vm: DomainSpec) -> bool:
        return (await self.drivers.domains.observe((vm.id,)))[0].power in (PowerState.STOPPED, PowerState.CRASHED)

    @abstractmethod
    async def restart_agent(self) -> None:
        """Replace the drivers by those of a new process."""

    async def close(self) -> None:
        await self.drivers.close()
        await self.driver.close()


class FakeExportHost(ExportHost):
    def __init__(self, folder: Path) -> None:
        self._fake = FakeDriver(folder)
        super().__init__(self._fake)
        self.drivers = FakeHost(self._fake.state.path)

    async def _write(self, vm: DomainSpec, number: int, command: str) -> None:
        with self._fake.state.edit("contents") as contents:
            contents[vm.disks[number].path] = self.written[vm.disks[number].path].rstrip(b"\0").decode()

    async def pause(self, vm: DomainSpec) -> None:
        self._fake.fake.pause(vm.id)

    async def shut_down(self, vm: DomainSpec) -> None:
        self._fake.fake.kill(vm.id, reason="shutdown")

    async def write_while_off(self, vm: DomainSpec, letter: str, offset: int) -> None:
        await self.write(vm, 0, letter, offset)

    async def restart_agent(self) -> None:
        self.drivers = FakeHost(self._fake.state.path)


class QemuExportHost(ExportHost):
    def __init__(self, host: LabHost) -> None:
        self._qemu = QemuDriver(host)
        super().__init__(self._qemu)
        self.lab_host, self.runtime = host, host.root / "run" / self.pool.name
        self.drivers = self._new_drivers()

    def _new_drivers(self) -> LibvirtHost:
        host = self.lab_host
        return LibvirtHost(host.uri, self.runtime, root=str(host.root), qemu_logs=host.state / "log/qemu")

    async def call(self, vm: DomainSpec, work: Any) -> Any:
        """Call a function with the libvirt domain, as another program does."""
        return await self._qemu.connection.call_separately("testing", lambda c: work(c.lookupByUUIDString(vm.id)))

    async def qemu_io(self, vm: DomainSpec, number: int, command: str) -> None:
        """Run a command of qemu-io on the path that the guest's requests take."""
        line = f'qemu-io -d /machine/peripheral/virtio-disk{number}/virtio-backend "{command}"'
        assert not await self.call(vm, lambda domain: libvirt_qemu.qemuMonitorCommand(domain, line, 1))

    async def bitmaps(self, vm: DomainSpec) -> list[str]:
        query = '{"execute": "query-named-block-nodes"}'
        nodes = json.loads(await self.call(vm, lambda domain: libvirt_qemu.qemuMonitorCommand(domain, query, 0)))
        return [bitmap.get("name", "") for node in nodes["return"] for bitmap in node.get("dirty-bitmaps", ())]

    def leftovers(self) -> list[Path]:
        return [*(self.runtime / "backup").glob("*"), *self.pool.glob(".*.part")]

    async def _write(self, vm: DomainSpec, number: int, command: str) -> None:
        await self.qemu_io(vm, number, command)

    async def pause(self, vm: DomainSpec) -> None:
        await self.call(vm, lambda domain: domain.suspend())

    async def shut_down(self, vm: DomainSpec) -> None:
        """This writes to the register of ACPI that a guest uses. It exists once the firmware has run for a moment."""

        async def turn_off() -> bool:
            with contextlib.suppress(HostError):
                await self.call(vm, lambda domain: libvirt_qemu.qemuMonitorCommand(domain, "o /h 0x604 0x2000", 1))
            return await self.is_off(vm)

        await wait_until(turn_off, "the shutdown", seconds=60)

    async def write_while_off(self, vm: DomainSpec, letter: str, offset: int) -> None:
        disk = vm.disks[0]
        self.written[disk.path][offset : offset + 4096] = letter.encode() * 4096
        self.lab_host.run("qemu-io", "-f", disk.format, "-c", f"write -P {ord(letter)} {offset} 4096", disk.path)

    async def migrate(self, vm: DomainSpec, target: QemuExportHost, *new: DiskSpec) -> DomainSpec:
        """Move a running VM to these disks of another host, where it stays paused. Links replace the channel."""
        here, there = self.lab_host, target.lab_host
        for host in (here, there):
            directories = ("/run/girginosvm/vm", "/run/girginosvm/migration", f"{host.root}/vm", f"{host.root}/log")
            host.run("install", "-d", "-o", host.qemu_account, *directories)
        for name in (f"girginosvm/vm/{vm.id}.memory", f"girginosvm/vm/{vm.id}.disks"):
            there.run("rm", "-f", f"/run/{name}")
            here.run("ln", "-sf", f"{there.state}/run/{name}", f"/run/{name}")
        here.run("ln", "-sf", str(there.socket), f"/run/girginosvm/migration/{vm.id}.libvirt")
        paths = {old.path: disk.path for old, disk in zip(vm.disks, new, strict=True)}
        spec = MigrationSpec(vm=vm.id, generation=1, disks=paths, root=str(here.root), target_root=str(there.root))
        await self.drivers.migrations.send(spec)
        await self.drivers.migrations.discard(vm.id, generation=1)
        target.written |= {path: self.written[old] for old, path in paths.items() if old in self.written}
        target.backups = self.backups
        return msgspec.structs.replace(vm, disks=new)

    async def restart_agent(self) -> None:
        await self.drivers.close()
        self.drivers = self._new_drivers()


@contextlib.asynccontextmanager
async def other_agent(node: QemuExportHost, request: ExportSpec, **environment: str) -> AsyncIterator[Any]:
    """Begin an export in a process that is killed at the end of the block."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "tests.drivers.export_process", node.lab_host.uri, node.runtime),
        msgspec.json.encode(request),
        stdout=subprocess.PIPE,
        cwd=REPO,
        env=os.environ | environment,
    )
    try:
        yield process
    finally:
        if process.returncode is None:
            process.kill()
        await process.wait()

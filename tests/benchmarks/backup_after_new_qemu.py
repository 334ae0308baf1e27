"""Backups of a real guest whose QEMU was replaced since the last one: by a restart, and by a live migration."""

from __future__ import annotations

import asyncio
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec

from girginosvm.core.host.host_types import DiskSpec, DomainSpec
from tests.drivers.export_hosts import QemuExportHost
from tests.support.lab.lab_host import LabHost

Change = Callable[[], list[tuple[int, int]]]  # changes the raw disk, and returns the ranges
BackUp = Callable[[str, str], str]  # gets the parent and the export in JSON, and returns the snapshot


class _Guest:
    """A VM whose qcow2 disk has the content of ``raw``."""

    def __init__(self, raw: Path, change: Change, back_up: BackUp) -> None:
        self._raw, self._change, self._back_up = raw, change, back_up
        self.snapshot, self._count = "", 0
        self._hosts: list[QemuExportHost] = []
        self._vm: DomainSpec

    async def create(self, *hosts: LabHost) -> None:
        self._hosts = [QemuExportHost(host) for host in hosts]
        self._vm = await self._hosts[0].define(await self._new_disk(self._hosts[0], is_filled=True))
        await self.back_up()

    async def restart(self) -> None:
        await self._hosts[0].shut_down(self._vm)
        await self._hosts[0].drivers.domains.start(self._vm.id, generation=1)

    async def migrate(self) -> None:
        source, target = self._hosts
        self._vm = await source.migrate(self._vm, target, await self._new_disk(target, is_filled=False))
        await target.drivers.domains.start(self._vm.id, generation=1)
        self._hosts.reverse()

    async def write(self) -> None:
        host, data = self._hosts[0], self._hosts[0].pool / "data"
        for offset, length in self._change():
            data.write_bytes(_read(self._raw, offset, length))
            await host.qemu_io(self._vm, 0, f"write -s {data} {offset} {length}")

    async def back_up(self) -> float:
        """Return the seconds that it took."""
        host, self._count = self._hosts[0], self._count + 1
        os.sync()
        began = time.perf_counter()
        export = await host.begin(self._vm, f"b{self._count}", f"b{self._count - 1}", keeps_changes=True)
        self.snapshot = self._back_up(self.snapshot, msgspec.json.encode(export.disks[0]).decode())
        assert await host.drivers.disk_exports.finish(self._vm.id, succeeded=True)
        return time.perf_counter() - began

    async def close(self) -> None:
        for host in self._hosts:
            await host.close()

    async def _new_disk(self, host: QemuExportHost, *, is_filled: bool) -> DiskSpec:
        disk = await host.create_disk("vda")
        filled = ("convert", "-f", "raw", "-O", "qcow2", str(self._raw), disk.path)
        empty = ("resize", "-q", disk.path, str(self._raw.stat().st_size))
        await asyncio.to_thread(subprocess.run, ["qemu-img", *(filled if is_filled else empty)], check=True)
        return disk


def _read(path: Path, offset: int, length: int) -> bytes:
    with path.open("rb") as file:
        return os.pread(file.fileno(), length, offset)


def back_up_guest(raw: Path, change: Change, back_up: BackUp) -> Iterator[tuple[str, float, str]]:
    """Yield what has happened between the changes and the backup, the seconds of that backup, and its snapshot."""
    with LabHost(name="first") as first, LabHost(name="second") as second, asyncio.Runner() as runner:
        for host in (first, second):
            host.root.chmod(0o711)
        guest = _Guest(raw, change, back_up)
        try:
            runner.run(guest.create(first, second))
            for event, replace_qemu in (("a restart", guest.restart), ("a live migration", guest.migrate)):
                runner.run(guest.write())
                runner.run(replace_qemu())
                yield event, runner.run(guest.back_up()), guest.snapshot
        finally:
            runner.run(guest.close())

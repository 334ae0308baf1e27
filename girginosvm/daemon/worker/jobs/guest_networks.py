"""Reads the network settings of a copied guest, and writes the files that keep the names of its interfaces.

The appliance starts while a pass still writes the disks. It sees blank disks until the order comes, so it has nothing
stale in its caches. It writes to overlays, which reach the disks only when they are complete (ADR 0144).
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.converter import guest_jobs
from girginosvm.core.converter.guest_jobs import FinishGuest, GuestNetwork, GuestOrder, OpenGuest
from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.parsing.units import GIB
from girginosvm.core.system import path_checks
from girginosvm.core.system.disk_space import require_space
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.converter import guest_appliance
from girginosvm.hypervisor.backup.nbd import NbdConnection
from girginosvm.hypervisor.backup.nbd_server import NbdServer, UnreadableRange
from girginosvm.hypervisor.converter.disk_server import cache_mode, share, shared_directory
from girginosvm.hypervisor.converter.guest_drivers import commit
from girginosvm.hypervisor.storage import qemu_img, qemu_nbd

_FREE_BYTES: Final = GIB  # the database may be on the same file system


class _LateDisk:
    """A disk that has only zeros until it gets a ``connection``. It notes a read that has failed."""

    def __init__(self, size_bytes: int, overlay: Path) -> None:
        self.size_bytes, self.overlay = size_bytes, overlay
        self.connection: NbdConnection | None = None
        self.failure: OSError | None = None
        self.unchanged_bytes = 0  # the size of the new overlay

    def read(self, offset: int, length: int) -> bytes:
        try:
            return bytes(self.connection.read(offset, length) if self.connection else length)
        except OSError as error:
            self.failure = error
            raise UnreadableRange from error


def open_guest(job: OpenGuest, progress: ReportProgress) -> Iterator[None]:
    """See ``OpenGuest``."""
    scratch = Path(job.scratch)
    shutil.rmtree(scratch, ignore_errors=True)
    scratch.mkdir(mode=0o700, parents=True)
    os.mkfifo(scratch / guest_jobs.ORDER_PIPE, 0o600)
    with shared_directory() as directory, contextlib.ExitStack() as opened:
        require_space(directory, _FREE_BYTES)
        disks = [_LateDisk(size, directory / f"{number}.qcow2") for number, size in enumerate(job.sizes)]
        socket, home = directory / "nbd" / "disks", directory / "home"
        opened.enter_context(NbdServer({disk.overlay.stem: disk for disk in disks}).listen(socket))
        share(socket, 0o660)
        home.mkdir()
        share(home, 0o770)
        asyncio.run(_create_overlays(disks, socket))
        orders = opened.enter_context(open(os.open(scratch / guest_jobs.ORDER_PIPE, os.O_RDWR), "rb"))
        with guest_appliance.start([disk.overlay for disk in disks], home, uses_kvm=job.uses_kvm) as appliance:
            yield
            order = msgspec.json.decode(orders.readline(), type=GuestOrder)
            network = asyncio.run(_carry_out(appliance, order, disks, job.timeout_s))
        if has_changes := network.state == "written" and bool(network.files):
            asyncio.run(_keep_changes(disks, network, scratch))
    if has_changes:
        finish_guest(FinishGuest(order.targets, job.scratch), progress)
    (scratch / guest_jobs.RESULT_FILE).write_bytes(msgspec.json.encode(network))


async def _create_overlays(disks: Sequence[_LateDisk], socket: Path) -> None:
    for disk in disks:
        options = ("-f", "qcow2", "-u", "-F", "raw", "-b", qemu_nbd.uri(socket, disk.overlay.stem))
        await qemu_img.change_disk("create", *options, str(disk.overlay), str(disk.size_bytes))
        share(disk.overlay, 0o660)
        disk.unchanged_bytes = disk.overlay.stat().st_size


async def _carry_out(
    appliance: guest_appliance.Appliance, order: GuestOrder, disks: Sequence[_LateDisk], timeout_s: float
) -> GuestNetwork:
    deadline = time.monotonic() + timeout_s

    def check() -> None:
        require_space(disks[0].overlay.parent, _FREE_BYTES)
        if time.monotonic() > deadline:
            detail = phrase("libguestfs has not answered within {seconds} s", seconds=f"{timeout_s:g}")
            raise HostError("program-timeout", detail)

    await appliance.wait_until_ready(check)
    async with contextlib.AsyncExitStack() as opened:
        for disk, target in zip(disks, order.targets, strict=True):
            served = qemu_nbd.ServedDisk(target.path, target.format, is_read_only=True, cache=cache_mode(target))
            disk.connection = await opened.enter_async_context(qemu_nbd.connected(served))
        network = await appliance.carry_out(order, check)
        for disk, target in zip(disks, order.targets, strict=True):
            if disk.failure:  # libguestfs may have taken it for a missing file
                raise disk_error("volume-failed", target.path, disk.failure)
        return network


def _kept_overlay(scratch: Path, number: int) -> Path:
    return scratch / f"overlay{number}.qcow2"


async def _keep_changes(disks: Sequence[_LateDisk], network: GuestNetwork, scratch: Path) -> None:
    """Store the overlays where they outlast a crash. From the record on, the changes count as made."""
    for number, disk in enumerate(disks):
        if (size_bytes := disk.overlay.stat().st_size) != disk.unchanged_bytes:
            require_space(scratch, size_bytes)
            kept = shutil.copyfile(disk.overlay, _kept_overlay(scratch, number))
            await qemu_img.check(kept)
            fsync_path(kept)
    write_file(record := scratch / "record.new", msgspec.json.encode(network))
    fsync_path(scratch)
    record.rename(scratch / guest_jobs.UNFINISHED_FILE)
    fsync_path(scratch)
    fsync_path(scratch.parent)


def finish_guest(job: FinishGuest, progress: ReportProgress) -> GuestNetwork:
    """See ``FinishGuest``."""
    record = Path(job.scratch, guest_jobs.UNFINISHED_FILE)
    network = msgspec.json.decode(record.read_bytes(), type=GuestNetwork)
    asyncio.run(_commit_all(record.parent, job.targets))
    record.unlink()
    fsync_path(record.parent)
    return network


async def _commit_all(scratch: Path, targets: Sequence[TargetDisk]) -> None:
    for number, target in enumerate(targets):
        if path_checks.exists(overlay := _kept_overlay(scratch, number)):
            await commit(overlay, target)

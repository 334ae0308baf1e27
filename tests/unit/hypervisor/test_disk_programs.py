"""Each way to copy a disk starts qemu-img or qemu-nbd with its own options, sandbox and limits."""

import asyncio
import contextlib
import re
from pathlib import Path

import pytest

from girginosvm.core.backup import restores
from girginosvm.core.backup.exports import ExportedDisk, NbdExport
from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec, VolumeSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.core.system import path_checks
from girginosvm.daemon.converter.local_copy import LocalCopy
from girginosvm.hypervisor.backup import file_copy, writer
from girginosvm.hypervisor.backup.disk_server import DiskServer
from girginosvm.hypervisor.backup.nbd import NbdConnection
from girginosvm.hypervisor.converter import disk_server, file_disk
from girginosvm.hypervisor.converter.source_file import SourceFile
from girginosvm.hypervisor.firmware import state_files
from girginosvm.hypervisor.migration.conversion import receive_from_volume
from girginosvm.hypervisor.storage import directory_pool, disk_reuse, lvm_pool, qemu_img, qemu_nbd, snapshot_volumes
from girginosvm.hypervisor.storage.differing_blocks import write_differences

# The files `old` and `new` are in the working directory.
OLD, NEW, DEVICE = DiskSpec("old", "qcow2", ""), DiskSpec("new", "qcow2", ""), DiskSpec("/dev/vg/a", "raw", "")
TARGET = TargetDisk("new", "qcow2")


def volume(path, disk_format, **fields):
    return VolumeSpec(path=path, format=disk_format, size_bytes=MIB, **fields)


async def import_file(disk_format):
    await file_disk.copy(file_disk.FileDisk(SourceFile("a", "old", 0, 512), disk_format, 512), TARGET, print)


async def import_from_host():
    with LocalCopy(TARGET, MIB) as copy:
        copy.open(MIB)


async def offer_to_virt_v2v():
    async with disk_server.serve(TARGET, is_writable=False):
        pass


async def back_up():
    server = DiskServer("disk0", OLD, Path("socket"))
    try:
        await server.wait_until_ready()
    finally:
        await server.stop()


async def restore():
    writer.mark_zeros(restores.TargetDisk(name="disk0", path="new", format="qcow2", size_bytes=MIB), [])


async def export():
    disk = ExportedDisk(name="disk0", size_bytes=MIB, source=NbdExport(socket="/run/a b", name="disk0"))
    await file_copy.write_file(disk, Path("new"), "qcow2", print)


def limited(timeout_s, writes_bytes):
    limits = f"--as=2147483648 --cpu={int(timeout_s)} --fsize={writes_bytes} --core=0"
    return f"[timeout_s={timeout_s} stall_s=1800] prlimit {limits} -- NO-NETWORK qemu-img"


COPY = limited(2592000, 2**63 - 1)
IMPORT = (
    "[timeout_s=2592000 stall_s=1800 {}MALLOC_ARENA_MAX=2] prlimit --as=2147483648 --core=0 -- qemu-img convert -p -n "
    "--target-is-zero -W -m16 -t none -O {} --image-opts driver={},file.driver=raw,file.offset=0,file.size=512,"
    "file.file.driver=file,file.file.filename=FD {}"
)
IMPORT_SOCKET = "--socket=SHARED/disk --pid-file=SHARED/disk.pid -- new"
WRITER = (
    "/usr/bin/env MALLOC_MMAP_THRESHOLD_=16777216 MALLOC_TRIM_THRESHOLD_=67108864 "
    "qemu-nbd --format=qcow2 --cache=writeback -- new"
)
CALLERS = {
    "move of a disk": (
        lambda: qemu_img.convert(OLD, DEVICE, bandwidth_mib_s=7),
        f"{COPY} convert -p -n -t writeback -r 7M -f qcow2 -O raw old /dev/vg/a",
    ),
    "clone of a snapshot": (
        lambda: snapshot_volumes.write_snapshot(volume("old", "qcow2"), "s", NEW),
        f"{COPY} convert -p -n -t writeback -U -l snapshot.name=s -f qcow2 -O qcow2 old new",
    ),
    "clone of a raw snapshot": (
        lambda: snapshot_volumes.write_snapshot(volume("old", "raw"), "s", NEW),
        f"{COPY} convert -p -n -t writeback -f raw -O qcow2 "
        'json:{"offset":0,"size":1048576,"file":{"driver":"raw","file":{"driver":"file","filename":"old"}}} new',
    ),
    "export": (
        export,
        f"{COPY} convert -p -t writeback -f raw -O qcow2 -o compat=1.1 nbd+unix:///disk0?socket=/run/a%20b new",
    ),
    "reuse of a disk": (
        lambda: disk_reuse.copy(DiskSpec("a,b", "qcow2", ""), DEVICE, MIB),
        f"{COPY} convert -p -n --target-is-zero -t writeback -O raw --image-opts "
        "driver=raw,size=1048576,file.driver=qcow2,file.file.driver=file,file.file.filename=a,,b /dev/vg/a",
    ),
    "image to a directory": (
        lambda: directory_pool.DirectoryVolumes().ensure(
            volume("a", "raw", base="old", base_format="qcow2", full_copy=True)
        ),
        f"{limited(2592000, 68167925)} convert -q -f qcow2 -O raw old .a.part",
    ),
    "image to LVM": (
        lambda: lvm_pool._fill(volume(DEVICE.path, "raw", base="old", base_format="qcow2"), is_zero=True),
        f"{limited(600.1, 1074790400)} convert -q -n --target-is-zero -f qcow2 -O raw old /dev/vg/a",
    ),
    "UEFI variables": (
        lambda: state_files._convert(Path("a.qcow2"), Path("a.fd")),
        f"{limited(30, 67108864)} convert -U -f qcow2 -O raw a.qcow2 a.fd",
    ),
    "upload": (
        lambda: qemu_img.convert_untrusted(Path("old"), "file.filename={}", Path("a"), writes_bytes=9, timeout_s=60),
        "[timeout_s=60 sandboxed=True] prlimit --as=2147483648 --cpu=60 --fsize=9 --core=0 -- qemu-img convert "
        "-t writeback -O qcow2 --image-opts file.filename=FD FD",
    ),
    "import of qcow2": (lambda: import_file("qcow2"), IMPORT.format("", "qcow2", "qcow2", "new")),
    "import of VMDK": (
        lambda: import_file("vmdk"),
        "[timeout_s=2592000 sandboxed=True MALLOC_ARENA_MAX=2] prlimit --as=2147483648 --fsize=4096 --core=0 -- "
        "/usr/bin/env MALLOC_MMAP_THRESHOLD_=16777216 MALLOC_TRIM_THRESHOLD_=67108864 qemu-nbd --read-only "
        "--socket=SHARED/disk --pid-file=SHARED/disk.pid --image-opts driver=vmdk,file.driver=raw,file.offset=0,"
        "file.size=512,file.file.driver=file,file.file.filename=FD",
        IMPORT.partition("-O")[0].format("") + "-f raw -O qcow2 nbd+unix:///?socket=SHARED/disk new",
    ),
    "import from a host": (import_from_host, WRITER),
    "virt-v2v": (
        offer_to_virt_v2v,
        "[timeout_s=2592000] qemu-nbd --read-only --format=qcow2 --cache=none --aio=native --persistent --shared=0 "
        + IMPORT_SOCKET,
    ),
    "backup": (
        back_up,
        "[timeout_s=2592000] NO-NETWORK qemu-nbd --read-only --format=qcow2 --persistent --shared=0 --socket=socket "
        "--pid-file=socket.pid --export-name=disk0 -- old",
        f"{limited(30, MIB)} info -U --output=json -f qcow2 old",
    ),
    "restore": (restore, WRITER),
    "migration from LVM": (
        lambda: receive_from_volume(volume("new", "qcow2"), asyncio.StreamReader()),
        "qemu-nbd --format=qcow2 --cache=writeback -- new",
    ),
    "revert of a device": (
        lambda: write_differences(volume("old", "qcow2"), "s", DEVICE.path),
        "qemu-nbd --read-only --format=qcow2 --load-snapshot=snapshot.name=s -- old",
        "qemu-nbd --format=raw --cache=none -- /dev/vg/a",
    ),
}


@pytest.fixture
def started(tmp_path, monkeypatch):
    """The commands that would have been started. A server on a socket gets ready; all others fail."""
    commands = []

    def record(*argv):
        line = re.sub(r"/proc/self/fd/\d+", "FD", " ".join(argv))
        commands.append(re.sub(r"/var/tmp/girginosvm-import-\w+", "SHARED", line))

    async def run(*argv, environment=None, **options):
        assert options.get("ends_with_us") or options["sandboxed"]
        shown = {name: options.get(name) for name in ("timeout_s", "stall_s", "sandboxed")} | (environment or {})
        record(f"[{' '.join(f'{name}={value}' for name, value in shown.items() if value)}]", *argv)
        if "qemu-nbd" not in argv:
            raise HostError("program-failed", "not started")
        for name, _, path in (argument.partition("=") for argument in argv):
            if name in ("--socket", "--pid-file"):
                Path(path).touch()
        await asyncio.Event().wait()

    monkeypatch.chdir(tmp_path)
    for name in ("old", "new"):
        (tmp_path / name).touch()
    for module in (qemu_img, qemu_nbd):
        monkeypatch.setattr(module, "run", run)
        monkeypatch.setattr(module, "without_network", lambda: ("NO-NETWORK",))
    for module in (disk_server, file_disk):
        monkeypatch.setattr(module, "cache_mode", lambda disk: "none")
    monkeypatch.setattr(file_copy, "require_space", lambda directory: MIB)
    monkeypatch.setattr(NbdConnection, "connect_to_program", lambda self, *argv: record(*argv))
    return commands


@pytest.mark.parametrize("caller", CALLERS)
async def test_caller_starts_its_commands(caller, started):
    call, *commands = CALLERS[caller]
    with contextlib.suppress(HostError, OSError):
        await call()
    assert started == commands


@pytest.mark.parametrize(
    ("path", "is_device", "driver"), [("/srv/link", True, "host_device"), ("/dev/shm/a", False, "file")]
)
def test_host_decides_the_driver_where_the_path_misleads(path, is_device, driver, monkeypatch):
    monkeypatch.setattr(path_checks, "is_block_device", lambda _: is_device)
    assert qemu_img.node_options(path) == {"driver": driver, "filename": path}


async def test_wait_for_a_server_ends_with_it_or_with_the_time(tmp_path):
    server, socket = asyncio.create_task(asyncio.Event().wait()), tmp_path / "socket"
    assert not await qemu_nbd.wait_until_ready(server, socket, poll_s=0.001, timeout_s=0.002)
    assert not server.done()
    await qemu_nbd.stop(server)
    (tmp_path / "socket.pid").touch()
    assert not await qemu_nbd.wait_until_ready(server, socket, poll_s=0.001)

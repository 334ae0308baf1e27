"""Snapshots are copied from a disk that QEMU writes to, and have the same content on the target."""

import asyncio
import random
import socket
import subprocess

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.host.vm_types import SnapshotFiles
from girginosvm.hypervisor.migration.snapshot_files import receive_files, send_files

pytestmark = pytest.mark.host

SIZE = 24 << 20


def run(*arguments):
    return subprocess.run(list(map(str, arguments)), check=True, capture_output=True).stdout


def random_writes(choice, count):
    for _ in range(count):
        command = choice.choice((f"write -P {choice.randrange(1, 256)}",) * 3 + ("write -z", "discard"))
        yield f"{command} {choice.randrange(SIZE // 512 - 1024) * 512} {choice.randrange(1, 1024) * 512}"


def write(path, commands):
    run("qemu-io", "-t", "unsafe", "-d", "unmap", *(word for command in commands for word in ("-c", command)), path)


def content(path, snapshot=""):
    state = ("-l", f"snapshot.name={snapshot}") if snapshot else ()
    run("qemu-img", "convert", *state, "-O", "raw", path, path.with_suffix(".raw"))
    return path.with_suffix(".raw").read_bytes()


def files_in(directory, ids, *, base=True):
    directory.mkdir(exist_ok=True)
    image = {"base": str(directory / "image.qcow2"), "base_format": "qcow2"} if base else {}
    disk = VolumeSpec(path=str(directory / "disk.qcow2"), format="qcow2", size_bytes=SIZE, **image)
    return SnapshotFiles(ids=ids, disks=(disk,), memory_paths=(str(directory / "memory"),))


async def transfer(source, target, on_progress=lambda percent: None):
    near, far = [await asyncio.open_connection(sock=end) for end in socket.socketpair()]
    receiving = asyncio.create_task(receive_files(target, *far))
    try:
        await send_files(source, *near, on_progress)
    finally:
        near[1].close()
        await receiving
        far[1].close()


@pytest.mark.parametrize(("seed", "base", "cluster_bytes"), [(1, True, 512), (2, False, 512), (3, True, 65536)])
async def test_snapshots_arrive_unchanged_although_the_disk_changes(tmp_path, seed, base, cluster_bytes):
    choice, ids = random.Random(seed), ("one", "two", "after-revert")
    source, target = (files_in(tmp_path / name, ids, base=base) for name in ("source", "target"))
    image, disk, copy = tmp_path / "source/image.qcow2", tmp_path / "source/disk.qcow2", tmp_path / "target/disk.qcow2"
    run("qemu-img", "create", "-f", "qcow2", image, SIZE)
    write(image, random_writes(choice, 30 * base))
    backing = ("-b", image, "-F", "qcow2") if base else ()
    # With small clusters QEMU adds tables and moves the refcount table meanwhile.
    run("qemu-img", "create", "-f", "qcow2", "-o", f"cluster_size={cluster_bytes}", *backing, disk, SIZE)
    expected = {}
    for name in ids:
        if name == "after-revert":
            run("qemu-img", "snapshot", "-a", "one", disk)
        write(disk, random_writes(choice, 15))
        run("qemu-img", "snapshot", "-c", name, disk)
        expected[name] = content(disk)
    write(disk, random_writes(choice, 15))
    with (tmp_path / "source/memory").open("wb") as memory:
        memory.seek(3 << 20)
        memory.write(b"saved")
        memory.truncate(5 << 20)
    (tmp_path / "target/image.qcow2").hardlink_to(image)

    await transfer(source, target, lambda percent: write(disk, random_writes(choice, 4)))

    image.unlink()
    run("qemu-img", "check", copy)
    assert content(copy) == content(tmp_path / "target/image.qcow2")
    write(copy, random_writes(choice, 40))
    assert [name for name in ids if content(copy, name) != expected[name]] == []
    for name in ids:
        run("qemu-img", "snapshot", "-d", name, copy)
    run("qemu-img", "check", copy)
    assert (tmp_path / "target/memory").read_bytes() == (tmp_path / "source/memory").read_bytes()


@pytest.mark.parametrize(("broken", "reason"), [("snapshot", "a snapshot is missing"), ("pool", "No such file")])
async def test_source_gets_the_error_of_the_target(tmp_path, broken, reason):
    source, target = (files_in(tmp_path / name, ("lost",), base=False) for name in ("source", "target"))
    run("qemu-img", "create", "-f", "qcow2", source.disks[0].path, SIZE)
    write(source.disks[0].path, ["write 0 8M"])
    (tmp_path / "source/memory").touch()
    if broken == "pool":
        (tmp_path / "target").rmdir()
    with pytest.raises(HostError, match=reason):
        await transfer(source, target)

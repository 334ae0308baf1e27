"""qemu-img runs with limits, here on images with a valid header and damaged or malicious tables."""

from __future__ import annotations

import hashlib
import os
import struct
from pathlib import Path

import pytest

from girginosvm.core.errors import HostError, Invalid
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.hypervisor.storage import qemu_img
from girginosvm.hypervisor.storage.directory_pool import DirectoryVolumes
from girginosvm.hypervisor.storage.image_store import ImageStore

pytestmark = pytest.mark.host

CLUSTER, REFCOUNT_TABLE, REFCOUNT_BLOCK, L1_TABLE, L2_TABLE, DATA = 65536, 65536, 131072, 196608, 262144, 327680
COPIED = 1 << 63
VIRTUAL_SIZE = 8 << 30
HEADER_FORMAT = ">4sIQIIQIIQQIIQQQQII"


def write_image(path: Path, **entries: int) -> Path:
    """Write an image of 8 GiB in six clusters. ``entries`` overwrite 8-byte words; their names are ``at<offset>``."""
    header = struct.pack(
        HEADER_FORMAT, b"QFI\xfb", 3, 0, 0, 16, VIRTUAL_SIZE, 0, 16, L1_TABLE, REFCOUNT_TABLE, 1, 0, 0, 0, 0, 0, 4, 104
    )
    data = bytearray(header.ljust(6 * CLUSTER, b"\0"))
    struct.pack_into(">Q", data, REFCOUNT_TABLE, REFCOUNT_BLOCK)
    struct.pack_into(">6H", data, REFCOUNT_BLOCK, *([1] * 6))
    struct.pack_into(">Q", data, L1_TABLE, COPIED | L2_TABLE)
    struct.pack_into(">Q", data, L2_TABLE, COPIED | DATA)
    for name, word in entries.items():
        struct.pack_into(">Q", data, int(name.removeprefix("at")), word)
    path.write_bytes(data)
    return path


def write_looped_image(path: Path) -> Path:
    """Write an image in which all L1 entries point to one L2 table, and all entries of that to one cluster."""
    write_image(path)
    with open(path, "r+b") as file:
        for offset, count, word in ((L1_TABLE, 16, COPIED | L2_TABLE), (L2_TABLE, 8192, COPIED | DATA)):
            file.seek(offset)
            file.write(struct.pack(">Q", word) * count)
    return path


DAMAGED_TABLES = {
    "an L2 table beyond the file": {f"at{L1_TABLE}": COPIED | 1 << 50},
    "data beyond the file": {f"at{L2_TABLE}": COPIED | 1 << 50},
    "a refcount block beyond the file": {f"at{REFCOUNT_TABLE}": 1 << 50},
    "a refcount table that points to itself": {f"at{REFCOUNT_TABLE}": REFCOUNT_TABLE},
    "an L1 table that points to itself": {f"at{L1_TABLE}": COPIED | L1_TABLE},
    "an unaligned cluster": {f"at{L2_TABLE}": COPIED | (DATA + 512)},
}


async def test_qemu_img_check_accepts_leaked_clusters(tmp_path: Path) -> None:
    await qemu_img.check(write_image(tmp_path / "sound"))
    await qemu_img.check(write_image(tmp_path / "leaked", **{f"at{L2_TABLE}": 0}))
    with pytest.raises(Invalid):  # the same image with one wrong word
        await qemu_img.check(write_image(tmp_path / "harmed", **{f"at{L2_TABLE}": COPIED | 1 << 50}))


@pytest.mark.parametrize("damage", DAMAGED_TABLES)
async def test_qemu_img_check_refuses_inconsistent_tables(damage: str, tmp_path: Path) -> None:
    with pytest.raises(Invalid) as raised:
        await ImageStore(check=qemu_img.check).inspect(write_image(tmp_path / "i.qcow2", **DAMAGED_TABLES[damage]))
    assert raised.value.code == "image-unsafe"


async def test_image_that_fails_check_is_not_stored(tmp_path: Path) -> None:
    source = write_looped_image(tmp_path / "source.qcow2")
    digest = hashlib.sha256(source.read_bytes()).hexdigest()
    target = tmp_path / "store" / "i.qcow2"
    with pytest.raises(Invalid):
        await ImageStore(check=qemu_img.check).ensure(
            str(source), target, sha256=digest, size_bytes=source.stat().st_size, progress=lambda done, total: None
        )
    assert list(target.parent.iterdir()) == []


async def test_oversized_copy_ends_without_leftovers(tmp_path: Path) -> None:
    base = write_looped_image(tmp_path / "base.qcow2")
    data = base.read_bytes()
    base.write_bytes(data[:DATA] + os.urandom(CLUSTER))
    pool = tmp_path / "pool"
    pool.mkdir()
    volume = VolumeSpec(
        path=str(pool / "v.raw"), format="raw", size_bytes=1 << 20, base=str(base), base_format="qcow2", full_copy=True
    )
    with pytest.raises(HostError):
        await DirectoryVolumes().ensure(volume)
    assert list(pool.iterdir()) == []


async def test_invalid_compressed_cluster_ends_copy_without_leftovers(tmp_path: Path) -> None:
    base = write_image(tmp_path / "base.qcow2", **{f"at{L2_TABLE}": 1 << 62 | DATA})
    pool = tmp_path / "pool"
    pool.mkdir()
    volume = VolumeSpec(
        path=str(pool / "v.qcow2"),
        format="qcow2",
        size_bytes=VIRTUAL_SIZE,
        base=str(base),
        base_format="qcow2",
        full_copy=True,
    )
    with pytest.raises(HostError):
        await DirectoryVolumes().ensure(volume)
    assert list(pool.iterdir()) == []


@pytest.mark.parametrize(
    ("limit", "code"),
    [("--as", b"import mmap; mmap.mmap(-1, 3 << 30)"), ("--fsize", b"open('x','wb').truncate(2 << 20)")],
)
async def test_qemu_img_limits_apply_to_any_program(
    limit: str, code: bytes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "qemu-img"
    program.write_bytes(b"#!/usr/bin/python3\n" + code + b"\n")
    program.chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setitem(qemu_img.run.__globals__["_ENVIRONMENT"], "PATH", f"{tmp_path}:/usr/bin:/bin:/usr/sbin:/sbin")
    with pytest.raises(HostError) as raised:
        await qemu_img.qemu_img("info", writes_bytes=1 << 20)
    assert raised.value.code == "program-failed", limit


def network_namespace() -> str:
    return os.readlink("/proc/self/ns/net")


async def test_qemu_img_has_no_network(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = tmp_path / "qemu-img"
    program.write_text("#!/bin/sh\nreadlink /proc/self/ns/net >&2\nexit 7\n")
    program.chmod(0o755)
    monkeypatch.setitem(qemu_img.run.__globals__["_ENVIRONMENT"], "PATH", f"{tmp_path}:/usr/bin:/bin:/usr/sbin:/sbin")
    own_namespace = network_namespace()
    with pytest.raises(HostError, match="exit code 7: net:") as raised:
        await qemu_img.qemu_img("info", writes_bytes=0)
    assert own_namespace not in raised.value.detail

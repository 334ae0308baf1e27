"""``DirectoryVolumes`` on real files: full disks, leftovers of a crash, existing volumes."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.hypervisor import selinux
from girginosvm.hypervisor.storage.directory_pool import DirectoryVolumes

pytestmark = pytest.mark.host


@pytest.fixture
def small_pool(tmp_path: Path) -> Iterator[Path]:
    """A pool of 4 MiB."""
    pool = tmp_path / "tight"
    pool.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", pool], check=True)
    yield pool
    subprocess.run(["umount", pool], check=True)


async def test_full_disk_is_reported_without_leftovers(small_pool: Path, tmp_path: Path) -> None:
    base = tmp_path / "base.raw"
    base.write_bytes(b"x" * (8 << 20))
    volume = VolumeSpec(
        path=str(small_pool / "v.qcow2"),
        format="qcow2",
        size_bytes=8 << 20,
        base=str(base),
        base_format="raw",
        full_copy=True,
    )
    with pytest.raises(HostError) as raised:
        await DirectoryVolumes().ensure(volume)
    assert raised.value.code == "disk-full"
    assert list(small_pool.iterdir()) == []


async def test_too_small_existing_volume_is_kept(tmp_path: Path) -> None:
    volumes = DirectoryVolumes()
    base = tmp_path / "base.qcow2"
    await volumes.ensure(VolumeSpec(path=str(base), format="qcow2", size_bytes=1 << 20))
    volume = VolumeSpec(
        path=str(tmp_path / "v.qcow2"), format="qcow2", size_bytes=1 << 21, base=str(base), base_format="qcow2"
    )
    await volumes.ensure(volume)
    before = Path(volume.path).read_bytes()
    assert str(base).encode() in before[:65536]
    with pytest.raises(HostError, match="are needed"):
        await volumes.ensure(VolumeSpec(path=volume.path, format="qcow2", size_bytes=1 << 22))
    assert Path(volume.path).read_bytes() == before


async def test_partial_volumes_are_hidden_and_removed(tmp_path: Path) -> None:
    partial_file = tmp_path / ".v.qcow2.part"
    partial_file.write_bytes(b"half")
    volumes = DirectoryVolumes()
    assert await volumes.observe(str(tmp_path)) == ()
    assert await volumes.remove_leftovers(str(tmp_path)) == (str(partial_file),)
    assert not partial_file.exists()


async def test_new_pool_gets_its_selinux_type(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without SELinux, the kernel stores this attribute like any other."""
    monkeypatch.setattr(selinux, "is_enabled", lambda: True)
    pool = tmp_path / "pool"
    await DirectoryVolumes().write_marker(str(pool))
    assert os.getxattr(pool, "security.selinux") == b"system_u:object_r:virt_image_t:s0\0"
    assert selinux.wrong_labels([(pool, selinux.POOL_TYPE)]) == ()

"""A pool's directory on the disk: what was there before keeps its owner and mode."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.storage.directory_pool import DirectoryVolumes

DISK = "0192a6f0-0000-7000-8000-000000000001-0.qcow2"


def looks(path: Path) -> tuple[int, int, int, list[str]]:
    """Owner, group, mode and contents."""
    status = path.stat()
    return status.st_uid, status.st_gid, status.st_mode, sorted(os.listdir(path)) if path.is_dir() else []


async def refused(root: Path, path: Path) -> str:
    """The words of the refusal; nothing has changed."""
    before = looks(path)
    with pytest.raises(HostError) as fault:
        await DirectoryVolumes(root).write_marker(str(path))
    assert fault.value.code == "pool-unsuitable"
    assert looks(path) == before
    return fault.value.detail


async def test_pool_refuses_file_and_nonempty_directory(tmp_path: Path) -> None:
    key = tmp_path / "srv/key"
    key.parent.mkdir()
    key.write_text("secret")
    key.chmod(0o600)
    assert "is not a directory" in await refused(tmp_path, key)
    assert "key" in await refused(tmp_path, key.parent)


@pytest.mark.parametrize("name", ["etc/new", "var/lib/girginosvm/pki"])
async def test_pool_refuses_reserved_directory(tmp_path: Path, name: str) -> None:
    """Fails if the directory is not refused with `pool-unsuitable`, or if its owner, mode or contents change."""
    (tmp_path / name).mkdir(parents=True)
    await refused(tmp_path, tmp_path / name)


async def test_pool_refuses_link_to_reserved_directory(tmp_path: Path) -> None:
    (tmp_path / "etc").mkdir()
    (tmp_path / "srv").symlink_to("etc")
    assert "system directory" in await refused(tmp_path, tmp_path / "srv")


async def test_pool_refuses_directory_writable_by_others(tmp_path: Path) -> None:
    shared = tmp_path / "shared"
    shared.mkdir()
    shared.chmod(0o777)
    assert "other users" in await refused(tmp_path, shared)
    with pytest.raises(HostError, match="other users"):
        await DirectoryVolumes(tmp_path).write_marker(str(shared / "new"))
    assert looks(shared)[3] == []


async def test_empty_directory_becomes_pool_with_same_mode(tmp_path: Path) -> None:
    pool = tmp_path / "disk1"
    (pool / "lost+found").mkdir(parents=True)
    pool.chmod(0o711)
    volumes = DirectoryVolumes(tmp_path)
    await volumes.write_marker(str(pool))
    (pool / "notes.txt").touch()  # from now on it is a pool, whatever else somebody puts there
    await volumes.write_marker(str(pool))
    assert pool.stat().st_mode & 0o777 == 0o711
    assert await volumes.observe(str(pool)) == ()


async def test_pool_of_old_release_is_recognized_by_disks(tmp_path: Path) -> None:
    volumes, new, old = DirectoryVolumes(tmp_path), tmp_path / "srv/a/b", tmp_path / "old"
    await volumes.write_marker(str(new))
    assert new.stat().st_mode & 0o777 == 0o755
    old.mkdir(mode=0o700)
    for name in (DISK, "debian.iso"):
        (old / name).touch()
    await volumes.write_marker(str(old))
    assert old.stat().st_mode & 0o777 == 0o700


async def test_old_pool_in_reserved_directory_stays_usable(tmp_path: Path) -> None:
    pool = tmp_path / "opt"
    pool.mkdir()
    await refused(tmp_path, pool)
    (pool / DISK.upper().replace(DISK[:36].upper(), DISK[:36])).touch()
    await DirectoryVolumes(tmp_path).write_marker(str(pool))
    assert [one.format for one in await DirectoryVolumes().observe(str(pool))] == ["qcow2"]

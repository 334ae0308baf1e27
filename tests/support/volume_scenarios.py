"""What every driver ``Volumes`` does, in pools of every kind. Each scenario gets the driver and the path of a pool."""

from __future__ import annotations

from collections.abc import Awaitable

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.host.pool_paths import disk_path, lvm_names, lvm_pool
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.kinds import kind_of
from girginosvm.hypervisor.storage_drivers import Volumes

VM = "0a1b2c3d-0000-4000-8000-000000000001"
EXTENT_BYTES = 4 * MIB


def spec(pool: str, number: int = 0, size_bytes: int = 2 * EXTENT_BYTES, disk_format: str = "") -> VolumeSpec:
    """A disk of ``VM``, by default in the format that disks have in this pool."""
    disk_format = disk_format or kind_of(pool).format
    path = disk_path(pool, f"{VM}-{number}", disk_format)
    return VolumeSpec(path=path, format=disk_format, size_bytes=size_bytes, pool=pool)


async def refusal(call: Awaitable[None]) -> HostError:
    """The error with which the host refuses a call."""
    try:
        await call
    except HostError as error:
        return error
    raise AssertionError("the host has accepted the call")


async def missing_pool_is_reported(volumes: Volumes, pool: str) -> None:
    group, thin_pool = lvm_names(pool)
    missing = lvm_pool(group, "none") if thin_pool else lvm_pool("none", "") if group else f"{pool}/none"
    facts = await volumes.facts(missing)
    assert facts.problem, facts
    if group:
        error = await refusal(volumes.ensure_pool(missing))
        assert error.detail == facts.problem, (error.detail, facts.problem)
        assert error.code == ("thin-pool-missing" if thin_pool else "volume-group-missing"), error.code


async def volume_is_created_and_deleted_once(volumes: Volumes, pool: str) -> None:
    await volumes.ensure_pool(pool)
    for _ in range(2):
        await volumes.ensure(spec(pool))
    assert [volume.path for volume in await volumes.observe(pool)] == [spec(pool).path]
    for _ in range(2):
        await volumes.remove(spec(pool).path)
    assert await volumes.observe(pool) == ()


async def observed_volumes_have_their_size(volumes: Volumes, pool: str) -> None:
    """Logical volumes are rounded up."""
    await volumes.ensure_pool(pool)
    disks = [spec(pool, 0), spec(pool, 1, EXTENT_BYTES + 512, "raw")]
    for disk in reversed(disks):
        await volumes.ensure(disk)
    expected = 2 * EXTENT_BYTES if lvm_names(pool)[0] else EXTENT_BYTES + 512
    observed = [(volume.path, volume.size_bytes, volume.format) for volume in await volumes.observe(pool)]
    assert observed == [(disks[0].path, 2 * EXTENT_BYTES, disks[0].format), (disks[1].path, expected, "raw")], observed
    some = await volumes.observe(pool, {disks[1].path, spec(pool, 2).path})
    assert [volume.path for volume in some] == [disks[1].path], some
    for disk in disks:
        await volumes.remove(disk.path)


SCENARIOS = (missing_pool_is_reported, volume_is_created_and_deleted_once, observed_volumes_have_their_size)

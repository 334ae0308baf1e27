"""A pool that is not mounted, or has another disk, on real directories, on LVM's reports and on the fake host."""

from __future__ import annotations

import os
import shutil
from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm.core.host.pool_types import PoolHistory
from girginosvm.hypervisor.fake.devices import FakeVolumes
from girginosvm.hypervisor.fake.pools import FakePlaces
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.storage import directory_pool, lvm
from girginosvm.hypervisor.storage.volumes import HostVolumes
from tests.support.volume_scenarios import refusal, spec

ACCEPTED = PoolHistory(is_accepted=True)
MARKER = ".girginosvm-pool"


class RealHost:
    """A file system is unmounted by putting an empty directory in its place."""

    def __init__(self, root: Path) -> None:
        self._root, self.pool, self._aside = root, str(root / "pool"), root / "aside"

    @property
    def volumes(self) -> HostVolumes:
        """A new driver each time, as after a restart."""
        return HostVolumes(self._root)

    def unmount(self) -> None:
        os.rename(self.pool, self._aside)
        os.mkdir(self.pool, 0o700)

    def mount(self) -> None:
        shutil.rmtree(self.pool)
        self._aside.rename(self.pool)

    def mark_as_old_release_did(self) -> None:
        Path(self.pool, MARKER).write_text("")

    def forget_records(self) -> None:
        shutil.rmtree(self._root / "var/lib/girginosvm/pools")

    def has_marker(self) -> bool:
        return Path(self.pool, MARKER).exists()


class FakeHost:
    def __init__(self, root: Path) -> None:
        self._state, self.pool = FakeHostState(root / "host.json"), str(root / "pool")
        self.volumes = FakeVolumes(self._state)

    def unmount(self) -> None:
        FakePlaces(self._state).unmount(self.pool)

    def mount(self) -> None:
        FakePlaces(self._state).mount(self.pool)

    def mark_as_old_release_did(self) -> None:
        with self._state.edit("pools") as pools:
            pools[self.pool] = True

    def forget_records(self) -> None:
        with self._state.edit("pool_records") as records:
            records.clear()

    def has_marker(self) -> bool:
        return self.pool in self._state.section("pools")


Host = RealHost | FakeHost


@pytest.fixture(params=[RealHost, FakeHost])
async def host(request: pytest.FixtureRequest, tmp_path: Path) -> Host:
    """It has a pool with one disk."""
    host: Host = request.param(tmp_path)
    await host.volumes.ensure_pool(host.pool)
    await host.volumes.ensure(spec(host.pool))
    return host


async def assert_unavailable(host: Host, history: PoolHistory | None = None) -> None:
    volumes, pool = host.volumes, host.pool
    calls: list[Any] = [
        volumes.ensure_pool(pool, history),
        volumes.ensure_pool(pool),
        volumes.observe(pool),
        volumes.ensure(spec(pool)),
        volumes.remove(spec(pool).path),
        volumes.remove_leftovers(pool),
    ]
    assert {(await refusal(call)).code for call in calls} == {"pool-unavailable"}
    facts = await volumes.facts(pool)
    assert ("storage pool accept" in facts.problem, facts.free_bytes) == (True, 0)


async def assert_healthy(host: Host, history: PoolHistory | None = None) -> None:
    await host.volumes.ensure_pool(host.pool, history)
    assert [volume.path for volume in await host.volumes.observe(host.pool)] == [spec(host.pool).path]
    assert not (await host.volumes.facts(host.pool)).problem


async def test_unmounted_pool_is_unavailable_until_it_is_back(host: Host) -> None:
    host.unmount()
    await assert_unavailable(host, PoolHistory(was_reported=True))
    assert not host.has_marker()
    host.mount()
    await assert_healthy(host)


async def test_marker_that_an_old_release_wrote_into_the_mount_point_does_not_count(host: Host) -> None:
    host.unmount()
    host.mark_as_old_release_did()
    await assert_unavailable(host)


async def test_accepted_pool_is_empty_and_the_former_one_is_a_stranger(host: Host) -> None:
    host.unmount()
    await host.volumes.ensure_pool(host.pool, ACCEPTED)
    assert await host.volumes.observe(host.pool) == ()
    host.mount()
    await assert_unavailable(host)
    await assert_healthy(host, ACCEPTED)


async def test_pool_of_an_old_release_stays_healthy_and_is_recognized_from_then_on(host: Host) -> None:
    host.mark_as_old_release_did()
    host.forget_records()
    await assert_healthy(host, PoolHistory(was_reported=True, disks=(spec(host.pool).path, spec(host.pool, 1).path)))
    host.unmount()
    await assert_unavailable(host)


@pytest.mark.parametrize("mount_point_has_marker", [False, True])
async def test_pool_that_is_not_mounted_during_the_upgrade_is_awaited(host: Host, mount_point_has_marker: bool) -> None:
    host.mark_as_old_release_did()
    host.forget_records()
    host.unmount()
    if mount_point_has_marker:
        host.mark_as_old_release_did()
    disks = (spec(host.pool).path,) if mount_point_has_marker else ()
    await assert_unavailable(host, PoolHistory(was_reported=True, disks=disks))
    await assert_unavailable(host, PoolHistory(disks=disks))  # the last report now has no capacity
    host.mount()
    await assert_healthy(host, PoolHistory(disks=disks))


async def test_file_system_of_another_pool_is_refused(tmp_path: Path) -> None:
    host, other = RealHost(tmp_path), tmp_path / "other"
    for pool in (host.pool, str(other)):
        await host.volumes.ensure_pool(pool)
    host.unmount()
    other.rename(host.pool)
    await assert_unavailable(host)


async def test_disk_does_not_count_as_deleted_if_its_pool_goes_away_during_the_call(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    host, remove = RealHost(tmp_path), directory_pool._remove
    await host.volumes.ensure_pool(host.pool)
    await host.volumes.ensure(spec(host.pool))
    monkeypatch.setattr(directory_pool, "_remove", lambda path: (host.unmount(), remove(path)))
    assert (await refusal(host.volumes.remove(spec(host.pool).path))).code == "pool-unavailable"


async def test_missing_or_replaced_volume_group_is_unavailable_until_it_is_accepted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    uuids: list[str] = []

    async def run_checked(program: str, *_: str, **__: Any) -> str:
        groups = [{"vg_uuid": uuid, "vg_size": "8", "vg_free": "8", "vg_missing_pv_count": "0"} for uuid in uuids]
        return msgspec.json.encode({"report": [{"vg": groups} if program == "vgs" else {}]}).decode()

    monkeypatch.setattr(lvm, "run_checked", run_checked)
    volumes, disk = HostVolumes(tmp_path), spec("/dev/vg0").path
    assert (await refusal(volumes.remove(disk))).code == "volume-group-missing"
    uuids[:] = ["first"]
    await volumes.ensure_pool("/dev/vg0")
    for present in ([], ["second"]):
        uuids[:] = present
        assert (await refusal(volumes.remove(disk))).code == "pool-unavailable"
    await volumes.ensure_pool("/dev/vg0", ACCEPTED)
    await volumes.remove(disk)
    uuids.clear()  # it is gone for good
    assert (await refusal(volumes.ensure_pool("/dev/vg0", ACCEPTED))).code == "volume-group-missing"
    await volumes.remove(disk)

"""The scenarios of ``Volumes``, on the fake host and on real directories. ``test_lvm.py`` has those on real LVM."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from girginosvm.hypervisor.fake.devices import FakeVolumes
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.storage.volumes import HostVolumes
from girginosvm.hypervisor.storage_drivers import Volumes
from tests.support.volume_scenarios import SCENARIOS

Scenario = Callable[[Volumes, str], Awaitable[None]]


@pytest.mark.parametrize("scenario", SCENARIOS)
@pytest.mark.parametrize("pool", ["pool", "/dev/vg0", "/dev/vg0/tp0"])
async def test_fake_host(scenario: Scenario, pool: str, tmp_path: Path) -> None:
    """Fails if the fake driver does not report a missing pool, cannot repeat a creation or deletion, or lists volumes
    with a wrong path, size or format."""
    await scenario(FakeVolumes(FakeHostState(tmp_path / "host.json")), str(tmp_path / pool))


@pytest.mark.host
@pytest.mark.parametrize("scenario", SCENARIOS)
async def test_real_directory(scenario: Scenario, tmp_path: Path) -> None:
    """Fails if the real driver does not report a missing directory, cannot repeat a creation or deletion, or lists
    volumes with a wrong path, size or format."""
    await scenario(HostVolumes(tmp_path), str(tmp_path / "pool"))

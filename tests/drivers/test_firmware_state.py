"""The state of a VM's TPM and its UEFI variables stay when its disks do, since the disks may not open without them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from girginosvm.core.host.host_types import DomainSpec, Firmware
from tests.drivers.domain_drivers import Driver, FakeDriver, QemuDriver


@pytest.fixture(params=["fake", pytest.param("qemu", marks=pytest.mark.host)])
async def driver(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Driver]:
    driver: Driver = QemuDriver(request.getfixturevalue("host")) if request.param == "qemu" else FakeDriver(tmp_path)
    yield driver
    await driver.close()


def kept_state(driver: Driver, spec: DomainSpec) -> tuple[bool, bool]:
    """Return whether the host still has the state of the TPM, and the UEFI variables."""
    if isinstance(driver, FakeDriver):
        return (spec.id in driver.state.section("kept_firmware_state"),) * 2
    files = driver.host.run("find", "/var/lib/libvirt", "-type", "f").stdout
    return f"/swtpm/{spec.id}/tpm2/tpm2-00.permall" in files, f"/nvram/{spec.domain_name}_VARS" in files


@pytest.mark.parametrize("keep", [True, False])
@pytest.mark.parametrize("removal", ["discard", "undefine"])
async def test_removed_domain_leaves_its_firmware_state_on_request(driver: Driver, removal: str, keep: bool) -> None:
    spec = driver.spec(firmware=Firmware.UEFI, tpm=True)
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=1)
    await driver.domains.power_off(spec.id, generation=1)
    remove = driver.migrations.discard if removal == "discard" else driver.domains.undefine
    await remove(spec.id, generation=1, keep_tpm=keep)
    assert await driver.observe(spec.id) is None
    assert kept_state(driver, spec) == (keep, keep)

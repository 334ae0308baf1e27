"""The UEFI variables and the TPM of a VM: they are read, restored and copied, and stay when its disks do."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from girginosvm.core.backup.firmware_files import TPM_FILE, UEFI_FILE
from girginosvm.core.errors import HostError, PreconditionFailed
from girginosvm.core.host.host_types import DomainSpec, Firmware
from girginosvm.hypervisor.fake.firmware import FakeFirmwareStates
from girginosvm.hypervisor.libvirt.firmware import LibvirtFirmwareStates
from girginosvm.hypervisor.vm_drivers import FirmwareStates
from tests.drivers.domain_drivers import Driver, FakeDriver, QemuDriver
from tests.support.uefi_images import variable


@pytest.fixture(params=["fake", pytest.param("qemu", marks=pytest.mark.host)])
async def driver(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Driver]:
    driver: Driver = QemuDriver(request.getfixturevalue("host")) if request.param == "qemu" else FakeDriver(tmp_path)
    yield driver
    await driver.close()


@pytest.fixture
def firmware(driver: Driver) -> FirmwareStates:
    if isinstance(driver, FakeDriver):
        return FakeFirmwareStates(driver.state, driver.fake)
    return LibvirtFirmwareStates(driver.connection, Path(f"/proc/{driver.host.pid}/root"))


def variables(driver: Driver, text: str) -> bytes:
    """Return variables in the form that the driver has for them."""
    return text.encode() if isinstance(driver, FakeDriver) else variable("Boot0001", text.encode())


def kept_state(driver: Driver, spec: DomainSpec) -> tuple[bool, bool]:
    """Return whether the host still has the state of the TPM, and the UEFI variables."""
    if isinstance(driver, FakeDriver):
        return spec.id in driver.state.section("tpms"), spec.id in driver.state.section("uefi_variables")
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


def advised_removals() -> list[str]:
    """Return the options of each `virsh undefine` that the manual or the help of an error tells users to run."""
    root = Path(__file__).parents[2]
    pages = (*root.glob("docs/**/*.md"), *root.glob("assets/problems/*.md"))
    text = "\n".join(page.read_text() for page in pages)
    return sorted({options.strip() for options in re.findall(r"virsh\sundefine(?: DOMAIN)?([^`\n]*)", text)})


@pytest.mark.host
@pytest.mark.parametrize("driver", ["qemu"], indirect=True)
async def test_advised_removal_of_a_domain_keeps_its_firmware_state(driver: QemuDriver) -> None:
    """A guest may need its TPM to decrypt the disks, which all these pages promise to keep."""
    assert advised_removals()
    for options in advised_removals():
        spec = driver.spec(firmware=Firmware.UEFI, tpm=True)
        await driver.domains.define(spec)
        await driver.domains.start(spec.id, generation=1)
        driver.host.run("virsh", "destroy", spec.domain_name)
        driver.host.run("virsh", "undefine", spec.domain_name, *options.split())
        assert await driver.observe(spec.id) is None
        assert kept_state(driver, spec) == (True, True), options


async def test_variables_are_restored_only_where_the_vm_has_none(driver: Driver, firmware: FirmwareStates) -> None:
    spec, first = driver.spec(firmware=Firmware.UEFI), variables(driver, "first")
    await driver.domains.define(spec)
    assert await firmware.read_variables(spec.id, generation=1) is None
    await firmware.restore_variables(spec.id, first)
    await firmware.restore_variables(spec.id, variables(driver, "second"))
    await driver.domains.define(replace(spec, generation=2))
    assert await firmware.read_variables(spec.id, generation=2) == first
    with pytest.raises(PreconditionFailed):
        await firmware.read_variables(spec.id, generation=1)


async def test_vm_with_bios_has_no_variables(driver: Driver, firmware: FirmwareStates) -> None:
    spec = driver.spec()
    await driver.domains.define(spec)
    await firmware.restore_variables(spec.id, variables(driver, "first"))
    assert await firmware.read_variables(spec.id, generation=1) is None
    assert kept_state(driver, spec) == (False, False)


async def test_only_older_variables_are_set_aside(driver: Driver, firmware: FirmwareStates, tmp_path: Path) -> None:
    spec, aside = driver.spec(firmware=Firmware.UEFI, generation=2), tmp_path / "aside"
    await driver.domains.define(spec)
    await firmware.restore_variables(spec.id, variables(driver, "entry"))
    await firmware.set_variables_aside(spec.id, aside, generation=1)
    assert await firmware.read_variables(spec.id, generation=2)
    await firmware.set_variables_aside(spec.id, aside, generation=2)
    assert await firmware.read_variables(spec.id, generation=2) is None
    assert b"entry" in (aside / f"{spec.domain_name}_VARS.fd").read_bytes()


async def test_clone_gets_the_variables(driver: Driver, firmware: FirmwareStates) -> None:
    source, clone = (driver.spec(name, firmware=Firmware.UEFI) for name in ("source", "clone"))
    for spec in (source, clone):
        await driver.domains.define(spec)
    await firmware.restore_variables(source.id, variables(driver, "entry"))
    await firmware.copy(source.id, clone.id)
    assert await firmware.read_variables(clone.id, generation=1) == variables(driver, "entry")


async def test_files_of_a_backup_replace_those_of_another_vm(driver: Driver, firmware: FirmwareStates) -> None:
    source, target = (driver.spec(name, firmware=Firmware.UEFI, tpm=True) for name in ("source", "target"))
    for spec in (source, target):
        await driver.domains.define(spec)
    assert await firmware.read_files(source.id) == {}
    await firmware.restore_variables(source.id, variables(driver, "entry"))
    await driver.domains.start(source.id, generation=1)
    await driver.domains.power_off(source.id, generation=1)
    files = await firmware.read_files(source.id)
    assert files.keys() == {UEFI_FILE, TPM_FILE}
    await firmware.restore_variables(target.id, variables(driver, "own"))
    await firmware.write_files(target.id, files)
    assert await firmware.read_files(target.id) == files
    await driver.domains.start(target.id, generation=1)  # swtpm can open its file
    with pytest.raises(HostError, match="runs"):
        await firmware.write_files(target.id, {})
    await driver.domains.power_off(target.id, generation=1)
    await firmware.write_files(target.id, {})
    assert kept_state(driver, target) == (False, False)


async def test_tpm_of_a_running_vm_is_restored_after_an_older_one_was_set_aside(
    driver: Driver, firmware: FirmwareStates, tmp_path: Path
) -> None:
    source, target = (driver.spec(name, tpm=True, generation=2) for name in ("source", "target"))
    await driver.domains.define(source)
    await driver.domains.start(source.id, generation=2)
    await firmware.set_tpm_aside(source.id, tmp_path, generation=2)  # a running VM keeps it
    state = await firmware.read_tpm(source.id, generation=2)
    assert state
    with pytest.raises(PreconditionFailed):
        await firmware.read_tpm(source.id, generation=3)
    await driver.domains.power_off(source.id, generation=2)
    await firmware.restore_tpm(target.id, b"older")
    await firmware.restore_tpm(target.id, state)
    await firmware.set_tpm_aside(target.id, tmp_path, generation=1)
    assert (tmp_path / TPM_FILE).read_bytes() == b"older"
    await driver.domains.define(target)
    await firmware.restore_tpm(target.id, state)
    await firmware.set_tpm_aside(target.id, tmp_path, generation=1)
    assert await firmware.read_tpm(target.id) == state
    await driver.domains.start(target.id, generation=2)
    # A new TPM would have other seeds, keys and certificates, which are most of the state.
    later, pieces = await firmware.read_tpm(target.id), {state[at : at + 32] for at in range(0, len(state), 32)}
    assert sum(piece in later for piece in pieces) > 0.8 * len(pieces)

"""Boot order, UUID, serial numbers and link state: the same tests on the fake host and on real QEMU."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from msgspec.structs import replace

from girginosvm.core.host.host_types import Firmware
from girginosvm.core.host.warm_standbys import WarmStandbySpec
from girginosvm.hypervisor.fake.vm_drivers import FakeDevices
from girginosvm.hypervisor.libvirt.devices import LibvirtDevices
from tests.drivers.domain_drivers import MIB, Driver, FakeDriver, QemuDriver
from tests.drivers.test_firmware_state import driver  # noqa: F401
from tests.drivers.test_warm_standbys import qemu, standbys_of, vm_spec  # noqa: F401
from tests.drivers.test_windows_devices import start
from tests.support.import_sources import UUID
from tests.support.lab import boot_entry_guest
from tests.support.lab.namespaces import wait_until

# ruff: noqa: F811 - the fixtures are imported


async def test_link_changes_at_once_and_the_rest_at_a_start(driver: Driver) -> None:
    is_fake = isinstance(driver, FakeDriver)
    devices = FakeDevices(driver.state, driver.fake) if is_fake else LibvirtDevices(driver.connection)
    spec = vm_spec(driver)
    (first, second, seed), (plugged, pulled) = spec.disks, spec.nics
    await start(driver, replace(spec, disks=(first, seed)))
    parts = {
        "disks": (replace(first, serial="A1"), second, seed),
        "nics": (plugged, replace(pulled, is_connected=False)),
    }
    changed = replace(spec, boot_targets=("vdc", "vda"), smbios_uuid=UUID, **parts)

    async def observed():
        domain = await driver.observe(spec.id)
        serials = [disk.serial for disk in domain.disks if not disk.read_only]
        return serials, domain.disconnected_nics, domain.boot_targets, domain.smbios_uuid

    await devices.update(changed)
    assert await observed() == ([first.serial, "data"], (pulled.mac,), (), "")
    await driver.domains.power_off(spec.id, generation=1)
    await start(driver, changed)
    assert await observed() == (["A1", "data"], (pulled.mac,), ("vdc", "vda"), UUID)
    await devices.update(spec)
    assert await observed() == (["A1", "data"], (), ("vdc", "vda"), UUID)


@pytest.mark.host
async def test_uefi_guest_boots_from_its_second_disk_with_its_uuid_after_a_warm_takeover(qemu: QemuDriver) -> None:
    settings = {"firmware": Firmware.UEFI, "boot_targets": ("vda", "vdc"), "smbios_uuid": UUID}
    spec = vm_spec(qemu, boot_entry_guest.boot_entry_disk(), memory_bytes=256 * MIB, **settings)
    system, blank, seed = spec.disks
    spec = replace(spec, disks=(replace(blank, target="vda"), replace(system, target="vdc"), seed))
    standbys, log = standbys_of(qemu), Path(spec.serial_log)
    await standbys.ensure(WarmStandbySpec(spec))
    assert await standbys.activate(WarmStandbySpec(spec))
    await asyncio.to_thread(wait_until, lambda: b"installer deleted" in log.read_bytes(), 120, "the guest")
    assert (await qemu.observe(spec.id)).boot_targets == ("vda", "vdc")
    assert UUID in qemu.host.run("virsh", "qemu-monitor-command", spec.id, "query-uuid").stdout

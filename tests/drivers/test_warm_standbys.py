"""The contract of ``WarmStandbys``: the same tests on the fake host and on real QEMU, and guests that boot after it."""

from __future__ import annotations

import re
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec, DomainSpec, Firmware, Limits, NicSpec, PowerState, SeedSpec
from girginosvm.core.host.warm_standbys import WarmStandbySpec
from girginosvm.hypervisor.cloud_init_iso import build_iso, seed_files
from girginosvm.hypervisor.drivers import WarmStandbys
from girginosvm.hypervisor.fake.vm_drivers import FakeUsage
from girginosvm.hypervisor.fake.warm_standbys import FakeWarmStandbys
from girginosvm.hypervisor.firmware.firmware_xml import find_variable_file, has_secure_boot
from girginosvm.hypervisor.libvirt.firmware import LibvirtFirmwareStates
from girginosvm.hypervisor.libvirt.running_guests import RunningGuests
from girginosvm.hypervisor.libvirt.usage import LibvirtUsage
from girginosvm.hypervisor.warm_standby import driver as libvirt_driver
from tests.drivers.domain_drivers import MIB, Driver, FakeDriver, QemuDriver, wait_until
from tests.drivers.test_firmware_state import driver, firmware, kept_state, variables  # noqa: F401
from tests.support.lab import boot_entry_guest, guest_image

# ruff: noqa: F811 - the fixtures are imported


def standbys_of(driver: Driver) -> WarmStandbys:
    if isinstance(driver, FakeDriver):
        return FakeWarmStandbys(driver.state, driver.fake)
    return libvirt_driver.LibvirtWarmStandbys(driver.connection, Path(f"/proc/{driver.host.pid}/root"))


@pytest.fixture
def standbys(driver: Driver) -> WarmStandbys:
    return standbys_of(driver)


@pytest.fixture
async def qemu(host) -> AsyncIterator[QemuDriver]:
    driver = QemuDriver(host)
    yield driver
    await driver.close()


def write_seed(spec: DomainSpec, user_data: str = "") -> None:
    path = Path(spec.disks[-1].path)
    path.unlink(missing_ok=True)
    path.write_bytes(build_iso(seed_files(SeedSpec(machine=spec.id, hostname="web", path="", user_data=user_data))))


def vm_spec(driver: Driver, image: Path | None = None, **changes) -> DomainSpec:
    """Return a VM with two disks, a seed and two interfaces. The first disk is a copy of ``image``, or blank."""
    spec, other = driver.spec(**changes), driver.spec()
    first = spec.disks[0]
    if image is not None:
        first = replace(first, path=str(shutil.copy(image, driver.folder / f"{spec.id}.qcow2")), format="qcow2")
    seed = DiskSpec(str(driver.folder / f"{spec.id}.iso"), "raw", "vdb", serial="cidata", read_only=True)
    spec = replace(
        spec,
        disks=(first, replace(other.disks[0], target="vdc", serial="data"), seed),
        nics=(*spec.nics, NicSpec("52:54:00:00:00:08", "br-vsw", f"gvm{spec.id[:8]}1")),
    )
    write_seed(spec)
    return spec


def qemu_pids(driver: Driver) -> list[int]:
    return driver.host.qemu_pids(with_warm_standbys=True) if isinstance(driver, QemuDriver) else []


def by_hand(driver: Driver, command: str, vm: str) -> None:
    if isinstance(driver, QemuDriver):
        driver.host.run("virsh", command, vm)
        return
    with driver.state.edit("warm_standbys") as records:
        records[vm]["power"] = {"resume": "running", "destroy": "stopped"}[command]


async def test_warm_standby_is_no_vm_until_it_is_activated(driver: Driver, standbys: WarmStandbys) -> None:
    spec = vm_spec(driver)
    usage = LibvirtUsage(driver.connection) if isinstance(driver, QemuDriver) else FakeUsage(driver.fake)
    guests = RunningGuests(driver.host.uri) if isinstance(driver, QemuDriver) else None
    await standbys.ensure(WarmStandbySpec(spec))
    process = qemu_pids(driver)
    await standbys.ensure(WarmStandbySpec(replace(spec, generation=2)))
    assert (await standbys.observe())[spec.id].difference(WarmStandbySpec(spec)) == ""
    assert await driver.domains.observe() == ()
    assert spec.id not in await usage.read()
    assert guests is None or await guests.observe() == ()
    for call in (driver.domains.start, driver.domains.adopt):
        with pytest.raises(HostError) as raised:
            await call(spec.id, generation=1)
        assert raised.value.code == "domain-missing"

    assert not await standbys.activate(WarmStandbySpec(replace(spec, vcpu=2)))
    assert await standbys.activate(WarmStandbySpec(replace(spec, generation=3, epoch=2)), reboots=4)
    await standbys.remove(spec.id)
    domain = await driver.observe(spec.id)
    assert (domain.power, domain.reason) == (PowerState.RUNNING, "unpaused")
    assert (domain.managed, domain.generation, domain.epoch, domain.reboot_count) == (True, 3, 2, 4)
    assert set(domain.disks) == set(spec.disks)
    assert domain.processor.acceleration  # a migration needs to know the processor of the guest
    assert (await standbys.observe(), qemu_pids(driver)) == ({}, process)
    assert spec.id in await usage.read()
    assert guests is None or [guest.id for guest in await guests.observe()] == [spec.id]
    with pytest.raises(HostError) as raised:
        await standbys.ensure(WarmStandbySpec(spec))
    assert raised.value.code == "domain-exists"
    await driver.domains.power_off(spec.id, generation=3)
    assert set((await driver.observe(spec.id)).disks) == set(spec.disks)


async def test_warm_standby_with_a_defect_is_not_activated_but_replaced(driver: Driver, standbys: WarmStandbys) -> None:
    spec = WarmStandbySpec(vm_spec(driver))
    vm, seed = spec.domain.id, spec.domain.disks[-1].path
    for damage, defect in (
        (lambda: by_hand(driver, "resume", vm), "it was resumed"),
        (lambda: write_seed(spec.domain, "#!/bin/sh"), f"{seed} has changed"),
        (lambda: by_hand(driver, "destroy", vm), "it is not running"),
    ):
        await standbys.ensure(spec)
        assert (await standbys.observe())[vm].defect == ""
        damage()
        assert (await standbys.observe())[vm].defect == defect
        assert not await standbys.activate(spec)
        assert await driver.domains.observe() == ()
    await standbys.remove(vm)
    assert await standbys.observe() == {}
    assert not await standbys.activate(spec)


@pytest.mark.parametrize("call", ["define", "prepare_target", "discard"])
async def test_warm_standby_and_its_variables_make_way(driver: Driver, standbys: WarmStandbys, call: str) -> None:
    spec = vm_spec(driver, firmware=Firmware.UEFI)
    await standbys.ensure(WarmStandbySpec(spec, variables(driver, "entry")))
    if call == "define":
        await driver.domains.define(spec)
    elif call == "prepare_target":
        with pytest.MonkeyPatch.context() as patch:  # the directories of a migration are not below the test's folder
            patch.setattr("girginosvm.hypervisor.libvirt.migration.SOCKET_DIRECTORY", driver.folder / "vm")
            patch.setattr("girginosvm.hypervisor.libvirt.migration.CONTROL_DIRECTORY", driver.folder / "control")
            await driver.migrations.prepare_target(spec)
    else:
        await driver.migrations.discard(spec.id, generation=1)
    assert (await standbys.observe(), kept_state(driver, spec)) == ({}, (False, False))
    assert not qemu_pids(driver)
    await driver.migrations.discard(spec.id, generation=1)


async def test_activated_vm_has_the_variables(driver: Driver, standbys: WarmStandbys, firmware) -> None:
    spec, entry = vm_spec(driver, firmware=Firmware.UEFI), variables(driver, "entry")
    await standbys.ensure(WarmStandbySpec(spec, entry))
    assert not await standbys.activate(WarmStandbySpec(spec, variables(driver, "newer")))
    assert await standbys.activate(WarmStandbySpec(spec, entry))
    await driver.domains.power_off(spec.id, generation=1)
    assert b"entry" in await firmware.read_variables(spec.id, generation=1)


@pytest.mark.host
@pytest.mark.parametrize("fault", ["refuses the second disk", pytest.param("hangs", marks=pytest.mark.soak)])
async def test_vm_starts_cold_after_a_failed_activation(qemu: QemuDriver, fault: str, monkeypatch) -> None:
    spec, standbys = vm_spec(qemu), standbys_of(qemu)
    await standbys.ensure(WarmStandbySpec(spec))
    (warm,), disk = qemu.host.qemu_pids(with_warm_standbys=True), Path(spec.disks[1].path)
    if fault == "hangs":
        monkeypatch.setattr(libvirt_driver, "_ACTIVATION_TIMEOUT_S", 3)
        qemu.host.run("sh", "-c", f"kill -STOP $(cat /run/libvirt/qemu/{spec.domain_name}.pid)")
    else:
        disk.unlink()
    with pytest.raises(HostError):
        await standbys.activate(WarmStandbySpec(spec))
    assert await qemu.domains.observe() == ()
    disk.write_bytes(bytes(MIB))
    await qemu.domains.define(spec)
    await qemu.domains.start(spec.id, generation=1)
    domain = await qemu.observe(spec.id)
    assert (domain.reason, set(domain.disks)) == ("booted", set(spec.disks))
    assert warm not in qemu.host.qemu_pids(with_warm_standbys=True)


@pytest.mark.host
@pytest.mark.soak
async def test_options_of_the_vm_are_in_force_after_the_activation(qemu: QemuDriver) -> None:
    options = {"firmware": Firmware.UEFI, "secure_boot": True, "watchdog": True, "boots_iso": True}
    spec, standbys = vm_spec(qemu, limits=Limits(disk_iops=500), **options), standbys_of(qemu)
    spec = replace(spec, iso=str(qemu.folder / f"{spec.id}-iso.qcow2"))
    qemu.host.run("qemu-img", "create", "-f", "qcow2", spec.iso, "1M")
    await standbys.ensure(WarmStandbySpec(spec))
    assert await standbys.activate(WarmStandbySpec(spec))
    live, defined = (qemu.host.run("virsh", "dumpxml", spec.id, *flags).stdout for flags in ((), ("--inactive",)))
    assert (has_secure_boot(live), has_secure_boot(defined), (await qemu.observe(spec.id)).watchdog) == (True,) * 3
    assert find_variable_file(live) == find_variable_file(defined)
    disks = ET.fromstring(live).iterfind("devices/disk[boot]")
    order = {disk.find("boot").get("order"): disk.findtext("serial") for disk in disks}
    assert order == {"1": "iso-boot", "2": "root", "3": "cidata"}
    assert re.search(r"total_iops_sec *: 500", qemu.host.run("virsh", "blkdeviotune", spec.id, "vdc").stdout)


def pci_addresses(definition: str) -> dict[str, object]:
    devices = ET.fromstring(definition).iterfind("devices/*[address]")
    return {
        str(sorted(device.find("address").items())): (device.tag, device.findtext("serial"), device.get("model"))
        for device in devices
    }


async def wait_for_serial(spec: DomainSpec, text: str) -> str:
    async def read() -> str:
        log = Path(spec.serial_log).read_text(errors="replace")
        return log if text in log else ""

    return await wait_until(read, text, seconds=180)


@pytest.mark.host
async def test_guest_boots_with_the_devices_of_a_cold_start(qemu: QemuDriver) -> None:
    spec, standbys = vm_spec(qemu, guest_image.tiny_image(), memory_bytes=256 * MIB), standbys_of(qemu)
    write_seed(
        spec,
        "#!/bin/sh\nfor d in a b c; do echo vd$d=$(cat /sys/block/vd$d/serial); done; cat /sys/class/net/e*/address",
    )
    await qemu.domains.define(spec)
    cold = pci_addresses(qemu.host.run("virsh", "dumpxml", spec.id).stdout)
    await qemu.domains.undefine(spec.id, generation=1)
    await standbys.ensure(WarmStandbySpec(spec))
    assert await standbys.activate(WarmStandbySpec(spec))
    for options in ((), ("--inactive",)):
        assert pci_addresses(qemu.host.run("virsh", "dumpxml", spec.id, *options).stdout) == cold
    lines = (await wait_for_serial(spec, "TINY READY")).split()
    assert {"vda=root", "vdb=cidata", "vdc=data", *(nic.mac for nic in spec.nics)} <= set(lines)


@pytest.mark.host
@pytest.mark.soak
@pytest.mark.parametrize("has_iso", [False, True])
async def test_uefi_guest_boots_by_its_entry(qemu: QemuDriver, has_iso: bool) -> None:
    spec = vm_spec(qemu, boot_entry_guest.boot_entry_disk(), firmware=Firmware.UEFI, memory_bytes=256 * MIB)
    if has_iso:
        spec = replace(spec, iso=str(qemu.folder / f"{spec.id}-iso.qcow2"))
        qemu.host.run("qemu-img", "create", "-f", "qcow2", spec.iso, "1M")
    standbys, states = standbys_of(qemu), LibvirtFirmwareStates(qemu.connection, Path(f"/proc/{qemu.host.pid}/root"))
    entries = b""
    for number in (1, 2):  # the first boot installs the entry, and deletes the loader that needs none
        await standbys.ensure(WarmStandbySpec(spec, entries))
        assert await standbys.activate(WarmStandbySpec(spec, entries))
        await wait_for_serial(spec, f"boot number {number}")
        entries = await states.read_variables(spec.id, generation=1)
        await qemu.domains.power_off(spec.id, generation=1)
        await qemu.domains.undefine(spec.id, generation=1)

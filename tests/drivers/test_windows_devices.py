"""A Windows VM with SATA, e1000e and three drives: the same tests on the fake host and on real QEMU."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DomainSpec, Limits, disk_target
from girginosvm.core.host.warm_standbys import WarmStandbySpec
from girginosvm.hypervisor.fake.vm_drivers import FakeDevices
from girginosvm.hypervisor.libvirt.devices import LibvirtDevices
from tests.drivers.domain_drivers import MIB, Driver, FakeDriver, QemuDriver
from tests.drivers.test_firmware_state import driver  # noqa: F401
from tests.drivers.test_warm_standbys import qemu, standbys_of, vm_spec  # noqa: F401
from tests.support.node_processes import create_qcow2

# ruff: noqa: F811 - the fixtures are imported


def windows_spec(driver: Driver, disk_count: int, bus: str = "sata") -> DomainSpec:
    spec = vm_spec(driver, os="windows", nic_model="e1000e", vcpu=2)
    disks = [replace(driver.spec().disks[0], target=disk_target(n), bus=bus, serial=f"d{n}") for n in range(disk_count)]
    isos = {name: str(create_qcow2(driver.folder / f"{spec.id}.{name}")) for name in ("iso", "second_iso")}
    return replace(spec, disks=(*disks, spec.disks[-1]), nics=(spec.nics[0], replace(spec.nics[1], mtu=1400)), **isos)


async def start(driver: Driver, spec: DomainSpec) -> None:
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=spec.generation)


async def buses(driver: Driver, spec: DomainSpec) -> dict[str, str]:
    return {disk.target: disk.bus for disk in (await driver.observe(spec.id)).disks if not disk.read_only}


async def test_sata_disks_come_go_and_change_their_bus_only_at_a_start(driver: Driver) -> None:
    is_fake = isinstance(driver, FakeDriver)
    devices = FakeDevices(driver.state, driver.fake) if is_fake else LibvirtDevices(driver.connection)
    spec = windows_spec(driver, 3)
    first, second, _, seed = spec.disks
    await start(driver, replace(spec, disks=(first, second, seed), nics=spec.nics[:1]))
    definition = await devices.read_definition(spec.id)
    assert (definition.os, definition.disk_bus, definition.nic_model) == ("windows", "sata", "e1000e")
    await devices.update(spec)
    with pytest.raises(HostError, match="cannot remove a SATA disk"):
        await devices.update(replace(spec, disks=(first, seed)))
    assert await buses(driver, spec) == {"vda": "sata", "vdc": "sata"}

    virtio = replace(spec, disks=tuple(replace(disk, bus="virtio") for disk in spec.disks), nic_model="virtio")
    await driver.domains.define(virtio)
    await devices.update(virtio)
    assert await buses(driver, spec) == {"vda": "sata", "vdc": "sata", "vdd": "virtio"}
    assert len((await driver.observe(spec.id)).emulated_nics) == 2
    await driver.domains.power_off(spec.id, generation=1)
    await start(driver, virtio)
    assert await buses(driver, spec) == dict.fromkeys(("vda", "vdc", "vdd"), "virtio")
    assert (await driver.observe(spec.id)).emulated_nics == ()


@pytest.mark.host
async def test_qemu_runs_16_sata_disks_and_changes_media_limits_and_sizes(qemu: QemuDriver) -> None:
    spec, devices = replace(windows_spec(qemu, 16), pauses_on_disk_errors=True), LibvirtDevices(qemu.connection)
    await start(qemu, spec)
    line = qemu.host.run("sh", "-c", f"cat /proc/$(cat /run/libvirt/qemu/{spec.domain_name}.pid)/cmdline").stdout
    assert [word for word in ("hv-stimer-direct", "hv-time", "base=localtime", "cores=2") if word not in line] == []
    for index, serial in enumerate(("d0", "iso"), 1):
        assert f'"serial":"{serial}"' in next(word for word in line.split("\0") if f'"bootindex":{index}' in word)
    assert len(await buses(qemu, spec)) == 16

    for first, second in ((spec.iso, ""), ("", spec.iso), (spec.iso, spec.second_iso)):
        await devices.update(replace(spec, iso=first, second_iso=second, limits=Limits(disk_iops=77)))
        media = {disk.target: disk.path for disk in (await qemu.observe(spec.id)).disks}
        assert (media["sda"], media["sdb"], media["sdc"]) == (first, second, spec.disks[-1].path)
    assert ": 77" in qemu.host.run("virsh", "blkdeviotune", spec.id, "vdq").stdout
    await devices.grow_disk(spec.id, spec.disks[15], 2 * MIB)
    assert (await qemu.domains.disk_sizes(spec.id))[spec.disks[15].path] == 2 * MIB


async def test_windows_on_virtio_has_a_warm_standby(driver: Driver) -> None:
    spec, standbys = windows_spec(driver, 1, "virtio"), standbys_of(driver)
    await standbys.ensure(WarmStandbySpec(spec))
    assert await standbys.activate(WarmStandbySpec(spec))
    assert ((await driver.observe(spec.id)).os, await buses(driver, spec)) == ("windows", {"vda": "virtio"})

"""The contract of ``Devices.grow_guest``: the same tests on the fake host and on real QEMU."""

from __future__ import annotations

import os

import pytest
from msgspec.structs import replace

from girginosvm.core.headroom import headroom_for
from girginosvm.core.host.host_types import DomainSpec
from girginosvm.core.host.warm_standbys import WarmStandbySpec
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.hypervisor.fake.vm_drivers import FakeDevices
from girginosvm.hypervisor.libvirt.devices import LibvirtDevices
from tests.drivers.domain_drivers import Driver, FakeDriver, QemuDriver
from tests.drivers.test_firmware_state import driver  # noqa: F401
from tests.drivers.test_warm_standbys import qemu, standbys_of, vm_spec  # noqa: F401

# ruff: noqa: F811 - the fixtures are imported

SIZE = {"vcpu": 1, "memory_bytes": GIB, "headroom": headroom_for(1, GIB)}


async def grow(driver: Driver, spec: DomainSpec, vcpu: int, memory_mb: int) -> tuple[int, int, int | None]:
    """Return the vCPUs, the MiB and the free memory slots of the guest afterwards."""
    is_fake = isinstance(driver, FakeDriver)
    devices = FakeDevices(driver.state, driver.fake) if is_fake else LibvirtDevices(driver.connection)
    await devices.grow_guest(replace(spec, vcpu=vcpu, memory_bytes=memory_mb * MIB))
    guest = next(domain for domain in await driver.domains.observe() if domain.id == spec.id)
    headroom = guest.processor.headroom
    return guest.vcpu, guest.memory_bytes // MIB, headroom and headroom.free_slots


async def test_former_warm_standby_grows_once_and_only_within_its_headroom(driver: Driver) -> None:
    spec, standbys = vm_spec(driver, **SIZE), standbys_of(driver)
    await standbys.ensure(WarmStandbySpec(spec))
    assert await standbys.activate(WarmStandbySpec(spec))
    for size in ((2, 1152), (2, 1152), (1, 1024), (5, 4224), (2, 1200)):
        assert await grow(driver, spec, *size) == (2, 1152, 15)
    assert await grow(driver, spec, 4, 4096) == (4, 4096, 14)


async def test_guest_that_was_started_without_headroom_stays_as_it_is(driver: Driver) -> None:
    spec = driver.spec(**SIZE)
    await driver.domains.define(replace(spec, headroom=None))
    await driver.domains.start(spec.id, generation=spec.generation)
    await driver.domains.define(spec)
    assert await grow(driver, spec, 2, 2048) == (1, 1024, None)


@pytest.mark.host
async def test_added_vcpu_keeps_off_dedicated_cores(qemu: QemuDriver) -> None:
    spec, dedicated = qemu.spec(**SIZE), max(os.sched_getaffinity(0))
    await qemu.domains.define(spec)
    await qemu.domains.start(spec.id, generation=spec.generation)
    await LibvirtDevices(qemu.connection).avoid_cpus(spec.id, frozenset({dedicated}))
    await grow(qemu, spec, 2, 1024)
    lines = qemu.host.run("virsh", "vcpuinfo", spec.id).stdout.splitlines()
    assert [line.split()[-1][dedicated] for line in lines if "Affinity" in line] == ["-", "-"]

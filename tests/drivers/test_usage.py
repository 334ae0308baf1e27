"""The counters of waiting, on the fake host and with a real QEMU."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from girginosvm.hypervisor.fake.vm_drivers import FakeUsage
from girginosvm.hypervisor.libvirt.usage import LibvirtUsage
from girginosvm.hypervisor.vm_drivers import Usage
from tests.drivers.domain_drivers import Driver, FakeDriver, QemuDriver, wait_until


@pytest.fixture(params=["fake", pytest.param("qemu", marks=pytest.mark.host)])
async def subject(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[tuple[Driver, Usage]]:
    driver = FakeDriver(tmp_path) if request.param == "fake" else QemuDriver(request.getfixturevalue("host"))
    yield driver, FakeUsage(driver.fake) if isinstance(driver, FakeDriver) else LibvirtUsage(driver.connection)
    await driver.close()


def host_waits_ns() -> list[int]:
    ticks = Path("/proc/stat").read_text(encoding="ascii").split()
    return [int(ticks[column]) * 10**7 for column in (5, 8)]


async def test_vm_and_host_count_their_waits(subject: tuple[Driver, Usage]) -> None:
    """The firmware reads the first sector of the blank disk. No guest runs that could report its memory."""
    driver, usage = subject
    spec = driver.spec(vcpu=2)
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=1)

    async def has_read_its_disk() -> bool:
        counters = (await usage.read()).get(spec.id)
        return counters is not None and counters.read_bytes > 0

    await wait_until(has_read_its_disk, "the first read of the disk")
    before, counters, after = host_waits_ns(), await usage.read(), host_waits_ns()
    vm, host = counters[spec.id], counters[""]
    assert (vm.io_wait_ns or 0) > 0
    assert (vm.steal_ns or 0) > 0
    assert vm.resident_bytes > 0
    assert (vm.memory_needed_bytes is None) == isinstance(driver, QemuDriver)
    assert host.io_wait_ns == pytest.approx(before[0], abs=abs(after[0] - before[0]) + 10**9)
    assert before[1] <= (host.steal_ns or 0) <= after[1]
    assert host.memory_needed_bytes == host.memory_used_bytes

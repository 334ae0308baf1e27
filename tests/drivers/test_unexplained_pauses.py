"""A real QEMU says why a guest is paused where libvirt does not. ``test_kvm.py`` has a guest that KVM stops."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest

from girginosvm.core.host.host_types import PowerState
from girginosvm.hypervisor.qemu_monitor import monitor
from tests.drivers.domain_drivers import QemuDriver, wait_until

pytestmark = pytest.mark.host


class Guest:
    """A running guest, which a test changes behind the back of the driver."""

    def __init__(self, driver: QemuDriver) -> None:
        self.driver, self.spec = driver, msgspec.structs.replace(driver.spec(), nics=())

    async def call(self, work: Any) -> Any:
        return await self.driver.connection.call(
            "testing", lambda daemon: work(daemon.lookupByUUIDString(self.spec.id))
        )

    async def wait_for(self, power: PowerState, reason: str) -> None:
        async def is_reached() -> bool:
            domain = await self.driver.observe(self.spec.id)
            return domain is not None and (domain.power, domain.reason) == (power, reason)

        await wait_until(is_reached, f"{power} ({reason})")


@pytest.fixture
async def guest(host: Any) -> AsyncIterator[Guest]:
    guest = Guest(QemuDriver(host))
    await guest.driver.domains.define(guest.spec)
    await guest.driver.domains.start(guest.spec.id, generation=1)
    yield guest
    await guest.driver.close()


async def test_guest_that_stays_paused_after_a_reset_has_crashed(guest: Guest) -> None:
    """Fails if a pause behind libvirt's back has a harmless reason, or if QEMU's ``prelaunch`` is not recognized."""
    await guest.call(lambda domain: monitor(domain, "stop"))
    await guest.wait_for(PowerState.PAUSED, "unexplained")
    await guest.call(lambda domain: domain.reset(0))
    await guest.wait_for(PowerState.PAUSED, "internal error")


async def test_panicked_guest_that_its_definition_preserves_has_crashed(guest: Guest) -> None:
    """Fails if such a guest, as an adopted VM may have, is taken for one without a QEMU or cannot be started anew."""
    domains, vm = guest.driver.domains, guest.spec.id
    await domains.power_off(vm, generation=1)
    await guest.call(
        lambda domain: domain.connect().defineXML(domain.XMLDesc(0).replace("<on_crash>destroy", "<on_crash>preserve"))
    )
    await domains.start(vm, generation=1)
    await guest.call(lambda domain: monitor(domain, "human-monitor-command", **{"command-line": "o /b 0x505 1"}))
    await guest.wait_for(PowerState.PAUSED, "panicked")
    await domains.power_off(vm, generation=1)
    await domains.start(vm, generation=1)
    await guest.wait_for(PowerState.RUNNING, "booted")

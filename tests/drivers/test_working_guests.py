"""The guard learns from the files of a real libvirt which guests work."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.drivers.domain_drivers import QemuDriver, wait_until
from tests.support.lab.lab_host import LabHost

pytestmark = pytest.mark.host
_PROGRAM = f"""import sys
sys.path.insert(0, {str(Path(__file__).parents[2])!r})
from girginosvm.hypervisor.lease.guests import working_guests
print(*sorted(working_guests()))"""
# As in the guard's unit, root can neither read the files of other users nor signal their processes.
_AS_GUARD = ("setpriv", "--bounding-set=-all,+net_admin", "--inh-caps=-all")


async def test_guard_sees_a_guest_until_its_qemu_is_killed(host: LabHost) -> None:
    def working() -> list[str]:
        return host.run(*_AS_GUARD, sys.executable, "-c", _PROGRAM).stdout.split()

    async def has_only_other() -> bool:
        return working() == [other.id]

    driver = QemuDriver(host)
    killed, other = driver.spec("killed"), driver.spec("other")
    try:
        for spec in (killed, other):
            await driver.domains.define(spec)
            await driver.domains.start(spec.id, generation=1)
        assert working() == sorted((killed.id, other.id))
        await driver.kill(killed)
        await wait_until(has_only_other, "the end of the killed guest")
    finally:
        await driver.close()

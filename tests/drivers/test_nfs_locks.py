"""The fence of NFS pools agrees with a real QEMU about its locks. Those are the same on a local file system."""

import subprocess
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec, PowerState
from girginosvm.hypervisor import qemu_monitor
from girginosvm.hypervisor.shared_storage.nfs import locks, mount_table
from girginosvm.hypervisor.shared_storage.nfs.volumes import NfsVolumes
from tests.drivers.domain_drivers import QemuDriver

pytestmark = pytest.mark.lab


class Guest(NamedTuple):
    driver: QemuDriver
    vm: str
    disk: str

    def lets_others_write(self) -> bool:
        command = ["qemu-io", "-f", "qcow2", "-c", "write 0 512", self.disk]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0


@pytest.fixture
async def arrived(host: Any) -> AsyncIterator[Guest]:
    """A paused guest whose disk is inactive, as at the end of a migration."""
    driver, disk = QemuDriver(host), str(host.root / "disk.qcow2")
    subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", disk, "1M"], check=True)  # noqa: ASYNC221
    spec = driver.spec(disks=(DiskSpec(disk, "qcow2", "vda"),), nics=())

    def give_up_disks(connection: Any) -> None:
        domain = connection.lookupByUUIDString(spec.id)
        domain.suspend()
        qemu_monitor.monitor_if_known(domain, "command-of-a-later-qemu")
        qemu_monitor.monitor(domain, "blockdev-set-active", active=False)

    try:
        await driver.domains.define(spec)
        await driver.domains.start(spec.id, generation=1)
        await driver.connection.call("pausing", give_up_disks)
        yield Guest(driver, spec.id, disk)
    finally:
        await driver.close()


async def test_guest_that_has_arrived_is_seen_and_locks_its_disk_while_it_is_paused(arrived: Guest) -> None:
    driver, vm, disk = arrived
    assert await driver.domains.can_lock_disks()
    assert (locks.is_locked(disk), arrived.lets_others_write()) == (True, True)
    for _ in range(2):
        await driver.domains.lock_disks(vm)
    assert ((await driver.observe(vm)).power, arrived.lets_others_write()) == (PowerState.PAUSED, False)
    await driver.domains.start(vm, generation=1, may_boot=False)
    assert ((await driver.observe(vm)).power, locks.is_locked(disk)) == (PowerState.RUNNING, True)


async def test_disk_is_deleted_only_after_its_guest_has_ended(arrived: Guest, monkeypatch: pytest.MonkeyPatch) -> None:
    driver, vm, disk = arrived
    monkeypatch.setattr(mount_table, "require_mounted", lambda pool: None)
    await driver.domains.start(vm, generation=1)
    with pytest.raises(HostError) as refusal:
        await NfsVolumes().remove(disk)
    assert (refusal.value.code, Path(disk).exists()) == ("disk-locked", True)
    await driver.domains.power_off(vm, generation=1)
    await NfsVolumes().remove(disk)
    assert not Path(disk).exists()

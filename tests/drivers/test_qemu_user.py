"""QEMU runs as the user that qemu.conf names, and disk files belong to that user's group."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.core.host.host_types import DiskSpec, PowerState, VolumeSpec
from girginosvm.hypervisor import file_ownership
from girginosvm.hypervisor.libvirt.facts import LibvirtFacts
from girginosvm.hypervisor.storage.directory_pool import DirectoryVolumes
from tests.drivers.domain_drivers import MIB, QemuDriver
from tests.support.lab.lab_host import LabHost

pytestmark = pytest.mark.host

QEMU_USER_ID = 64997


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> Iterator[LabHost]:
    monkeypatch.setattr(file_ownership, "_qemu_ids", None)
    with LabHost(qemu_account=f"+{QEMU_USER_ID}") as lab_host:
        lab_host.root.chmod(0o711)
        yield lab_host


async def test_disk_files_belong_to_configured_qemu_user(host: LabHost) -> None:
    driver = QemuDriver(host)
    await LibvirtFacts(driver.connection, host.root).observe()
    pool = host.root / "pool"
    disk = str(pool / "v.qcow2")
    volumes = DirectoryVolumes()
    await volumes.write_marker(str(pool))
    await volumes.ensure(VolumeSpec(path=disk, format="qcow2", size_bytes=MIB))
    disk_stat = os.stat(disk)
    assert (disk_stat.st_uid, disk_stat.st_gid, disk_stat.st_mode & 0o777) == (0, QEMU_USER_ID, 0o640)
    spec = driver.spec(disks=(DiskSpec(disk, "qcow2", "vda"),))
    await driver.domains.define(spec)
    await driver.domains.start(spec.id, generation=1)
    domain = await driver.observe(spec.id)
    assert domain is not None
    assert domain.power is PowerState.RUNNING
    assert {Path(f"/proc/{pid}").stat().st_uid for pid in host.qemu_pids()} == {QEMU_USER_ID}
    read_as_other_user = ("setpriv", "--reuid=64996", "--regid=64996", "--clear-groups", "cat", disk)
    result = host.run(*read_as_other_user, check=False)
    assert "Permission denied" in result.stderr
    await driver.domains.power_off(spec.id, generation=1)
    disk_stat = os.stat(disk)
    assert (disk_stat.st_uid, disk_stat.st_gid, disk_stat.st_mode & 0o777) == (0, QEMU_USER_ID, 0o640)
    await driver.close()

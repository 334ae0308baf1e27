"""I/O threads, queues and free page reporting, as a running QEMU has them. Guests of release 0.2.0 have none."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as ET

import pytest
from msgspec.structs import replace

from girginosvm.core.headroom import headroom_for
from girginosvm.core.host.host_types import DiskSpec, DomainSpec, NicSpec
from girginosvm.core.host.tuning_types import GuestLayout, IoOptions, Pinning, Tuning
from girginosvm.core.host.vm_types import SnapshotSpec
from girginosvm.core.host.warm_standbys import WarmStandbySpec
from girginosvm.hypervisor.libvirt.devices import LibvirtDevices
from girginosvm.hypervisor.libvirt.domain_xml import domain_xml
from girginosvm.hypervisor.libvirt.domains import create_directories
from girginosvm.hypervisor.libvirt.snapshots import LibvirtSnapshots
from tests.drivers.domain_drivers import MIB, QemuDriver
from tests.drivers.test_warm_standbys import qemu, standbys_of, vm_spec  # noqa: F401

# ruff: noqa: F811 - the fixtures are imported

pytestmark = pytest.mark.host

MIN_QEMU = "girginosvm.hypervisor.libvirt.domains._IO_THREADS_FROM_QEMU"
LAST_CPU = max(os.sched_getaffinity(0))


@pytest.fixture(autouse=True)
def any_qemu_has_io_threads(monkeypatch: pytest.MonkeyPatch) -> None:
    """These guests do not write, so the tests also run outside of the target system."""
    monkeypatch.setattr(MIN_QEMU, 0)


def ask(qemu: QemuDriver, spec: DomainSpec, command: str, **arguments: str) -> Any:
    request = json.dumps({"execute": command, "arguments": arguments})
    return json.loads(qemu.host.run("virsh", "qemu-monitor-command", spec.id, request).stdout)["return"]


def in_force(qemu: QemuDriver, spec: DomainSpec) -> dict[str, Any]:
    """Return the I/O thread and the queues of each writable disk, the queues of each tap, and the balloon's setting."""

    def setting(device: str, name: str) -> Any:
        return ask(qemu, spec, "qom-get", path=f"/machine/peripheral/{device}", property=name)

    found = {"reports free pages": setting("balloon0", "free-page-reporting")}
    for disk in ET.fromstring(qemu.host.run("virsh", "dumpxml", spec.id).stdout).iterfind("devices/disk"):
        if disk.find("readonly") is None:
            device = disk.find("alias").get("name")
            found[disk.findtext("serial")] = (Path(setting(device, "iothread")).name, setting(device, "num-queues"))
    links = json.loads(qemu.host.run("ip", "-details", "-json", "link", "show", "type", "tun").stdout)
    taps = {link["ifname"]: link["linkinfo"]["info_data"] for link in links if link}
    found["taps"] = [taps[nic.tap].get("numqueues", 1) + taps[nic.tap].get("numdisabled", 0) for nic in spec.nics]
    return found


def io_thread_cpus(qemu: QemuDriver, spec: DomainSpec) -> list[str]:
    """Return the mask of processors of each I/O thread, as the kernel has it."""
    threads = (str(thread["thread-id"]) for thread in ask(qemu, spec, "query-iothreads"))
    return [qemu.host.run("taskset", "-p", thread).stdout.split()[-1] for thread in threads]


def new_disk(qemu: QemuDriver, spec: DomainSpec, target: str) -> DiskSpec:
    path = str(qemu.folder / f"{spec.id}-{target}.qcow2")
    qemu.host.run("qemu-img", "create", "-f", "qcow2", path, "1M")
    return DiskSpec(path, "qcow2", target, serial=target)


def two_disks(qemu: QemuDriver, **changes: Any) -> DomainSpec:
    spec = qemu.spec(vcpu=2, **changes)
    return replace(spec, disks=(new_disk(qemu, spec, "vda"), new_disk(qemu, spec, "vdc")))


async def start(qemu: QemuDriver, spec: DomainSpec) -> None:
    await qemu.domains.define(spec)
    await qemu.domains.start(spec.id, generation=spec.generation)


async def start_as_release_0_2(qemu: QemuDriver, spec: DomainSpec) -> None:
    root = ET.fromstring(domain_xml(spec, has_io_threads=False))
    for element in root.iter():
        for name in ("queues", "freePageReporting"):
            element.attrib.pop(name, None)

    def create(connection: Any) -> None:
        create_directories(connection, (spec.serial_socket,), (spec.serial_log,))
        connection.defineXML(ET.tostring(root, encoding="unicode")).create()

    await qemu.connection.call("starting", create)


async def add_devices(qemu: QemuDriver, spec: DomainSpec) -> DomainSpec:
    """Give the running guest a third vCPU, and then a third disk and a second interface."""
    nic = NicSpec("52:54:00:00:00:08", "br-vsw", f"gvm{spec.id[:8]}1")
    spec = replace(spec, vcpu=3, disks=(*spec.disks, new_disk(qemu, spec, "vdd")), nics=(*spec.nics, nic))
    await qemu.domains.define(spec)
    await LibvirtDevices(qemu.connection).grow_guest(spec)
    await LibvirtDevices(qemu.connection).update(spec)
    return spec


async def save_and_revert(qemu: QemuDriver, spec: DomainSpec) -> None:
    memory_path = str(qemu.folder / f"{spec.id}.memory")
    snapshot = SnapshotSpec(id="first", vm=spec.id, disks=spec.disks, memory_path=memory_path, domain=spec)
    await LibvirtSnapshots(qemu.connection).create(snapshot)
    await LibvirtSnapshots(qemu.connection).revert(snapshot)


async def test_grown_guest_shares_its_io_threads_with_an_added_disk_and_is_reverted(qemu: QemuDriver) -> None:
    spec = two_disks(qemu, headroom=headroom_for(2, 64 * MIB))
    await start(qemu, spec)
    spec = await add_devices(qemu, spec)
    await save_and_revert(qemu, spec)
    disks = {"vda": ("iothread1", 2), "vdc": ("iothread2", 2), "vdd": ("iothread1", 2)}
    assert in_force(qemu, spec) == {**disks, "taps": [2, 3], "reports free pages": True}
    await LibvirtDevices(qemu.connection).avoid_cpus(spec.id, frozenset({LAST_CPU}))
    assert [int(mask, 16) >> LAST_CPU & 1 for mask in io_thread_cpus(qemu, spec)] == [0, 0]


async def test_guest_of_release_0_2_keeps_its_devices_until_its_next_start(qemu: QemuDriver) -> None:
    spec = two_disks(qemu)
    await start_as_release_0_2(qemu, spec)
    spec = await add_devices(qemu, spec)
    await save_and_revert(qemu, spec)
    disks = dict.fromkeys(("vda", "vdc", "vdd"), ("", 2))
    assert in_force(qemu, spec) == {**disks, "taps": [1, 3], "reports free pages": False}
    await qemu.domains.power_off(spec.id, generation=1)
    await start(qemu, spec)
    disks = {"vda": ("iothread1", 3), "vdc": ("iothread2", 3), "vdd": ("iothread3", 3)}
    assert in_force(qemu, spec) == {**disks, "taps": [3, 3], "reports free pages": True}


async def test_warm_standby_with_dedicated_cores_has_its_io_threads_there(qemu: QemuDriver) -> None:
    pinning = Pinning(numa_node=0, cpus=(LAST_CPU, LAST_CPU), layout=GuestLayout())
    spec = vm_spec(qemu, vcpu=2, tuning=Tuning(pinning, IoOptions(vhost=False)))
    await standbys_of(qemu).ensure(WarmStandbySpec(spec))
    assert await standbys_of(qemu).activate(WarmStandbySpec(spec))
    disks = {"root": ("iothread1", 2), "data": ("iothread2", 2)}
    assert in_force(qemu, spec) == {**disks, "taps": [2, 2], "reports free pages": False}
    assert io_thread_cpus(qemu, spec) == [f"{1 << LAST_CPU:x}"] * 2


async def test_old_qemu_gets_no_io_threads(qemu: QemuDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(MIN_QEMU, await qemu.connection.call("asking", lambda connection: connection.getVersion()) + 1)
    cold, warm = qemu.spec(), vm_spec(qemu)
    await qemu.domains.define(cold)
    await standbys_of(qemu).ensure(WarmStandbySpec(warm))
    assert await standbys_of(qemu).activate(WarmStandbySpec(warm))
    assert ask(qemu, warm, "query-iothreads") == []
    for spec in (cold, warm):
        assert "iothread" not in qemu.host.run("virsh", "dumpxml", "--inactive", spec.id).stdout

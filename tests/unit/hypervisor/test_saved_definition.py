"""The definition in saved memory gets the present limits and connections before the guest continues."""

from itertools import permutations
from xml.etree import ElementTree as ET

import pytest

from girginosvm.core.host.host_types import Acceleration, DiskSpec, DomainSpec, Firmware, Limits, NicSpec
from girginosvm.hypervisor.libvirt.domain_xml import domain_xml
from girginosvm.hypervisor.libvirt.snapshots import _on_this_host


def spec(limits: Limits, bridge: str) -> DomainSpec:
    return DomainSpec(
        id="11111111-2222-4333-8444-555555555555",
        name="web",
        generation=1,
        vcpu=1,
        memory_bytes=1 << 26,
        firmware=Firmware.BIOS,
        acceleration=Acceleration.TCG,
        disks=(DiskSpec("/pool/a", "qcow2", "vda"), DiskSpec("/seed", "raw", "vdb", read_only=True)),
        nics=tuple(NicSpec(f"52:54:00:00:00:0{n}", f"{bridge}{n}", f"gvm{bridge}{n}") for n in (1, 2)),
        serial_log="/log",
        serial_socket="/serial",
        vnc_socket="/vnc",
        limits=limits,
    )


def devices(definition: str) -> list[list[str]]:
    return [
        sorted(ET.canonicalize(ET.tostring(part, encoding="unicode"), strip_text=True) for part in device)
        for device in ET.fromstring(definition).iterfind("devices/*")
    ]


LIMITS = (Limits(), Limits(disk_iops=100, network_mbit_s=8), Limits(disk_mib_s=5, network_mbit_s=80))


@pytest.mark.parametrize(("before", "now"), list(permutations(LIMITS, 2)))
def test_devices_are_those_of_the_present_definition(before: Limits, now: Limits) -> None:
    saved, present = domain_xml(spec(before, "old")), spec(now, "new")
    assert devices(_on_this_host(saved, present)) == devices(domain_xml(present))

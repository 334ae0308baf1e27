"""The XML of a machine: golden texts, libvirt's own schema, hostile input."""

import os
from pathlib import Path
from xml.etree import ElementTree as ET

import msgspec
import pytest
from lxml import etree

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import (
    Acceleration,
    DiskSpec,
    DomainSpec,
    Firmware,
    Limits,
    MigrationSpec,
    NicSpec,
    ObservedNic,
    PowerState,
)
from girginosvm.core.host.tuning_types import GuestLayout, IoOptions, Pinning, Tuning
from girginosvm.hypervisor.libvirt.domain_xml import (
    DomainMetadata,
    disk_xml,
    domain_xml,
    metadata_text,
    parse_domain,
    set_disk_path,
    sockets_and_logs,
)
from girginosvm.hypervisor.libvirt.migration import target_xml

_GOLDEN = Path(__file__).parents[2] / "golden" / "xml"
_SCHEMA = Path("/usr/share/libvirt/schemas/domain.rng")
_ID = "0192f0c1-1111-7222-8333-444455556666"

BIOS = DomainSpec(
    id=_ID,
    name="web01",
    generation=3,
    vcpu=4,
    memory_bytes=8 << 30,
    firmware=Firmware.BIOS,
    acceleration=Acceleration.TCG,
    disks=(
        DiskSpec("/srv/pool/web01.qcow2", "qcow2", "vda", serial="root"),
        DiskSpec("/srv/seeds/web01.iso", "raw", "vdb", read_only=True),
    ),
    nics=(NicSpec("52:54:00:00:00:01", "br-vsw", "gvm0192f0c1a", ("198.51.100.10",)),),
    serial_log="/srv/log/web01.log",
    serial_socket="/run/vm/web01.serial",
    vnc_socket="/run/vm/web01.vnc",
)
UEFI = msgspec.structs.replace(
    BIOS,
    firmware=Firmware.UEFI,
    acceleration=Acceleration.KVM,
    title="Web server",
    epoch=2,
    nics=(NicSpec("52:54:00:00:00:02", "br9", "gvm0192f0c1b", mtu=9000),),
)
BLOCK_DEVICE = msgspec.structs.replace(BIOS, disks=(DiskSpec("/dev/drbd5", "raw", "vda", serial="root"),))
LIMITS = Limits(disk_iops=500, disk_mib_s=20, network_mbit_s=100)
LIMITED = msgspec.structs.replace(BIOS, limits=LIMITS, iso="/srv/images/rescue.qcow2", boots_iso=True)
SPECS = {"bios-tcg": BIOS, "uefi-kvm": UEFI, "block-device": BLOCK_DEVICE, "limits-and-iso": LIMITED}
LAYOUT = GuestLayout(huge_pages=True, numa_nodes=2, threads=2)
TUNING = Tuning(Pinning(numa_node=1, cpus=(4, 12, 5, 13), layout=LAYOUT), IoOptions(file_io="io_uring"))
SPECS["dedicated"] = msgspec.structs.replace(UEFI, memory_bytes=65 << 30, secure_boot=True, tpm=True, tuning=TUNING)


def _is_valid(text: str) -> bool:
    schema = etree.RelaxNG(etree.parse(str(_SCHEMA)))
    valid = schema.validate(etree.fromstring(text.encode()))
    print(schema.error_log)
    return bool(valid)


@pytest.mark.parametrize("name", SPECS)
def test_domain_xml_matches_golden(name: str) -> None:
    if os.environ.get("GOLDEN") == "write":
        (_GOLDEN / f"{name}.xml").write_text(domain_xml(SPECS[name]), encoding="utf-8")
    assert domain_xml(SPECS[name]) == (_GOLDEN / f"{name}.xml").read_text(encoding="utf-8")


@pytest.mark.parametrize("name", SPECS)
def test_domain_xml_is_valid_by_libvirt_schema(name: str) -> None:
    assert _is_valid(domain_xml(SPECS[name]))


def test_disk_element_can_name_a_block_device_and_a_file_again() -> None:
    file, device = (DiskSpec(path, "raw", "vda") for path in ("/srv/web.raw", "/dev/drbd5"))
    element = ET.fromstring(disk_xml(file))
    set_disk_path(element, device.path)
    assert ET.tostring(element, encoding="unicode") == disk_xml(device)
    set_disk_path(element, file.path)
    assert ET.tostring(element, encoding="unicode") == disk_xml(file)


@pytest.mark.parametrize(
    ("vcpu", "threads", "queues"), [(1, "11111", None), (2, "12121", "2"), (8, "12341", "8"), (64, "12341", "16")]
)
def test_io_threads_and_queues_follow_the_vcpus_up_to_a_limit(vcpu: int, threads: str, queues: str | None) -> None:
    disks = tuple(DiskSpec(f"/srv/{letter}", "raw", f"vd{letter}") for letter in "acdef")
    root = ET.fromstring(domain_xml(msgspec.structs.replace(BIOS, vcpu=vcpu, disks=(*disks, BIOS.disks[1]))))
    assert [driver.get("iothread") for driver in root.iterfind("devices/disk/driver")] == [*threads, None]
    assert root.findtext("iothreads") == max(threads)
    assert next((driver.get("queues") for driver in root.iterfind("devices/interface/driver")), None) == queues


def test_sata_and_e1000e_get_no_io_threads_and_no_queues() -> None:
    disks = (msgspec.structs.replace(BIOS.disks[0], bus="sata"), BIOS.disks[1])
    text = domain_xml(msgspec.structs.replace(SPECS["dedicated"], disks=disks, nic_model="e1000e"))
    assert ("iothread" in text, "queue" in text) == (False, False)


def test_libvirt_schema_refuses_invalid_xml() -> None:
    assert not _is_valid(domain_xml(BIOS).replace("discard=", "dispose="))


@pytest.mark.parametrize("name", SPECS)
def test_domain_xml_round_trip(name: str) -> None:
    spec = SPECS[name]
    found = parse_domain(domain_xml(spec), power=PowerState.RUNNING, reason="booted")
    assert (found.id, found.name, found.managed) == (spec.id, "web01-0192f0c1", True)
    assert (found.generation, found.epoch, found.power, found.reason) == (3, spec.epoch, PowerState.RUNNING, "booted")
    assert (found.vcpu, found.memory_bytes, found.firmware) == (4, spec.memory_bytes, spec.firmware)
    assert (found.acceleration, found.disks) == (spec.acceleration, (*spec.disks, *spec.drives))
    assert found.nics == tuple(ObservedNic(nic.mac, nic.bridge, nic.tap, nic.addresses) for nic in spec.nics)
    assert sockets_and_logs(domain_xml(spec)) == (
        ("/run/vm/web01.serial", "/run/vm/web01.vnc"),
        ("/srv/log/web01.log",),
    )


def test_domain_without_metadata_is_unmanaged() -> None:
    found = parse_domain(
        "<domain type='lxc'><name>x</name><uuid>u</uuid><memory unit='MiB'>2</memory><devices/></domain>"
    )
    assert (found.managed, found.generation, found.memory_bytes, found.acceleration) == (False, 0, 2 << 20, None)
    marked = parse_domain("<domain type='kvm'><metadata><o:machine xmlns:o='urn:other' id='x'/></metadata></domain>")
    assert not marked.managed


def test_guest_agent_connected_state_is_parsed() -> None:
    text = (
        "<domain type='qemu'><devices><channel><target name='org.qemu.guest_agent.0' state='{}'/></channel></devices>"
        "</domain>"
    )
    assert parse_domain(text.format("connected")).agent_connected
    assert not parse_domain(text.format("disconnected")).agent_connected


@pytest.mark.parametrize("title", ['"><disk type="file"/>', "a & b <c>", "]]>", "-v", "Türkçe başlık"])
def test_domain_xml_escapes_markup(title: str) -> None:
    text = domain_xml(msgspec.structs.replace(BIOS, title=title))
    root = ET.fromstring(text)
    assert root.findtext("title") == title
    assert len(root.findall("devices/disk")) == 2
    assert _is_valid(text)


@pytest.mark.parametrize("field", ["name", "title", "serial_log", "serial_socket", "vnc_socket", "id"])
@pytest.mark.parametrize("letter", ["\n", "\r", "\t", "\0", "\x1b", "\x85", "\u2028", "\ud800", "\ufffe"])
def test_domain_xml_refuses_control_characters(field: str, letter: str) -> None:
    spec = msgspec.structs.replace(BIOS, **{field: f"a{letter}b"})
    with pytest.raises(HostError) as caught:
        domain_xml(spec)
    assert caught.value.code == "domain-unwritable"


@pytest.mark.parametrize("name", ["a/b", "../../etc/x", ".hidden"])
def test_domain_name_like_path_is_refused(name: str) -> None:
    with pytest.raises(HostError, match="not a valid name for a libvirt domain"):
        domain_xml(BIOS, name=name)


@pytest.mark.parametrize("tap", ["", "vnet0", "vif3", "macvtap0", "gvm4567890123456"])
def test_tap_name_that_libvirt_replaces_is_refused(tap: str) -> None:
    nics = (NicSpec("52:54:00:00:00:01", "br0", tap),)
    with pytest.raises(HostError, match="not a valid name for a network interface"):
        domain_xml(msgspec.structs.replace(BIOS, nics=nics))


def test_metadata_text_has_no_namespace_prefix() -> None:
    assert (
        metadata_text("i<d", DomainMetadata(4, reboots=2))
        == '<machine id="i&lt;d" generation="4" epoch="0" reboots="2" />'
    )


def test_migration_changes_only_the_tuning_that_depends_on_the_host() -> None:
    there = Tuning(Pinning(numa_node=0, cpus=(1, 2, 3, 4), layout=LAYOUT), IoOptions())
    source = domain_xml(SPECS["dedicated"])
    moved = ET.fromstring(target_xml(source, MigrationSpec(vm=_ID, generation=3, disks={}, tuning=there)))
    ET.indent(moved)
    expected = domain_xml(msgspec.structs.replace(SPECS["dedicated"], tuning=there))
    assert ET.canonicalize(ET.tostring(moved)) == ET.canonicalize(expected)
    assert 'cache="none"' in expected
    assert "cputune" not in target_xml(source, MigrationSpec(vm=_ID, generation=3, disks={}))


@pytest.mark.parametrize(
    ("vendor", "threads", "model", "count"),
    [("AMD", 2, "host", 1), ("AMD", 1, "host", 0), ("Intel", 2, "host", 0), ("AMD", 2, "Westmere", 0)],
)
def test_guest_with_threads_gets_topoext_from_an_amd_host(vendor: str, threads: int, model: str, count: int) -> None:
    pinning = msgspec.structs.replace(TUNING.pinning, layout=GuestLayout(threads=threads))
    text = domain_xml(msgspec.structs.replace(UEFI, cpu_model=model, tuning=Tuning(pinning, TUNING.io)), vendor=vendor)
    assert (text.count('<feature policy="require" name="topoext" />'), _is_valid(text)) == (count, True)

"""The hardware of a VM is read from the OVF of VMware, VirtualBox and our own export."""

from __future__ import annotations

import io
import tarfile

import msgspec
import pytest

from girginosvm.core.errors import Invalid
from girginosvm.core.host.host_types import ImageFacts
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.backup.vm_backup.manifest import SavedNic, VmSpec
from girginosvm.features.transfer.vm_export.ova import frame
from girginosvm.hypervisor.storage.image_files.ovf_machine import parse_machine
from tests.support.import_files import envelope, item, virtualbox_ovf, vmware_ovf


def test_vmware() -> None:
    hardware = item(1, ResourceSubType="vmware.vtpm")
    hardware += item(1, ResourceSubType="vmware.pci.passthrough", ElementName="GPU")
    hardware += item(15, ResourceSubType="vmware.cdrom.remotepassthrough")
    vm, _ = parse_machine(vmware_ovf("a", os_type="windows2019srv_64Guest", firmware="efi", hardware=hardware))
    assert (vm.name, vm.vcpu, vm.memory_bytes) == ("web", 2, 512 * MIB)
    assert (vm.os, vm.firmware, vm.has_tpm, vm.has_secure_boot) == ("windows", "uefi", True, False)
    assert [(nic.network, nic.mac) for nic in vm.nics] == [("VM Network", "00:50:56:ab:00:01")]
    assert [remark.text.rpartition(": ")[2] for remark in vm.remarks] == [
        "the device GPU is not imported",
        "scsi, vmxnet3",
    ]


def test_virtualbox() -> None:
    vm, disks = parse_machine(virtualbox_ovf("a"))
    assert (vm.name, vm.vcpu, vm.memory_bytes, disks[0].name) == ("web", 4, 4 * GIB, "a")
    assert (vm.os, vm.firmware, vm.has_tpm) == ("windows", "uefi", True)
    assert [(nic.network, nic.mac) for nic in vm.nics] == [("NAT", "08:00:27:aa:00:01"), ("eno1", "08:00:27:aa:00:03")]


@pytest.mark.parametrize(("system", "tpm"), [("linux", False), ("windows", True)])
def test_own_export(system: str, tpm: bool) -> None:
    nic = SavedNic(number=0, network="lan", mac="52:54:00:00:00:01")
    spec = VmSpec(id="1", name="db", project="p", vcpu=3, memory_bytes=GIB, firmware="uefi", disks=(), nics=(nic,))
    spec = msgspec.structs.replace(
        spec, options=msgspec.structs.replace(spec.options, secure_boot=True, os=system, tpm=tpm)
    )
    archive = b"".join(frame(spec, [ImageFacts(format="vmdk", sha256="0", file_bytes=0, virtual_bytes=GIB)] * 16, 0))
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        vm, disks = parse_machine(tar.extractfile("db.ovf").read())
    assert (vm.name, vm.vcpu, vm.memory_bytes, vm.os, vm.nics[0].network) == ("db", 3, GIB, system, "lan")
    assert (vm.has_secure_boot, vm.has_tpm) == (True, tpm)
    assert [remark.text.rpartition("the source has: ")[2] for remark in vm.remarks] == ["scsi, e1000"]
    assert [disk.name for disk in disks] == [f"db-disk{number}.vmdk" for number in range(16)]


@pytest.mark.parametrize(("codec", "declared"), [("utf-8-sig", "utf-8"), ("utf-16", "UTF-16"), ("cp1254", "cp1254")])
def test_encoding_and_line_ends_do_not_matter(codec: str, declared: str) -> None:
    text = vmware_ovf("ağ.vmdk").decode()
    other = text.replace("UTF-8", declared).replace("\n", "\r\n").encode(codec)
    assert parse_machine(other) == parse_machine(text.encode())


@pytest.mark.parametrize(("unit", "count"), [("byte * 2^30", 2), ("KiloBytes", 2 << 20), ("MB", 2048), ("", 2048)])
def test_memory_is_that_of_the_default_size(unit: str, count: int) -> None:
    sizes = '<Configuration ovf:id="s"/><Configuration ovf:id="m" ovf:default="true"/>'
    items = "".join(item(4, attributes=other, VirtualQuantity=1) for other in ('configuration="s"', 'bound="min"'))
    items += item(4, attributes='ovf:configuration="m l"', AllocationUnits=unit, VirtualQuantity=count)
    assert parse_machine(envelope((), items, sizes))[0].memory_bytes == 2 * GIB


@pytest.mark.parametrize("is_general_first", [True, False])
def test_item_of_the_default_size_overrides_the_general_one(is_general_first: bool) -> None:
    general = item(3, InstanceID=1, VirtualQuantity=1) + item(4, InstanceID=2, AllocationUnits="GB", VirtualQuantity=1)
    general += item(10, InstanceID=3, Connection="lan")
    large = "".join(
        item(kind, attributes='configuration="l"', InstanceID=kind - 2, VirtualQuantity=4) for kind in (3, 4)
    )
    large += item(10, attributes='configuration="l"', InstanceID=3, Connection="dmz")
    sizes = '<Configuration ovf:id="s"/><Configuration ovf:id="l" ovf:default="true"/>'
    vm, _ = parse_machine(envelope((), general + large if is_general_first else large + general, sizes))
    assert (vm.vcpu, vm.memory_bytes, [nic.network for nic in vm.nics]) == (4, 4 * GIB, ["dmz"])
    assert [remark.text for remark in vm.remarks] == ["the VM gets the size l of the OVF, and not: s"]


def test_disks_and_settings_of_other_sizes_are_left_out() -> None:
    items = "".join(
        item(17, attributes=f'configuration="{size}"', InstanceID=10 + n, HostResource=f"ovf:/disk/vmdisk{disk}")
        for n, (size, disk) in enumerate([("s", 0), ("l", 0), ("l", 1), ("l", 2)])
    )
    items += '<Item configuration="l"><Config key="nestedHVEnabled" value="true"/></Item>'
    vm, disks = parse_machine(envelope(("both", "large", "", "loose"), items, '<Configuration id="s"/>'))
    assert ([disk.name for disk in disks], vm.kept.nested) == (["both", "loose"], False)


def test_disks_are_ordered_by_controller_and_place_without_cds() -> None:
    items = item(6, InstanceID=3, Address=1) + item(6, InstanceID=4, Address=0)
    for number, (kind, parent, place) in enumerate([(17, 3, 0), (17, 4, 10), (17, 4, 2), (15, 4, 0)], 1):
        items += item(kind, Parent=parent, AddressOnParent=place, HostResource=f"ovf:/disk/vmdisk{number}")
    _, disks = parse_machine(envelope(("loose", "c", "b", "a", "cd"), items))
    assert [disk.name for disk in disks] == ["a", "b", "c", "loose"]


def test_settings_are_kept_or_named() -> None:
    system = item(10, AutomaticAllocation="true") + item(10, AutomaticAllocation="false") + item(21, ElementName="COM1")
    system += '<Config key="nestedHVEnabled" value="true"/><Config key="flags.vbsEnabled" value="false"/>'
    system += '<Config key="vPMCEnabled" value="true"/>'
    system += "<AnnotationSection><Annotation>Shop</Annotation></AnnotationSection><BootOrderSection/>"
    vm, _ = parse_machine(envelope((), system + '<ProductSection><Property key="pin" value="1"/></ProductSection>'))
    assert (vm.kept.notes, [link.is_connected for link in vm.kept.links]) == ("Shop", [True, False])
    assert vm.kept.nested
    assert [remark.text for remark in vm.remarks] == [
        "the device COM1 is not imported",
        "these settings are not taken over: bootordersection, vPMCEnabled, Property pin",
    ]


@pytest.mark.parametrize(("value", "mib"), [("", 3), ('<Value configuration="s m" value="5"/>', 5)])
@pytest.mark.parametrize("reference", [b"size", b"app.size"])
def test_size_of_a_disk_is_the_default_of_its_property(reference: bytes, value: str, mib: int) -> None:
    product = f'<ProductSection class="app"><Property key="size" value="3">{value}</Property></ProductSection>'
    text = envelope(("",), product, '<Configuration id="m"/>').replace(b'capacity="2"', b'capacity="${%b}"' % reference)
    assert parse_machine(text)[1][0].capacity_bytes == mib * MIB


def test_windows_is_recognized_in_the_sections_of_ovf_0_9() -> None:
    system = b'<Section xsi:type="ovf:OperatingSystemSection_Type" ovf:id="67"/>'
    assert parse_machine(b"<Envelope><Content>%b</Content></Envelope>" % system)[0].os == "windows"


def test_nvdimm_is_no_disk() -> None:
    memory = item(20, ResourceSubType="vmware.nvdimm.device", ElementName="NVDIMM 1", HostResource="ovf:/disk/vmdisk0")
    vm, disks = parse_machine(envelope(("memory", "system"), memory))
    assert ([disk.name for disk in disks], vm.remarks[0].text) == (["system"], "the device NVDIMM 1 is not imported")


REFUSED = {
    "entities": b'<!DOCTYPE a [<!ENTITY b "c">]><a>&b;</a>',
    "cannot be read": vmware_ovf("a")[:-5],
    "2 VMs": envelope((), "", "<VirtualSystem/>"),
    "'pages' is not understood": envelope((), item(4, AllocationUnits="pages", VirtualQuantity=1)),
    "does not list it": envelope((), item(17, HostResource="ovf:/disk/other")),
    "more than 256": envelope((), item(10) * 257),
}


@pytest.mark.parametrize("reason", REFUSED)
def test_unusable_description_is_refused(reason: str) -> None:
    with pytest.raises(Invalid, match=reason):
        parse_machine(REFUSED[reason])

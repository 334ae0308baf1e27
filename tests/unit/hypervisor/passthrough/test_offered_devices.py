"""Hardware that QEMU cannot emulate for ``tests/e2e/test_passthrough.py``, in a directory like sysfs."""

import pytest

from girginosvm.hypervisor.passthrough.driver import read_hardware
from girginosvm.hypervisor.passthrough.rules import assess

FIRST, SECOND, OTHER = "0000:41:00.0", "0000:41:00.1", "0000:42:00.0"


def link(path, target):
    target.mkdir(parents=True, exist_ok=True)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to(target)
    return target


def add(sysfs, address, pci_class, *, group=7, driver="", child="", **files):
    device = link(sysfs / "bus/pci/devices" / address, sysfs / "devices/pci0000:40" / address)
    for name, text in ({"vendor": "0x10de", "device": "0x2235", "class": f"0x{pci_class}00"} | files).items():
        (device / name).write_text(f"{text}\n")
    if group is not None:
        link(device / "iommu_group", sysfs / f"kernel/iommu_groups/{group}")
    if driver:
        link(device / "driver", sysfs / "bus/pci/drivers" / driver)
    return link(sysfs / "class" / child, device / child) if child else device


def first_device(sysfs):
    return assess(read_hardware(sysfs, {"uplink"}))[0].device


def test_gpu_goes_to_a_vm_with_its_sound_and_without_its_bridge(tmp_path):
    add(tmp_path, "0000:40:01.0", "0604", driver="pcieport")
    add(tmp_path, FIRST, "0300", driver="vfio-pci", boot_vga=1)
    add(tmp_path, SECOND, "0403", driver="snd_hda_intel")
    gpu, sound = (found.device for found in assess(read_hardware(tmp_path, ())))
    assert (gpu.reason, gpu.companions, str(sound.reason)) == (
        None,
        (SECOND,),
        f"it goes to a VM together with {FIRST}",
    )


@pytest.mark.parametrize(
    ("pci_class", "facts", "reason"),
    [
        ("0302", {"group": None}, "IOMMU of the host is off"),
        ("0302", {"driver": "nvidia"}, "graphics driver nvidia"),
        ("0300", {"boot_vga": 1}, "console"),
        ("0108", {"child": "nvme/nvme0"}, "disk nvme0"),
        ("0c04", {"child": "fc_host/host3"}, "host3"),
        ("0107", {"child": "block/sda"}, "disk sda"),
        ("0200", {"child": "net/uplink"}, "interface uplink"),
        ("0200", {"sriov_numvfs": 4}, "has virtual functions"),
    ],
)
def test_device_is_not_offered(tmp_path, pci_class, facts, reason):
    add(tmp_path, FIRST, pci_class, **facts)
    assert reason in str(first_device(tmp_path).reason)


def test_idle_port_is_offered_until_the_other_one_of_its_group_joins_a_bond(tmp_path):
    add(tmp_path, FIRST, "0200", group=0, driver="igb", child="net/eth0")
    other = add(tmp_path, SECOND, "0200", group=0, driver="igb", child="net/eth1")
    assert first_device(tmp_path).reason is None
    link(other / "upper_bond0", tmp_path / "devices/virtual/net/bond0")
    assert str(first_device(tmp_path).reason) == f"it shares its IOMMU group with {SECOND}, which the host uses"


@pytest.mark.parametrize(("address", "pci_class"), [(OTHER, "0302"), (SECOND, "0c05")])
def test_group_with_another_card_or_the_chipset_is_not_offered(tmp_path, address, pci_class):
    add(tmp_path, FIRST, "0302")
    add(tmp_path, address, pci_class)
    assert address in str(first_device(tmp_path).reason)


def test_virtual_function_is_offered_only_while_its_card_has_a_link(tmp_path):
    port = add(tmp_path, OTHER, "0200", group=1, child="net/uplink")
    link(add(tmp_path, FIRST, "0200") / "physfn", port.parents[1])
    assert str(first_device(tmp_path).reason) == f"its card {OTHER} has no link"
    (port / "carrier").write_text("1\n")
    assert first_device(tmp_path).reason is None

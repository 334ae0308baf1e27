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


def add(sysfs, address, pci_class, *, group=7, driver="", child="", is_onboard=False, **files):
    parent = sysfs / "devices/pci0000:40" / ("" if is_onboard else "0000:40:1e.0")
    device = link(sysfs / "bus/pci/devices" / address, parent / address)
    for name, text in ({"vendor": "0x10de", "device": "0x2235", "class": f"0x{pci_class}00"} | files).items():
        (device / name).write_text(f"{text}\n")
    if group is not None:
        link(device / "iommu_group", sysfs / f"kernel/iommu_groups/{group}")
    if driver:
        link(device / "driver", sysfs / "bus/pci/drivers" / driver)
    return link(sysfs / "class" / child, device / child) if child else device


def first_device(sysfs):
    return assess(read_hardware(sysfs, {"uplink"}))[0].device


def reasons(sysfs, *, detaches=False):
    found = assess(read_hardware(sysfs, ()), detaches=detaches)
    return {each.device.address: str(each.device.reason or "") for each in found}


def test_gpu_goes_to_a_vm_with_its_sound_and_without_its_bridge(tmp_path):
    add(tmp_path, "0000:40:01.0", "0604", driver="pcieport")
    add(tmp_path, FIRST, "0300", driver="vfio-pci", boot_vga=1)
    add(tmp_path, SECOND, "0403", driver="vfio-pci")
    gpu, sound = (found.device for found in assess(read_hardware(tmp_path, ())))
    assert (gpu.reason, gpu.companions, str(sound.reason)) == (
        None,
        (SECOND,),
        f"it is passed to a VM together with {FIRST}",
    )


@pytest.mark.parametrize(
    ("pci_class", "facts", "reason"),
    [
        ("0302", {"group": None}, "IOMMU of the host is off"),
        ("0302", {"driver": "nvidia"}, "bound to the host's driver nvidia"),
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


@pytest.mark.parametrize("pci_class", ["0200", "0207", "0403", "0880", "0c03", "1200"])
def test_card_is_free_only_without_a_driver_of_the_host(tmp_path, pci_class):
    for number, driver in enumerate(("", "vfio-pci", "mlx5_vfio_pci", "pci-stub", "ixgbe")):
        add(tmp_path, f"0000:4{number}:00.0", pci_class, group=number, driver=driver)
    *free, used = reasons(tmp_path).values()
    assert free == [""] * 4
    assert used.endswith("driverctl set-override 0000:44:00.0 vfio-pci")


def test_idle_port_is_detached_on_request_until_the_other_one_of_its_group_joins_a_bond(tmp_path):
    add(tmp_path, FIRST, "0200", group=0, driver="igb", child="net/eth0")
    other = add(tmp_path, SECOND, "0200", group=0, driver="igb", child="net/eth1")
    assert "host's driver igb;" in reasons(tmp_path)[FIRST]
    assert reasons(tmp_path, detaches=True)[FIRST] == ""
    link(other / "upper_bond0", tmp_path / "devices/virtual/net/bond0")
    assert reasons(tmp_path, detaches=True)[FIRST] == f"it shares its IOMMU group with {SECOND}, which the host uses"


@pytest.mark.parametrize("detaches", [False, True])
@pytest.mark.parametrize(
    ("pci_class", "driver", "is_free"),
    [
        ("0600", "", True),  # the dummy host bridge of AMD processors
        ("0604", "pcieport", True),
        ("0200", "pci-stub", True),
        ("0200", "", True),
        ("0604", "shpchp", False),
        ("0c05", "i801_smbus", False),
        ("0200", "igb", False),
    ],
)
def test_other_device_of_a_group_counts_only_with_a_driver_of_the_host(tmp_path, pci_class, driver, is_free, detaches):
    add(tmp_path, "0000:40:03.0", pci_class, driver=driver, is_onboard=True)
    add(tmp_path, FIRST, "0302", driver="vfio-pci")
    gpu = next(
        each.device for each in assess(read_hardware(tmp_path, ()), detaches=detaches) if each.device.address == FIRST
    )
    reason = "None" if is_free else "it shares its IOMMU group with 0000:40:03.0, which the host uses"
    assert (str(gpu.reason), gpu.companions) == (reason, ())


@pytest.mark.parametrize(
    ("drivers", "offered"),
    [(("", ""), FIRST), (("", "vfio-pci"), OTHER), (("pci-stub", ""), OTHER), (("vfio-pci", "vfio-pci"), FIRST)],
)
def test_only_one_card_of_a_group_is_offered(tmp_path, drivers, offered):
    for address, driver in zip((FIRST, OTHER), drivers, strict=True):
        add(tmp_path, address, "0302", driver=driver)
    found = reasons(tmp_path)
    assert (found.pop(offered), *found.values()) == ("", f"it shares its IOMMU group with another device, {offered}")


@pytest.mark.parametrize(("driver", "detaches"), [("", False), ("vfio-pci", False), ("idle", True)])
def test_all_functions_of_a_gpu_with_usb_c_go_to_a_vm_with_it(tmp_path, driver, detaches):
    add(tmp_path, FIRST, "0300", driver="vfio-pci")
    for number, pci_class in enumerate(("0403", "0c03", "0c80"), 1):
        add(tmp_path, f"{FIRST[:-1]}{number}", pci_class, driver=driver)
    assert list(reasons(tmp_path, detaches=detaches).values()) == [
        "",
        *[f"it is passed to a VM together with {FIRST}"] * 3,
    ]


def test_disk_behind_a_bridge_of_the_group_does_not_count_in_another_group(tmp_path):
    add(tmp_path, "0000:40:1e.0", "0604", driver="pcieport", is_onboard=True)
    add(tmp_path, "0000:40:1e.1", "0200", is_onboard=True)
    add(tmp_path, FIRST, "0108", group=8, driver="nvme", child="nvme/nvme0")
    assert reasons(tmp_path)["0000:40:1e.1"] == ""


def test_gpu_whose_sound_the_host_has_names_the_command_for_that(tmp_path):
    add(tmp_path, FIRST, "0300", driver="vfio-pci")
    add(tmp_path, SECOND, "0403", driver="snd_hda_intel")
    assert reasons(tmp_path)[FIRST].endswith(f"driverctl set-override {SECOND} vfio-pci")


def test_part_of_the_chipset_is_listed_and_given_to_a_vm_only_if_it_is_bound_to_vfio(tmp_path):
    add(tmp_path, "0000:00:04.0", "0880", group=1, driver="vfio-pci", is_onboard=True)
    add(tmp_path, "0000:00:05.0", "0880", group=2, is_onboard=True)
    add(tmp_path, "0000:00:1f.5", "0c80", is_onboard=True)  # it leads to the firmware of the host
    add(tmp_path, "0000:00:1f.6", "0200", is_onboard=True)
    found = [
        (each.device.address, each.device.reason, each.device.companions)
        for each in assess(read_hardware(tmp_path, ()))
    ]
    assert found == [("0000:00:04.0", None, ()), ("0000:00:1f.6", None, ())]


def test_usb_network_adapter_is_not_free_while_its_driver_has_it(tmp_path):
    device = link(tmp_path / "bus/usb/devices/1-2", tmp_path / "devices/usb1/1-2")
    (device / "bDeviceClass").write_text("00\n")
    link(device / "1-2:1.0/driver", tmp_path / "bus/usb/drivers/r8152")
    assert reasons(tmp_path) == {"usb-1-2": ""}
    (device / "1-2:1.0/net").mkdir()
    assert "network driver r8152" in reasons(tmp_path)["usb-1-2"]


def test_virtual_function_is_offered_only_while_its_card_has_a_link(tmp_path):
    port = add(tmp_path, OTHER, "0200", group=1, child="net/uplink")
    link(add(tmp_path, FIRST, "0200", driver="igbvf") / "physfn", port.parents[1])
    assert str(first_device(tmp_path).reason) == f"its card {OTHER} has no link"
    (port / "carrier").write_text("1\n")
    assert first_device(tmp_path).reason is None

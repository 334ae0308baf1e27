"""What a foreign domain loses in a conversion, and what prevents one."""

from xml.etree import ElementTree as ET

import pytest

from girginosvm.hypervisor.foreign_definition import data_targets, find_losses, find_obstacles

FLAGS = {"has_autostart": False, "has_saved_memory": False, "has_snapshots": False}


def domain(devices: str = "", *, boot: str = "", others: str = "") -> ET.Element:
    return ET.fromstring(
        f"<domain><name>old</name><os><type arch='x86_64' machine='pc-q35-9.2'/>{boot}</os>{others}<devices>"
        f"<disk type='file' device='disk'><target dev='vda' bus='virtio'/></disk>{devices}</devices></domain>"
    )


def test_plain_domain_loses_nothing() -> None:
    root = domain(
        "<serial/><rng/><interface><model type='virtio'/><driver queues='2'/></interface>",
        boot="<nvram>/var/lib/libvirt/qemu/nvram/old_VARS.fd</nvram>",
        others="<iothreads>1</iothreads>",
    )
    assert [*find_losses(root), *find_obstacles(root, **FLAGS)] == []


def test_each_unknown_element_is_named_without_its_secrets() -> None:
    root = domain(
        "<hostdev type='pci'/><graphics type='spice' passwd='secret'/><serial/><serial type='tcp'/>"
        "<interface><model type='virtio'/><vlan/></interface>",
        others="<cputune/><features><acpi/><viridian/></features>",
    )
    assert [loss.values["element"] for loss in find_losses(root)] == [
        *("<cputune>", "<viridian>", "<hostdev type='pci'>", "<graphics type='spice'>", "<serial type='tcp'>", "<vlan>")
    ]


def test_boot_disk_comes_first_and_drives_are_left_out() -> None:
    root = domain(
        "<disk device='cdrom'><target dev='sda'/><boot order='1'/></disk>"
        "<disk device='disk'><target dev='sdb' bus='sata'/><boot order='2'/></disk>"
    )
    assert data_targets(root) == ("sdb", "vda")
    assert [loss.values for loss in find_losses(root)] == [{"target": "sda"}, {"device": "sdb", "model": "sata"}]


@pytest.mark.parametrize(
    ("root", "flag", "words"),
    [
        (domain("<disk type='network' device='disk'/>"), "", "type='network'"),
        (domain("<disk><source><encryption/></source></disk>"), "", "<encryption>"),
        (domain("<tpm><backend type='passthrough'/></tpm>"), "", "passthrough"),
        (domain(boot="<kernel/>"), "", "<kernel>"),
        (domain(boot="<nvram>/srv/vars.fd</nvram>"), "", "old_VARS.fd"),
        (domain(), "has_saved_memory", "saved its memory"),
        (domain(), "has_snapshots", "snapshot-delete old"),
    ],
)
def test_obstacle_is_named(root: ET.Element, flag: str, words: str) -> None:
    (obstacle,) = find_obstacles(root, **{name: name == flag for name in FLAGS})
    assert words in obstacle.text

"""A setting of a source is either kept within the bounds of `vm set`, or named."""

from xml.etree.ElementTree import fromstring

import msgspec
import pytest

from girginosvm.core.converter.settings import Known, Settings
from girginosvm.core.host.host_types import Link
from girginosvm.daemon.converter import esxi_settings, libvirt_settings, proxmox_settings
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.hypervisor.storage.image_files import ovf_settings


def said(settings):
    return "; ".join(remark.text for remark in settings.remarks())


@pytest.mark.parametrize(
    ("first", "second", "kept", "named"),
    [
        ("500", "500", 500, ""),
        ("", "0", 0, ""),
        ("500", "", 0, "a"),
        ("500", "600", 0, "a, b"),
        *((text, text, 0, "a, b") for text in ("0.2", "10000001", "inf", "-1")),
    ],
)
def test_limit_is_kept_only_if_all_devices_can_have_it(first, second, kept, named):
    settings = Settings()
    settings.keep_limit("disk_iops", {"a": first, "b": second})
    assert (settings.kept.limits.disk_iops, said(settings).partition(": ")[2]) == (kept, named)


def test_kept_labels_are_valid_for_vm_set():
    settings = Settings()
    settings.keep_labels(notes="a\x1b\r\n" + "ş" * 5000, tags=["c++", "0", *map(str, range(33))])
    request = msgspec.convert({"vm": "web", "tags": settings.kept.tags, "notes": settings.kept.notes}, ChangeVm)
    assert (request.tags, request.notes) == (tuple(map(str, range(32))), "a\n" + "ş" * 3998)
    assert said(settings).endswith("cut after 4000 characters; these settings are not taken over: tags.c++, tags.32")


def test_many_and_long_names_give_a_short_remark_that_counts_the_rest():
    settings = Settings()
    settings.lose_unknown({f"{number}{'a' * 10**4}": "secret" for number in range(100)}, Known("name"))
    assert (said(settings).endswith(", +40"), len(said(settings)) < 4000) == (True, True)


def test_chosen_first_disk_stays_first_in_the_boot_order_and_wrong_vlans_are_named():
    settings = Settings()
    settings.keep_boot_order(["net0", "c", "skipped", "a"], ["b", "a", "c", "d"])
    settings.keep_link(is_connected=False, vlans="1-4095", name="net0.trunks")
    assert (settings.kept.boot_disks, settings.kept.links) == ((0, 2, 1), (Link(is_connected=False),))
    assert said(settings).endswith(": net0.trunks")


@pytest.mark.parametrize("is_asked_for", [True, False])
def test_nested_virtualization_is_kept_only_if_the_source_asks_for_it(is_asked_for):
    word, policy, sign = ("TRUE", "require", "+") if is_asked_for else ("FALSE", "disable", "-")
    domain = f"<domain><cpu mode='host-passthrough'><feature policy='{policy}' name='vmx'/></cpu></domain>"
    sources = (
        esxi_settings.read_settings({"vhv.enable": word}, (), ()),
        ovf_settings.read_settings(fromstring(f"<system><config key='nestedHVEnabled' value='{word}'/></system>"), ()),
        libvirt_settings.read_settings(fromstring(domain), {}, ()),
        proxmox_settings.read_settings({"cpu": f"host,flags=+aes;{sign}nested-virt"}, {}, {}),
    )
    assert [settings.kept.nested for settings in sources] == [is_asked_for] * 4
    assert [said(settings) for settings in sources[:2]] == ["", ""]

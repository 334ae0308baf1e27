"""Which VMs of a host a request means, and what they are called."""

import pytest

from girginosvm.core.converter.remote_jobs import ListedVm
from girginosvm.core.errors import Invalid
from girginosvm.features.transfer.host_import.requests import MAX_VMS, ScanImportHost
from girginosvm.features.transfer.host_import.selection import select

NAMES = ("Muhasebe (İş) Işık", "web", "WEB", "数据库", "db.example.org", "x" * 90)
LISTED = [ListedVm(str(n), name, str(n)) for n, name in enumerate(NAMES, 100)]


def chosen(listed=LISTED, **fields):
    return select(listed, ScanImportHost(source="proxmox://pve1.invalid", **fields))


def test_names_become_valid_and_distinct():
    expected = ["muhasebe-is-isik", "web-101", "web-102", "vm-103", "db-example-org", "x" * 63]
    assert [vm.name for vm in chosen()] == expected


def test_name_in_another_script_is_not_reduced_to_its_digits():
    names = ("Сервер 1С", "数据库01", "服务器01", "2024", "Сервер db")
    listed = [ListedVm(str(n), name, str(n)) for n, name in enumerate(names, 5)]
    assert [vm.name for vm in chosen(listed)] == ["vm-5", "vm-6", "vm-7", "2024", "db"]
    of_libvirt = [vm.name for vm in chosen([ListedVm(name, name, name) for name in names[:3]])]
    assert (len(set(of_libvirt)), {name[:3] for name in of_libvirt}) == (3, {"vm-"})


def test_vms_are_found_by_id_or_name_and_come_in_the_given_order():
    found = chosen(vms=(" DB.example.org = Shop,101,", "101"), addresses=("104=192.0.2.4", "104=1=2001:db8::4"))
    assert [vm[1:3] for vm in found] == [("shop", ("192.0.2.4", "1=2001:db8::4")), ("web-101", ())]
    assert len(chosen(vms=("104=shop",), all=True)) == len(NAMES)


def test_firewall_of_one_vm_replaces_that_of_all():
    found = chosen(vms=("100,104",), firewall="ssh-only", firewalls=("db.example.org = Web",))
    assert [vm.firewall for vm in found] == ["ssh-only", "web"]
    for entries in (("104=http",), ("101=web",), ("web",), ("104=web", "104=db")):
        with pytest.raises(Invalid):
            chosen(vms=("100,104",), firewalls=entries)


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"vms": ("web",)}, "use the ID"),
        ({"vms": ("100=a b",)}, "cannot be the name"),
        ({"vms": ("100",), "addresses": ("101=192.0.2.4",)}, "for a chosen VM"),
        ({"addresses": ("192.0.2.4",)}, "VM=ADDRESS"),
        ({"listed": [ListedVm(str(n), "", str(n)) for n in range(MAX_VMS + 1)]}, "at most 500"),
    ],
)
def test_unclear_choice_is_refused(fields, text):
    with pytest.raises(Invalid, match=text):
        chosen(**fields)

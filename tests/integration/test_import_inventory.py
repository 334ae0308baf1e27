"""The VMs of a whole host are listed and described over a real SSH server."""

import pytest
from msgspec.structs import replace

from girginosvm.core.converter.addresses import parse_host
from girginosvm.core.converter.remote_jobs import CopyRemote, DescribeSeveral, ListRemote
from girginosvm.core.converter.settings import StartPlace
from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.parsing.units import MIB
from girginosvm.daemon.worker.jobs.remote_imports import copy_remote, describe_several, list_remote
from tests.integration import test_remote_sources as sources
from tests.integration.test_remote_sources import describe, new_disk, write
from tests.support.import_sources import run

pytestmark = pytest.mark.host
server, host = sources.server, sources.host


def scan(host, scheme):
    source = replace(host.source(host.url("proxmox", 100)), address=parse_host(host.url(scheme, "")))
    listed = list_remote(ListRemote(source), lambda *_: None)
    found = describe_several(DescribeSeveral(source, tuple(vm.path for vm in listed)), lambda *_: None)
    results = [each.vm.disk_storages if each.vm else each.problem.code for each in found]
    return [(vm.id, vm.name, result) for vm, result in zip(listed, results, strict=True)]


def test_proxmox_lists_damaged_vms_and_containers_beside_the_others(host):
    assert scan(host, "proxmox") == []
    host.add_numbered_vm(1000, new_disk(host))
    host.add_numbered_vm(101, host.state / "lost.raw")
    host.write("pve/qemu-server/102.conf", "\0\xff")
    host.write("pve/nodes/pve1/lxc/200.conf", "hostname: dns\r\n")
    assert scan(host, "proxmox") == [
        ("101", "vm101", "import-source-missing"),
        ("102", "vm-102", "import-unsupported"),
        ("200", "dns", "import-unsupported"),
        ("1000", "vm1000", ("local",)),
    ]


def test_esxi_names_the_datastore_also_for_its_uuid(host):
    host.use_busybox()
    host.add_esxi_vm(new_disk(host), config='scsi0:0.fileName = "/vmfs/volumes/5f3a-01/web/web.vmdk"')
    others = "Skipping invalid VM '8'\n9   a [b] c   [data store] a [b] c/a [b] c.vmx   otherGuest   vmx-19   \n"
    host.write("registered", others + (host.state / "registered").read_text())
    unreadable = [("8", "vm-8", "import-source-invalid"), ("9", "a [b] c", "import-source-missing")]
    assert scan(host, "esxi") == [("7", "web [old]", ("data store",)), *unreadable]


@pytest.mark.parametrize("name", ["[prod] shop", "a  [b] c", "old.vmx copy"])
def test_esxi_lists_names_that_look_like_parts_of_a_path(host, name):
    host.write("registered", f"12     {name}   [data store] {name}/{name}.vmx   otherGuest   vmx-19    [x] y.vmx  \n")
    source = replace(host.source(host.url("proxmox", 100)), address=parse_host(host.url("esxi", "")))
    (vm,) = list_remote(ListRemote(source), lambda *_: None)
    assert (vm.id, vm.name, vm.path) == ("12", name, f"/vmfs/volumes/data store/{name}/{name}.vmx")


def test_ha_resource_of_proxmox_is_named(host):
    host.write("pve/ha/resources.cfg", "vm: 1000\n\tstate started\n\nvm: 101\n\tstate ignored\n\nct: 100\n\nvm: 102\n")
    disk = new_disk(host)
    found = {vmid: describe(host.source(host.add_proxmox_vm(vmid, disk))) for vmid in (100, 101, 102, 1000)}
    assert [vmid for vmid, vm in found.items() if "HA resource" in str(vm.remarks)] == [102, 1000]


def test_libvirt_names_the_directory_of_a_disk(host):
    disk = f"<disk type='file'><driver type='raw'/><source file='{new_disk(host)}'/><target dev='vda'/></disk>"
    host.add_libvirt_vm(disk, name="my 100% web")
    assert scan(host, "libvirt") == [("my 100% web", "my 100% web", (str(host.state),))]


@pytest.mark.parametrize(
    ("config", "place", "lost"),
    [
        ("startup: order=2,up=30,down=60", StartPlace(2, 30), ["startup.down"]),
        ("startup: 0", StartPlace(0), []),
        ("startup: order=1,up=9000", StartPlace(1), ["startup.up"]),
        ("onboot: 1", StartPlace(), []),
        ("", None, []),
    ],
)
def test_start_order_of_proxmox_is_kept_or_named(host, config, place, lost):
    vm = describe(host.source(host.add_proxmox_vm(100, new_disk(host), config=config)))
    assert vm.kept.start_order == place
    assert [word.strip(",") for word in vm.remarks[-1].text.split() if "startup" in word] == lost


def test_pass_undoes_what_a_trial_guest_has_written(host):
    source, copy = host.source(host.add_proxmox_vm(100, disk := new_disk(host))), new_disk(host, "copy.qcow2", 64 * MIB)
    write(copy, "-P 7 512 512", "-P 7 3M 1M", "-P 7 12M 3M")
    job = CopyRemote(source, describe(source), (TargetDisk(str(copy), "qcow2"),), is_last=True, clears_rest=True)
    copy_remote(job, lambda *_: None)
    assert "identical" in run("qemu-img", "compare", disk, copy)

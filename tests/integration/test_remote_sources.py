"""Sources of imports are described and copied over a real SSH server."""

from __future__ import annotations

import ast
import contextlib
import os
import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from girginosvm.core.backup.jobs import JobCancelled
from girginosvm.core.clock import SystemClock
from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.remote_jobs import CopyRemote, DescribeRemote, RemoteSource
from girginosvm.core.converter.settings import KeptSettings
from girginosvm.core.converter.source import SourceNic, SourceVm, TargetDisk
from girginosvm.core.errors import Problem
from girginosvm.core.host.host_types import Limits, Link
from girginosvm.core.parsing.units import MIB
from girginosvm.daemon.converter import passes, source_host
from girginosvm.daemon.converter.transfer import BLOCK_BYTES, CHUNK_BYTES
from girginosvm.daemon.worker.client import ProcessWorkers
from girginosvm.daemon.worker.jobs.remote_imports import copy_remote, describe_remote
from girginosvm.hypervisor.backup.nbd import NbdConnection
from tests.support.import_sources import MAC, UUID, SourceHost, loopback_allowed, run
from tests.support.lab.namespaces import wait_until

pytestmark = pytest.mark.host

SIZE = 13 * MIB + 512


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SourceHost]:
    with SourceHost(tmp_path_factory.mktemp("source")) as server:
        yield server


@pytest.fixture
def host(server: SourceHost) -> Iterator[SourceHost]:
    server.reset()
    with loopback_allowed():
        yield server


@pytest.fixture
def device(host: SourceHost) -> Iterator[Path]:
    path = run("losetup", "--find", "--show", new_disk(host, "device.raw"))
    yield Path(path)
    run("losetup", "--detach", path)


def write(disk: Path, *writes: str) -> None:
    run("qemu-io", "-f", disk.suffix[1:] or "raw", *(f"-cwrite {text}" for text in writes), disk)


def new_disk(host: SourceHost, name: str = "disk.raw", size: int = SIZE) -> Path:
    disk = host.state / name
    run("qemu-img", "create", "-f", disk.suffix[1:], disk, str(size))
    write(disk, "-P 1 0 1M", "-P 2 5M 1M", f"-P 3 {size - 512} 512")
    return disk


def describe(source: RemoteSource) -> SourceVm:
    return describe_remote(DescribeRemote(source), lambda *_: None)


@contextlib.contextmanager
def refused(code: str, text: str = "") -> Iterator[None]:
    with pytest.raises(Problem) as caught:
        yield
    assert caught.value.code == code, caught.value.body()
    assert text in str(caught.value.body())


class Import:
    def __init__(self, host: SourceHost, url: str, target_format: str = "qcow2", **choice) -> None:
        self.source, self.choice = host.source(url), DiskChoice(**choice)
        self.vm = describe_remote(DescribeRemote(self.source, self.choice), lambda *_: None)
        self.targets = tuple(TargetDisk(f"{host.state}/copy-{disk.name}", target_format) for disk in self.vm.disks)
        for disk, target in zip(self.vm.disks, self.targets, strict=True):
            run("qemu-img", "create", "-f", target.format, target.path, str(disk.size_bytes + MIB))

    def copy(self, *, is_last: bool = True, meanwhile: Callable[[], object] = lambda: None, mib_s: int = 0) -> int:
        def progress(done: int, total: int) -> None:
            assert done <= total
            if done == BLOCK_BYTES:
                meanwhile()

        job = CopyRemote(self.source, self.vm, self.targets, is_last, mib_s, self.choice)
        return copy_remote(job, progress).copied_bytes

    def equals(self, *disks: Path) -> bool:
        pairs = zip(disks, self.targets, strict=True)
        return all("identical" in run("qemu-img", "compare", "-f", d.suffix[1:], d, t.path) for d, t in pairs)


@pytest.mark.parametrize("target_format", ["qcow2", pytest.param("raw", marks=pytest.mark.soak)])
def test_last_pass_sends_only_changes_and_zeroes_what_was_erased(host: SourceHost, target_format: str) -> None:
    disks = new_disk(host), new_disk(host, "disk.qcow2")
    job = Import(host, host.add_proxmox_vm(100, *disks), target_format)
    host.set_running(True)
    with NbdConnection() as guest:  # it has QEMU's write lock
        guest.connect_to_program("qemu-nbd", "-f", "qcow2", str(disks[1]))
        assert job.copy(is_last=False) == 2 * (2 * MIB + 512)
    with refused("import-source-running", "not shut down"):
        job.copy()
    for disk in disks:
        write(disk, "-P 9 4k 1", "-P 0 512k 512k", "-z -u 4M 4M", "-P 8 9M 1")
    host.set_running(False)
    before = [disk.read_bytes() for disk in disks]
    assert job.copy() == 4 * CHUNK_BYTES
    assert job.equals(*disks)
    assert [disk.read_bytes() for disk in disks] == before


@pytest.mark.soak
def test_raw_disk_that_begins_like_qcow2_is_copied_as_it_is(host: SourceHost) -> None:
    disk = new_disk(host, "disk.qcow2").rename(host.state / "disk.raw")
    job = Import(host, host.add_proxmox_vm(100, disk))
    job.copy()
    assert job.equals(disk)


def test_bad_table_of_qcow2_fails_only_the_last_pass(host: SourceHost) -> None:
    disk = new_disk(host, "disk.qcow2")
    data = bytearray(disk.read_bytes())
    first_level = int.from_bytes(data[40:48])
    data[int.from_bytes(data[first_level + 1 : first_level + 8]) + 6] |= 2  # the first cluster is not aligned
    disk.write_bytes(data)
    job = Import(host, host.add_proxmox_vm(100, disk))
    assert job.copy(is_last=False) == MIB + 512
    with refused("import-source-invalid", "at byte 0"):
        job.copy()


def test_source_that_changes_or_disappears_is_noticed(host: SourceHost) -> None:
    """Fails if the last pass is not refused with the matching code and reason when the source is written to or started
    meanwhile, has another disk, UUID or size, or has lost its disk."""
    disk = new_disk(host)
    job = Import(host, host.add_proxmox_vm(100, disk))
    with refused("import-source-running", "was written"):
        job.copy(meanwhile=lambda: write(disk, "-P 7 0 1"))
    with refused("import-source-running", "not shut down"):
        job.copy(meanwhile=lambda: host.set_running(True))
    host.add_proxmox_vm(100, disk, disk)
    with refused("import-source-changed", "virtio1"):
        job.copy()
    host.add_proxmox_vm(100, disk, config="smbios1: uuid=other")
    with refused("import-source-changed", "another VM"):
        job.copy()
    host.add_proxmox_vm(100, disk)
    os.truncate(disk, 2 * SIZE)
    with refused("import-source-changed", str(2 * SIZE)):
        job.copy()
    disk.unlink()
    with refused("import-source-missing", "disk-0.raw"):
        job.copy()


def test_pass_continues_after_a_cancellation_and_a_lost_connection(host: SourceHost) -> None:
    def cancel() -> None:
        raise JobCancelled

    disk = new_disk(host, "disk.qcow2", 96 * MIB)
    write(disk, "-P 5 0 96M")
    job = Import(host, host.add_proxmox_vm(100, disk))
    with pytest.raises(JobCancelled):
        job.copy(meanwhile=cancel)
    wait_until(lambda: f"{host.state}/images" not in run("ps", "-eww", "-o", "args"), 20, "the end of the reader")
    try:
        with refused("ssh-unreachable"):
            job.copy(meanwhile=host.stop)
    finally:
        host.stop()
        host.start()
    assert 0 < job.copy() <= 96 * MIB - BLOCK_BYTES
    assert job.equals(disk)


@pytest.mark.soak
def test_short_start_during_the_last_pass_is_noticed(host: SourceHost, monkeypatch: pytest.MonkeyPatch) -> None:
    """Fails if the last pass is not refused with `import-source-running` when the source runs only for a moment in the
    middle of it."""
    job = Import(host, host.add_proxmox_vm(100, new_disk(host)))
    monkeypatch.setattr(passes, "_WATCH_INTERVAL_S", 0)
    # It runs only at the third question. Without the watch there are two.
    host.set_program("qm", 'echo >>$state/n; [ $(wc -l <$state/n) = 3 ] && s=running || s=stopped; echo "status: $s"')
    write(host.state / "disk.raw", "-P 1 0 13M")
    with refused("import-source-running", "not shut down"):
        job.copy(mib_s=1)


@pytest.mark.soak
def test_bandwidth_is_limited(host: SourceHost) -> None:
    job, began = Import(host, host.add_proxmox_vm(100, new_disk(host))), time.monotonic()
    job.copy(is_last=False, mib_s=1)
    assert time.monotonic() - began >= 2


def test_proxmox_configuration_is_read_without_its_sections(host: SourceHost) -> None:
    config = """#cores: 9
bios: ovmf
boot: order=ide2;scsi1;net0
cores: 3
sockets: 2
memory: current=2048
ostype: win11
scsihw: virtio-scsi-single
scsi1: local:900/base-900-disk-0.qcow2/100/clone.qcow2,size=1G
efidisk0: lvm:vm-100-disk-7,efitype=4m,pre-enrolled-keys=1
tpmstate0: lvm:vm-100-disk-8,version=v2.0
ide0: lvm:vm-100-cloudinit,media=cdrom
ide2: none,media=cdrom
hostpci0: 0000:01:00
net1: e1000=BC:24:11:00:00:02,bridge=vmbr1,tag=20
ipconfig1: ip=192.0.2.5/24,gw=192.0.2.1,ip6=auto
[PENDING]
cores: 8
[before]
vmstate: lvm:vm-100-state-before
scsi5: lvm:gone
""".replace("\n", "\r\n")
    data, clone = new_disk(host), host.state / "images/100/clone.qcow2"
    url = host.add_proxmox_vm(100, data, config=config)
    new_disk(host, "images/base.qcow2")
    run("qemu-img", "create", "-f", "qcow2", "-b", "../base.qcow2", "-F", "qcow2", clone)
    write(clone, "-P 6 64k 4k")
    job = Import(host, url)
    vm = job.vm
    assert (vm.identity, vm.vcpu, vm.memory_bytes, vm.firmware, vm.os) == (UUID, 6, 2048 * MIB, "uefi", "windows")
    assert (vm.has_secure_boot, vm.has_tpm, vm.has_virtio_nic, vm.has_virtio_disk) == (True, True, True, False)
    assert vm.nics == (
        SourceNic(network="vmbr0", mac=MAC),
        SourceNic(network="vmbr1.20", mac="bc:24:11:00:00:02", addresses=("192.0.2.5",)),
    )
    assert all(word in str(vm.remarks) for word in ("snapshots", "ide0, hostpci0", "pending", "cloud-init"))
    job.copy()
    assert job.equals(clone, data)
    host.add_proxmox_vm(100, data, config=f"vmstate: lvm:state\n{config}\n".replace("ide2;scsi1", "virtio0"))
    hibernated = describe(job.source)
    assert (hibernated.is_running, hibernated.has_virtio_disk, hibernated.disks[0].name) == (True, True, "virtio0")


def remarks_of(vm: SourceVm) -> list[str]:
    """The beginning of each remark, or the names at its end."""
    return [remark.text.rpartition(": ")[2].partition(";")[0].partition(" on the source")[0] for remark in vm.remarks]


def test_proxmox_settings_are_kept_or_named(host: SourceHost) -> None:
    config = f"""#%C5%9Eube%3A 1
#second line
tags: prod;db
protection: 1
agent: 1
args: -fw_cfg secret
setting_of_tomorrow: 1
serial0: socket
serial1: /dev/ttyS0
boot: order=net3;virtio0;virtio1;net0
virtio0: local:100/vm-100-disk-0.raw,iops=500,mbps=9,serial=A1,cache=none
virtio1: local:100/vm-100-disk-1.raw,iops=500,serial=A1
net0: virtio={MAC},bridge=vmbr0,link_down=1,rate=12.5,firewall=1
net3: virtio,bridge=vmbr0,trunks=10;20,rate=12.5
[old]
#of the snapshot"""
    vm = describe(host.source(host.add_proxmox_vm(100, *[new_disk(host)] * 2, config=config)))
    limits = Limits(disk_iops=500, network_mbit_s=105)
    assert vm.kept == KeptSettings(
        tags=("prod", "db"),
        notes="Şube: 1\nsecond line",
        delete_protection=True,
        limits=limits,
        boot_disks=(0, 1),
        disk_serials=((0, "A1"),),
        smbios_uuid=UUID,
        links=(Link(is_connected=False), Link(vlans="10,20")),
    )
    assert remarks_of(vm) == [
        "snapshots stay",
        "args, setting_of_tomorrow, serial1, net0.firewall, virtio1.serial, virtio0.mbps, boot.net3",
    ]


def test_esxi_settings_are_kept_or_named(host: SourceHost) -> None:
    config = """annotation = "one|0Atwo"
sched.scsi0:0.throughputCap = "300IOps"
sched.cpu.min = "0"
uuid.bios = "52 0c 1f 5e 3b 7a 1d 4c-9e 2f 01 23 45 67 89 ab"
sched.mem.min = "128"
scsi0:0.sharing = "multi-writer"
scsi0:7.sharing = "multi-writer"
ethernet1.present = "TRUE"
ethernet1.startConnected = "FALSE"
ethernet1.opaqueNetwork.id = "segment-7"
"""
    vm = describe(host.source(host.add_esxi_vm(new_disk(host), config=config)))
    links, limits = (Link(), Link(is_connected=False)), Limits(disk_iops=300)
    assert vm.kept == KeptSettings(notes="one\ntwo", limits=limits, boot_disks=(0,), smbios_uuid=UUID, links=links)
    assert vm.nics[1].network == "segment-7"
    assert remarks_of(vm) == ["scsi0:0", "scsi", "sched.mem.min"]
    assert [nic.network for nic in vm.with_mapped_nics(["Ethernet1=lan"]).nics] == ["VM Network", "ethernet1"]


def test_libvirt_settings_are_kept_or_named(host: SourceHost) -> None:
    devices = f"""<disk type='file'><source file='{new_disk(host)}'/><target dev='vda'/><serial>A1</serial>
        <iotune><total_bytes_sec>{8 * MIB}</total_bytes_sec><read_iops_sec>9</read_iops_sec></iotune></disk>
        <interface type='bridge'><source bridge='br0'/><link state='down'/><vlan><tag id='7'/><tag id='8'/></vlan>
        <bandwidth><inbound average='12500'/><outbound average='12500'/></bandwidth></interface>
        <serial type='pty'/><serial type='dev'><source path='/dev/ttyS0'/></serial>"""
    vm = describe(host.source(host.add_libvirt_vm(devices, more="<title>Shop</title><clock offset='localtime'/>")))
    assert vm.kept == KeptSettings(
        notes="Shop",
        limits=Limits(disk_mib_s=8, network_mbit_s=100),
        disk_serials=((0, "A1"),),
        smbios_uuid=UUID,
        links=(Link(is_connected=False, vlans="7-8"),),
    )
    assert (vm.nics[0].network, remarks_of(vm)) == ("br0", ["devices/serial, vda/iotune/read_iops_sec, clock"])


def test_skipped_disk_is_never_opened_and_a_new_one_is_still_noticed(host: SourceHost) -> None:
    data, system = new_disk(host), new_disk(host, "system.raw")
    write(system, "-P 7 0 4k")
    job = Import(
        host, host.add_proxmox_vm(100, data, system, config="ide0: nas:a"), order=("virtio1",), skipped=("ide0",)
    )
    assert (job.vm.has_virtio_disk, job.vm.disk_names) == (True, ("ide0", "virtio0", "virtio1"))
    job.copy(is_last=False)
    host.add_proxmox_vm(100, data, system)
    job.copy()
    assert job.equals(system, data)
    host.add_proxmox_vm(100, data, system, data)
    with refused("import-source-changed", "virtio2"):
        job.copy()


def test_inactive_volume_is_activated_only_while_it_is_read(host: SourceHost, device: Path) -> None:
    (host.state / "inactive/vm-100-disk-0").symlink_to(device)
    job = Import(host, host.add_proxmox_vm(100, config="scsi0: lvm:vm-100-disk-0"))
    job.copy()
    assert job.equals(host.state / "device.raw")
    assert not list((host.state / "vg").iterdir())


@pytest.mark.parametrize(
    ("file", "text", "code", "reason"),
    [
        ("pve2/qemu-server/100", "", "import-source-missing", "node pve2"),
        ("pve1/lxc/100", "", "import-unsupported", "container"),
        ("pve1/qemu-server/101", "", "import-source-missing", "VM 100"),
        ("pve1/qemu-server/100", "\0\1", "import-unsupported", "no disk"),
        ("pve1/qemu-server/100", "scsi0: nas:a", "import-source-invalid", "does not exist"),
        ("pve1/qemu-server/100", "scsi0: nas:a\ncores: many", "import-source-invalid", "cores = many"),
    ],
)
def test_proxmox_refusals_name_the_cause(host: SourceHost, file: str, text: str, code: str, reason: str) -> None:
    """Fails if the description of a Proxmox VM with this configuration file is not refused with this code and
    reason."""
    host.write(f"pve/nodes/{file}.conf", text)
    with refused(code, reason):
        describe(host.source(host.url("proxmox", 100)))


def test_esxi_vm_is_copied_with_busybox_once_it_is_off(host: SourceHost) -> None:
    disk = new_disk(host)
    config = 'DISPLAYNAME = "Şube |22A|22"\r\nguestOS = "windows9-64"\r\nfirmware = "efi"\nscsi0:1.fileName = "x.vmdk"'
    url = host.add_esxi_vm(disk, config=config, encoding="windows-1254")
    host.write("locked", "")  # by another host
    job = Import(host, url)
    assert (job.vm.name, job.vm.os, job.vm.firmware, job.vm.is_running) == ('Şube "A"', "windows", "uefi", True)
    assert job.vm.nics == (SourceNic(network="VM Network", mac=MAC),)
    host.use_busybox()
    (host.state / "locked").rename(host.state / "running")
    assert job.copy(is_last=False) == 0
    host.set_running(False)
    assert job.copy(is_last=False) == SIZE - BLOCK_BYTES
    write(disk, "-P 9 0 1", "-z 4M 4M")
    assert job.copy() == BLOCK_BYTES
    assert job.equals(disk)


@pytest.mark.parametrize(
    ("descriptor", "code", "reason"),
    [
        ('parentFileNameHint="a.vmdk"\nRW 8 SESPARSE "b.vmdk"', "import-unsupported", "delete all snapshots"),
        ('RW 8 VMFS "vsan://52a1"', "import-unsupported", "vsan"),
        ('RW 999999 VMFS "web-flat.vmdk"', "import-source-invalid", "shorter"),
        ('encoding="hex"', "import-source-invalid", "encoding"),
    ],
)
def test_esxi_refusals_name_the_cause(host: SourceHost, descriptor: str, code: str, reason: str) -> None:
    """Fails if the description of an ESXi VM with this disk descriptor is not refused with this code and reason."""
    with refused(code, reason):
        describe(host.source(host.add_esxi_vm(new_disk(host), descriptor=descriptor)))


def test_libvirt_disks_of_each_kind_are_copied_whatever_their_names(host: SourceHost, device: Path) -> None:
    base, volume, top = new_disk(host), new_disk(host, "volume.raw"), host.state / "it's $(ş), a=b.qcow2"
    run("qemu-img", "create", "-f", "qcow2", "-b", base, "-F", "raw", top)
    write(top, "-P 4 1M 4k")
    run("qemu-img", "convert", "-O", "qcow2", base, device)
    devices = f"""<disk type='block'><driver type='qcow2'/><source dev='{device}'/><target dev='vda'/></disk>
        <disk type='volume'><source pool='p' volume='volume.raw'/><target dev='vdb'/></disk>
        <disk type='file'><driver type='qcow2'/><source file="{top}"/><target dev='vdc'/><boot order='1'/>
        <backingStore type='file'><format type='raw'/><source file='{base}'/></backingStore></disk>
        <interface type='bridge'><source bridge='br0'/><mac address='{MAC}'/><vlan><tag id='7'/></vlan></interface>"""
    pools = f"""<pool type='dir'><name>p</name><target><path>{host.state}</path></target>
        <volume><name>volume.raw</name><capacity>1</capacity></volume></pool>"""
    job = Import(host, host.add_libvirt_vm(devices, name="-ş'; $x", pools=pools))
    assert (job.vm.name, job.vm.vcpu, job.vm.memory_bytes, job.vm.has_virtio_disk) == ("-ş'; $x", 2, 128 * MIB, True)
    assert job.vm.nics == (SourceNic(network="br0.7", mac=MAC),)
    job.copy()
    assert job.equals(top, base, volume)


def test_wrong_name_of_a_vm_is_answered_with_those_that_exist(host: SourceHost) -> None:
    """Fails if the error does not name the VM that the source has."""
    host.write("pve/nodes/pve1/qemu-server/101.conf", "")
    host.add_esxi_vm(new_disk(host))
    host.add_libvirt_vm("")
    for kind, wrong, right in (
        ("proxmox", 100, "101"),
        ("esxi", "vmfs/volumes/store/web.vmx", "/vmfs/volumes/data store/web/web.vmx"),
        ("libvirt", "other", "web"),
    ):
        with refused("import-source-missing", f"the source has these VMs: {right}"):
            describe(host.source(host.url(kind, wrong)))


@pytest.mark.soak
def test_libvirt_domain_that_is_not_off_or_not_readable_is_recognized(host: SourceHost) -> None:
    disk = f"<disk type='file'><source file='{new_disk(host)}'/><target dev='vda'/></disk>"
    source = host.source(host.add_libvirt_vm(disk, more="<test:hasmanagedsave/>"))
    assert describe(source).is_running
    host.add_libvirt_vm(disk)
    host.set_running(True)
    assert describe(source).is_running
    with refused("import-source-missing"):
        describe(host.source(host.url("libvirt", "other")))
    host.add_libvirt_vm("<disk type='network'><source protocol='rbd' name='a/b'/><target dev='vda'/></disk>")
    with refused("import-unsupported", "rbd"):
        describe(source)
    entity = '<!DOCTYPE domain [<!ENTITY a "b">]><domain>&a;</domain>'
    host.set_program("virsh", f"if [ $4 = dominfo ]; then echo Name: web; else echo '{entity}'; fi")
    with refused("import-source-invalid", "DOCTYPE"):
        describe(source)


@pytest.mark.parametrize("has_python", [True, False])
def test_device_is_read_past_its_cache_and_writes_are_noticed(host: SourceHost, device: Path, has_python: bool) -> None:
    if not has_python:
        host.use_busybox()
    job, below = Import(host, host.url("ssh", device)), host.state / "device.raw"
    with device.open("rb") as keeping_the_cache:
        keeping_the_cache.read()
        write(below, "-P 9 2M 4k")
        job.copy()
    assert job.equals(below)
    with refused("import-source-running", "was written"):
        job.copy(meanwhile=lambda: write(device, "-P 7 1M 4k"))


@pytest.mark.soak
def test_physical_host_runs_while_its_disk_is_in_use(host: SourceHost, device: Path) -> None:
    source = host.source(host.url("ssh", device))
    with open(os.open(device, os.O_EXCL)):
        assert describe(source).is_running
    run("mkfs.ext4", "-qF", device)
    host.use_busybox()
    host.run(f"mount {device} $state/vg")
    try:
        assert describe(source).is_running
        host.run("mount -o remount,ro $state/vg")
        assert not describe(source).is_running
    finally:
        host.run("umount $state/vg")


@pytest.mark.soak
def test_partition_table_gives_firmware_system_and_identity(host: SourceHost, device: Path) -> None:
    job = Import(host, host.url("ssh", device))
    assert (job.vm.firmware, job.vm.os) == ("bios", "linux")
    types = ("C12A7328-F81F-11D2-BA4B-00A0C93EC93B", "E3C9E316-0B5C-4DB8-817D-F92DF00215AE")
    entries = b"".join(uuid.UUID(kind).bytes_le.ljust(128) for kind in types)
    device.write_bytes(bytes(512) + b"EFI PART".ljust(512) + entries)
    vm = describe(job.source)
    assert (vm.firmware, vm.os) == ("uefi", "windows")
    with refused("import-source-changed"):
        job.copy()


def test_sign_in_needs_the_host_key_and_the_rights_of_root(host: SourceHost) -> None:
    disk = new_disk(host)
    job = Import(host, host.add_proxmox_vm(100, disk))
    source = replace(job.source, private_key="", password=host.password)
    assert host.password not in repr(source)
    for code, wrong in (
        ("host-key-unconfirmed", replace(source, host_key="")),
        ("host-key-changed", replace(source, host_key="SHA256:other")),
        ("ssh-denied", replace(source, password="wrong")),
        ("sudo-denied", replace(source, address=replace(source.address, user="ben"))),
    ):
        with refused(code):
            describe(wrong)
    job.source = replace(source, address=replace(source.address, user="ada"))
    job.copy()
    assert job.equals(disk)


async def test_worker_refuses_the_address_of_its_own_node(server: SourceHost) -> None:
    """Fails if a real worker does not refuse a source on the loopback address with `install-address`."""
    workers = ProcessWorkers(SystemClock(), server.folder / "no.sock")
    with refused("install-address"):
        await workers.run(DescribeRemote(server.source(server.url("proxmox", 100))))


@pytest.mark.soak
def test_answers_are_limited_in_size_and_time(host: SourceHost, monkeypatch: pytest.MonkeyPatch) -> None:
    """Fails if endless output of the source is not refused with `import-source-invalid`, or a command that does not
    answer in time with `ssh-unreachable`."""
    source = host.source(host.add_proxmox_vm(100, new_disk(host)))
    host.set_program("qm", "yes")
    with refused("import-source-invalid", "1 MiB"):
        describe(source)
    host.set_program("qm", "sleep 30")
    monkeypatch.setattr(source_host, "_COMMAND_TIMEOUT_S", 0.5)
    with refused("ssh-unreachable", "no answer"):
        describe(source)


def test_reader_has_the_syntax_of_old_python() -> None:
    assert ast.parse(source_host.script("send_changes.py"), feature_version=(3, 4)).body

"""Uploaded files become the disks of a VM, with the real reader, qemu-img and qemu-nbd."""

from __future__ import annotations

import gzip
import lzma
import subprocess
from pathlib import Path

import pytest

from girginosvm.core.backup.jobs import JobCancelled
from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.file_jobs import CopyFiles, DescribeFiles
from girginosvm.core.converter.source import SourceVm
from girginosvm.core.errors import Problem
from girginosvm.daemon.worker.jobs.file_imports import copy_files, describe_files
from tests.support.disk_files import EFI_PARTITION, ovf, tar
from tests.support.import_files import (
    DISK_BYTES,
    FORMATS,
    as_format,
    content_of,
    envelope,
    item,
    manifest,
    marked_disk,
    new_target,
    ova,
    upload_directory,
    vmdk_descriptor,
    vmware_ovf,
)

pytestmark = pytest.mark.host
DEVICES_OF_VMWARE = (
    "all disks become virtio or all SATA, and all interfaces virtio or all e1000e; the source has: scsi, vmxnet3"
)
SYSTEM, DATA = marked_disk(0), marked_disk(1, None)


def ignore(done_bytes: int, total_bytes: int) -> None:
    pass


def prepare(folder: Path, files: dict[str, bytes], target_format: str = "qcow2", **choice) -> CopyFiles:
    directory = upload_directory(folder / "up,loads", files)
    vm = describe_files(DescribeFiles(directory, DiskChoice(**choice)), ignore)
    targets = (new_target(folder / f"disk,{n}", disk.size_bytes, target_format) for n, disk in enumerate(vm.disks))
    return CopyFiles(directory, vm, tuple(targets), disks=DiskChoice(**choice))


def has_content(job: CopyFiles, *disks: bytes) -> bool:
    return tuple(map(content_of, job.targets)) == disks


def assert_imported(folder: Path, files: dict[str, bytes], *disks: bytes) -> SourceVm:
    copy_files(job := prepare(folder, files), ignore)
    assert has_content(job, *disks)
    return job.expected


def test_disks_of_all_formats_keep_content_and_order(tmp_path: Path) -> None:
    disks = {name: marked_disk(number, None) for number, name in enumerate(FORMATS)}
    files = {f"ş, {name}.{name}": as_format(disk, name) for name, disk in disks.items()}
    files |= {"a.img.xz": lzma.compress(DATA, preset=0), "b.vmdk.gz": gzip.compress(as_format(SYSTEM, "vmdk"))}
    vm = assert_imported(tmp_path, files, *disks.values(), DATA, SYSTEM)
    assert (vm.platform, vm.name, vm.firmware, vm.remarks) == ("file", "ş, raw", "bios", ())


def test_chosen_first_disk_decides_the_firmware(tmp_path: Path) -> None:
    boot = marked_disk(2, EFI_PARTITION)
    files = {"a.raw": DATA, "b.raw": SYSTEM, "c.vmdk": as_format(boot, "vmdk")}
    copy_files(job := prepare(tmp_path, files, order=("c.vmdk",), skipped=("b.raw",)), ignore)
    assert (has_content(job, boot, DATA), job.expected.firmware) == (True, "uefi")


def test_skipped_disk_takes_along_neither_its_namesake_nor_the_firmware(tmp_path: Path) -> None:
    job = prepare(tmp_path, {"a.raw": marked_disk(2, EFI_PARTITION), "A.raw": SYSTEM}, skipped=("a.raw",))
    copy_files(job, ignore)
    assert (has_content(job, SYSTEM), job.expected.firmware, job.expected.disks[0].name) == (True, "bios", "A.raw-2")


@pytest.mark.parametrize("name", ["Large disk.raw", "empty-2"])
def test_disk_of_another_size_may_be_excluded_as_in_release_0_4(tmp_path: Path, name: str) -> None:
    items = "".join(
        item(17, attributes=f'configuration="{size}"', InstanceID=n, HostResource=f"ovf:/disk/vmdisk{n}")
        for n, size in enumerate("ssll")
    )
    description = envelope(("a.raw", "", "Large%20disk.raw", ""), items, '<Configuration id="s"/>')
    files = {"web.ovf": description, "a.raw": SYSTEM, "Large disk.raw": DATA}
    vm = prepare(tmp_path, files, skipped=(name,)).expected
    assert [disk.name for disk in vm.disks] == ["a.raw", "empty"]
    DiskChoice(skipped=(name,)).check(vm.disk_names, vm.disks_of_other_sizes)
    for choice in (DiskChoice(skipped=("misspelt.raw",)), DiskChoice(order=(name,))):
        with pytest.raises(Problem, match="the source has no disk"):
            choice.check(vm.disk_names, vm.disks_of_other_sizes)


def test_vmx_file_is_answered_with_what_to_import_instead(tmp_path: Path) -> None:
    with pytest.raises(Problem, match="import its vmdk files"):
        prepare(tmp_path, {"web.VMX": b'memsize = "2048"\n'})


def test_disks_of_an_ova_are_read_in_place(tmp_path: Path) -> None:
    boot = marked_disk(2, EFI_PARTITION)
    members = {
        "web.ovf": vmware_ovf("Disk%201.vmdk", "", "b.qcow2"),
        "../b.qcow2": as_format(DATA, "qcow2"),
        "disk 1.vmdk": as_format(boot, "vmdk-stream"),
        "web.nvram": b"variables",
    }
    vm = assert_imported(tmp_path, {"x.ova": ova(members)}, boot, bytes(DISK_BYTES), DATA)
    assert (vm.name, vm.vcpu, vm.firmware) == ("web", 2, "uefi")
    assert [remark.text for remark in vm.remarks] == [DEVICES_OF_VMWARE, "the file web.nvram is not imported"]
    assert sorted(path.name for path in (tmp_path / "up,loads").rglob("*")) == ["0-x.ova", "contents.json", "unpacked"]


def test_ovf_finds_the_compressed_parts_beside_it(tmp_path: Path) -> None:
    packed = gzip.compress(SYSTEM)
    files = {"a.gz.000000001": packed[999:], "a.gz.000000000": packed[:999], "WEB.OVF": vmware_ovf("a.gz")}
    vm = assert_imported(tmp_path, {**files, "web.mf": manifest(files)}, SYSTEM)
    assert [remark.text for remark in vm.remarks] == [DEVICES_OF_VMWARE]


def test_sparse_member_of_a_compressed_archive_is_unpacked(tmp_path: Path) -> None:
    (tmp_path / "full").write_bytes(SYSTEM)
    subprocess.run(["cp", "--sparse=always", "full", "disk.raw"], cwd=tmp_path, check=True)
    archive = subprocess.check_output(["tar", "-Scz", "disk.raw"], cwd=tmp_path)
    assert assert_imported(tmp_path, {"web.tar.gz": archive}, SYSTEM).name == "web"


def test_flat_file_is_raw_whatever_its_guest_has_written(tmp_path: Path) -> None:
    flat = as_format(DATA, "qcow2").ljust(DISK_BYTES, b"\0")
    descriptor = b"\xef\xbb\xbf" + vmdk_descriptor("web-flat.vmdk").replace(b"\n", b"\r\n")
    assert assert_imported(tmp_path, {"web-flat.vmdk": flat, "web.vmdk": descriptor}, flat).name == "web"


@pytest.mark.parametrize("name", FORMATS)
def test_truncated_disk_is_refused(tmp_path: Path, name: str) -> None:
    cut = as_format(SYSTEM, name).rstrip(b"\0")
    with pytest.raises(Problem, match=r"^cut\.img: ") as refused:
        copy_files(prepare(tmp_path, {"cut.img": cut[: len(cut) // 512 * 512 - 4096]}), ignore)
    assert refused.value.code == "import-source-invalid"


REFUSED = {
    "checksum does not match": {"a.ova": tar({"a.raw": SYSTEM, "a.mf": manifest({"a.raw": DATA})})},
    "archive is incomplete": {"a.ova": ova({"a.ovf": vmware_ovf("a.raw"), "a.raw": DATA})[: 1 << 20]},
    "512 bytes are missing": {"a.vmdk": vmdk_descriptor("a-flat.vmdk"), "a-flat.vmdk": DATA[:-512]},
    "1024 bytes are missing": {"a.ovf": ovf("a.raw", file=f'ovf:size="{DISK_BYTES}"'), "a.raw": DATA[:-1024]},
    "since a snapshot": {"a.vmdk": vmdk_descriptor("a-flat.vmdk", parent="12ab34cd"), "a-flat.vmdk": DATA},
    "exactly one flat file": {"a.vmdk": vmdk_descriptor("a-f001.vmdk") + b'RW 8 FLAT "a-f002.vmdk" 0\n'},
    "not an image": {"a.qcow2": DATA},
    "not whole sectors": {"a.img": b"<html>Not found</html>"},
    "several VMs": {"a.ovf": b"", "b.ovf": b""},
    "contains no disk": {"a.ovf": vmware_ovf()},
}


@pytest.mark.parametrize("reason", REFUSED)
def test_unusable_files_are_refused_with_the_reason(tmp_path: Path, reason: str) -> None:
    with pytest.raises(Problem, match=reason) as refused:
        prepare(tmp_path, REFUSED[reason])
    assert refused.value.code == "import-source-invalid"
    assert not list(tmp_path.rglob("unpacked"))


@pytest.mark.parametrize("name", ["a.ovf", "a.vmdk", "a.qcow2"])
def test_file_that_was_not_uploaded_is_not_read(tmp_path: Path, name: str) -> None:
    (other := tmp_path / "other.raw").write_bytes(DATA)
    subprocess.run(["qemu-img", "create", "-qf", "qcow2", "-Fraw", "-b", other, tmp_path / "top"], check=True)
    files = {"a.ovf": vmware_ovf(str(other)), "a.vmdk": vmdk_descriptor(str(other))}
    with pytest.raises(Problem, match="needs the file" if name in files else "has a backing file"):
        prepare(tmp_path, {name: files.get(name) or (tmp_path / "top").read_bytes()})


def test_cancelled_copy_is_completed_by_the_next(tmp_path: Path) -> None:
    def cancel(done_bytes: int, total_bytes: int) -> None:
        if done_bytes > total_bytes / 2:
            raise JobCancelled

    job = prepare(tmp_path, {"a.raw": SYSTEM, "b.vmdk": as_format(DATA, "vmdk")}, "raw")
    with pytest.raises(JobCancelled):
        copy_files(job, cancel)
    assert copy_files(CopyFiles(job.directory, job.expected, job.targets, done=1), ignore).copied_bytes == DISK_BYTES
    assert has_content(job, SYSTEM, DATA)
    copy_files(job, ignore)
    assert has_content(job, SYSTEM, DATA)


def test_copy_tells_faults_of_target_and_source_apart(tmp_path: Path) -> None:
    def code() -> str:
        with pytest.raises(Problem) as refused:
            copy_files(job, ignore)
        return refused.value.code

    job = prepare(tmp_path, {"a.img": as_format(SYSTEM, "vdi")})
    new_target(Path(job.targets[0].path), DISK_BYTES // 2)
    assert code() == "volume-failed"
    Path(job.directory, "0-a.img").write_bytes(DATA)
    assert code() == "import-source-changed"
    Path(job.directory, "0-a.img").unlink()
    assert code() == "import-source-missing"

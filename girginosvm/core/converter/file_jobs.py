"""The jobs that read the uploaded files of an import, and those that prepare a copied guest for KVM."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.backup.jobs import Job
from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import CopyResult, SourceVm, TargetDisk
from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

DEFAULT_LOADER: Final = "EFI/BOOT/BOOTX64.EFI"  # UEFI starts this file without a boot entry


class DescribeFiles(Job[DescribedVm], frozen=True):
    """Checks the files of a directory, which are named by position and name: ``0-web.ovf``, ``1-web-disk1.vmdk``.

    What it unpacks and finds out stays in a subdirectory, for ``CopyFiles``."""

    function = "file_imports.describe_files"
    directory: str
    disks: DiskChoice = DiskChoice()


class CopyFiles(Job[CopyResult], frozen=True):
    """Writes a disk into each target, except the first ``done`` ones. There may be fewer targets than disks.

    Zeros are not written, so nothing but this job may have written to the targets. It can be repeated."""

    function = "file_imports.copy_files"
    directory: str
    expected: SourceVm
    targets: tuple[TargetDisk, ...]
    done: int = 0
    disks: DiskChoice = DiskChoice()


def files_changed() -> Conflict:
    """Return the error for files that are no longer those which were described."""
    return Conflict("import-source-changed", phrase("the uploaded files have changed; start the import again"))


class DriverResult(msgspec.Struct, frozen=True, kw_only=True):
    """The devices for which a guest has got drivers. ``reason`` says why its disks were left as they are."""

    has_virtio_disk: bool = False
    has_virtio_nic: bool = False
    reason: Message | None = None


class InstallDrivers(Job[DriverResult], frozen=True):
    """Lets virt-v2v install virtio drivers. With any result, the disks can be used.

    The changes are collected in the directory ``scratch``, and reach the disks only when they are complete. A job that
    ends without a result may have written a part of them, and must be repeated with the same directory."""

    function = "file_imports.install_drivers"
    vm: SourceVm
    targets: tuple[TargetDisk, ...]
    scratch: str
    uses_kvm: bool = False  # libguestfs would also try a /dev/kvm that the node has found to be broken, and hang


class FindLoader(Job[str], frozen=True):
    """Returns the path of the UEFI boot loader on the first of these disks that has one, or an empty text."""

    function = "file_imports.find_loader"
    has_low_priority = False
    disks: tuple[TargetDisk, ...]

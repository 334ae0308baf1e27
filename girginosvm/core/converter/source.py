"""Describes a VM of another platform, or a physical host, in the same way for every kind of source."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.texts.messages import Message

Platform = Literal["file", "ovf", "proxmox", "esxi", "libvirt", "physical"]


class SourceDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk. ``name`` is what its platform calls it, and ``size_bytes`` the size that its guest sees."""

    name: str
    path: str
    format: str
    size_bytes: int


class SourceNic(msgspec.Struct, frozen=True, kw_only=True):
    """An interface. ``network`` is its bridge or port group, with a VLAN as in ``vmbr0.20``. The rest may be empty."""

    network: str
    mac: str = ""
    addresses: tuple[str, ...] = ()


class SourceVm(msgspec.Struct, frozen=True, kw_only=True):
    """What a source says about itself, of which nothing is trusted. It boots from its first disk.

    A size of 0 is unknown. ``identity`` tells it from a later VM of the same name. ``remarks`` say what is left behind.
    """

    platform: Platform
    name: str
    identity: str = ""
    vcpu: int = 0
    memory_bytes: int = 0
    firmware: Literal["bios", "uefi"] = "bios"
    has_secure_boot: bool = False
    has_tpm: bool = False
    os: Literal["linux", "windows"] = "linux"
    has_virtio_disk: bool = False  # whether the guest is known to boot from virtio-blk
    has_virtio_nic: bool = False
    is_running: bool = False
    disks: tuple[SourceDisk, ...]
    nics: tuple[SourceNic, ...] = ()
    remarks: tuple[Message, ...] = ()


class TargetDisk(msgspec.Struct, frozen=True):
    """A disk of the new VM on this host. It is at least as large as its original."""

    path: str
    format: str


class CopyResult(msgspec.Struct, frozen=True):
    """How much a pass has copied. Its data is flushed. ``was_locked``: the disks could not be read yet."""

    copied_bytes: int
    was_locked: bool = False

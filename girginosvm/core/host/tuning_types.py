"""What a host offers to VMs with dedicated cores, and what such a VM gets of it."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from girginosvm.core.parsing.units import GIB

HUGE_PAGE_BYTES: Final = GIB
DiskIo = Literal["io_uring", "native"]


class NumaNode(msgspec.Struct, frozen=True, kw_only=True):
    """``cores`` has the numbers of the processors (threads) of each core. ``huge_pages`` of 1 GiB are a part of
    ``memory_bytes``, which only VMs with huge pages can use."""

    number: int
    cores: tuple[tuple[int, ...], ...]
    memory_bytes: int
    huge_pages: int = 0


class HostCapabilities(msgspec.Struct, frozen=True, kw_only=True):
    """What the host has, besides its facts."""

    numa_nodes: tuple[NumaNode, ...] = ()
    has_secure_boot: bool = False
    has_tpm: bool = False
    has_io_uring: bool = False


class IoOptions(msgspec.Struct, frozen=True, kw_only=True):
    """How QEMU accesses files and block devices, and the options of interfaces."""

    file_io: DiskIo = "native"
    device_io: DiskIo = "native"
    vhost: bool = True
    rx_queue_size: int = 1024


class GuestLayout(msgspec.Struct, frozen=True, kw_only=True):
    """The part that stays the same on every node, since a running guest depends on it. ``numa_nodes``: those that the
    guest sees. ``threads``: vCPUs for each of its cores."""

    huge_pages: bool = False
    numa_nodes: int = 1
    threads: int = 1


class Pinning(msgspec.Struct, frozen=True, kw_only=True):
    """Whole cores of one NUMA node. ``cpus`` has the processor of each vCPU in order, and then unused threads of the
    last core."""

    numa_node: int
    cpus: tuple[int, ...]
    layout: GuestLayout


class Tuning(msgspec.Struct, frozen=True):
    """Everything that a VM with dedicated cores has on one node."""

    pinning: Pinning
    io: IoOptions

"""Data types that the features and the drivers share for snapshots, and for the load of VMs and hosts."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.host_types import DiskSpec

# What a snapshot has. ``frozen``: the guest had flushed its file systems. ``crash``: as after a power failure.
Consistency = Literal["stopped", "frozen", "crash", "memory"]


class SnapshotSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A snapshot inside the qcow2 files ``disks``. ``memory_path``: the file for the guest's memory, or empty."""

    vm: str
    id: str
    disks: tuple[DiskSpec, ...]
    memory_path: str = ""


class Counters(msgspec.Struct, frozen=True, kw_only=True):
    """What a VM or a host has used since its start, and the memory that it uses now."""

    cpus: int
    cpu_ns: int
    memory_used_bytes: int
    memory_bytes: int
    read_bytes: int
    written_bytes: int
    received_bytes: int
    sent_bytes: int

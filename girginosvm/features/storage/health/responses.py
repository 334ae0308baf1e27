"""Answers of the REST API about the health of storage, and about physical disks."""

from __future__ import annotations

import msgspec

from girginosvm.core.host.disk_types import SmartValues
from girginosvm.core.texts.messages import Message
from girginosvm.features.storage.health.records import HealthState, PartKind


class PartHealth(msgspec.Struct, frozen=True, kw_only=True):
    """The health of a physical disk, a RAID array, a pool, or the file system with the database. The ``kind`` node
    stands for what could not be examined on a node.

    ``findings`` has the codes of what is wrong. ``says`` describes the part in English, and ``next`` what to do;
    ``says_said`` and ``next_said`` are the same texts for translation. ``pools`` and ``vms`` depend on the part; of
    ``vm_count`` VMs, the first 20 are named. ``at``: when it was examined; empty for a last known state.
    """

    node: str
    kind: PartKind
    name: str
    state: HealthState
    findings: list[str]
    says: str
    says_said: Message
    next: str = ""
    next_said: Message | None = None
    model: str = ""
    serial: str = ""
    media: str = ""
    size_bytes: int = 0
    free_bytes: int | None = None
    smart: SmartValues | None = None
    pools: list[str] = []
    vms: list[str] = []
    vm_count: int = 0
    at: str = ""


class StorageHealth(msgspec.Struct, frozen=True, kw_only=True):
    """All parts of the storage, the worst first. ``verdict`` is the worst state: ok, unknown, warn or fail."""

    verdict: HealthState
    parts: list[PartHealth]


class PhysicalDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk of a host, as its node has last reported it. ``media``: hdd, ssd, nvme or virtual. ``since``: when it got
    its state. ``problem`` is in English, ``problem_said`` the same text for translation."""

    id: str
    node: str
    name: str
    state: HealthState
    model: str
    serial: str
    media: str
    size_bytes: int
    pools: list[str]
    findings: list[str]
    problem: str
    problem_said: Message | None
    since: str


class PhysicalDisks(msgspec.Struct, frozen=True):
    """A page of physical disks."""

    items: list[PhysicalDisk]
    next: str
    applied_index: int

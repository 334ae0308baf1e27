"""The answers about the disks of hosts."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.texts.messages import Message


class NodeDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk or RAID array of a node. ``reason``: why it cannot be given to a pool.

    ``leftover``: its ``pool`` was removed. ``unknown``: the row stands for all disks of a node that has not answered.
    """

    node: str
    name: str = ""
    id: str = ""
    state: Literal["empty", "pool", "leftover", "unusable", "unknown"]
    size_bytes: int | None = None
    model: str = ""
    serial: str = ""
    pool: str = ""
    reason: str = ""
    reason_said: Message | None = None


class NodeDisks(msgspec.Struct, frozen=True):
    """Disks, in the order of their nodes and names."""

    items: list[NodeDisk]


class PlannedPoolDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk that a request would write to."""

    node: str
    name: str
    size_bytes: int
    model: str
    id: str


class PoolDiskPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The disks that a pool would get or release. ``not_asked``: nodes that have not answered, and keep theirs."""

    name: str
    volume_group: str
    disks: list[PlannedPoolDisk]
    not_asked: list[str] = []
    encrypted: bool = False

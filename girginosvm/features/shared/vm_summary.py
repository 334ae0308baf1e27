"""The facts that decide whether a VM works. Previews and answers of several areas have them."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.texts.messages import Message

BackupSchedule = Literal["", "hourly", "nightly", "daily", "weekly", "other"]


class VmSummary(msgspec.Struct, frozen=True, kw_only=True):
    """Where a VM is, and whether it is protected, backed up and reachable. ``firewall``: the name of a preset, or
    custom. ``protect``: whether the VM is meant to restart on another node if its host fails. ``backup_policies``: the
    enabled policies that select it; ``backup_schedule`` is that of the most frequent one. ``says``: all of this in one
    sentence; ``said`` has its code and values, for translation."""

    node: str
    pools: tuple[str, ...]
    networks: tuple[str, ...]
    firewall: str
    accepts_connections: bool
    protect: bool
    backup_policies: tuple[str, ...]
    backup_schedule: BackupSchedule
    says: str
    said: Message

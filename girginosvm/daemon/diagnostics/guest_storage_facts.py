"""Who else uses the storage of this node's VMs, for `doctor`: other nodes, or the host itself."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from girginosvm.features.monitoring.diagnostics.facts import GuestStorage
from girginosvm.features.shared.context import NodeContext
from girginosvm.hypervisor.disks import guest_devices
from girginosvm.hypervisor.storage import pool_users

_POOL_TIMEOUT_S: Final = 2.0


async def guest_storage_facts(context: NodeContext, pool_directories: Iterable[str]) -> GuestStorage | None:
    """Return None on a node without real VMs. A pool that hangs is left out; its own check reports it."""
    config = context.settings
    if config.witness or config.fake_host:
        return None
    shared = []
    for path in dict.fromkeys(pool_directories):
        with contextlib.suppress(TimeoutError, OSError):
            async with asyncio.timeout(_POOL_TIMEOUT_S):
                directory = Path(context.host_path(path))
                if others := await asyncio.to_thread(
                    pool_users.other_users, directory, context.node, context.node_name
                ):
                    shared.append((path, others))
    if config.root != "/":
        return GuestStorage(tuple(shared))
    holders = await asyncio.to_thread(guest_devices.list_holders)
    return GuestStorage(tuple(shared), guest_devices.lacks_rule(), tuple(holders))

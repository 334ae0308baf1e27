"""Scans the disks of this node for the reconciler, `status --storage` and `doctor`, one scan at a time."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from typing import Final, NamedTuple
from weakref import WeakKeyDictionary

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.system.durable_files import write_file
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.large_inputs import compute
from girginosvm.features.storage.health.assessment import Assessed, Assessor, last_known
from girginosvm.features.storage.health.history import History, remember
from girginosvm.features.storage.health.layout import LocalPool, load_layout, load_pools
from girginosvm.features.storage.health.records import reported_parts

HISTORY_FILE: Final = "disks.json"


class NodeHealth(NamedTuple):
    """The result of a scan that began at the monotonic time ``began_ms``, when the node had these ``pools``. ``at_ms``
    is the time of day, or None if it has failed."""

    parts: list[Assessed]
    pools: list[LocalPool]
    began_ms: int
    at_ms: int | None


class _Monitor:
    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.history: History | None = None
        self.latest: NodeHealth | None = None


_MONITORS: Final[WeakKeyDictionary[NodeContext, _Monitor]] = WeakKeyDictionary()


def latest_health(context: NodeContext) -> NodeHealth | None:
    """Return the result of the last scan, or None before the first one."""
    monitor = _MONITORS.get(context)
    return monitor.latest if monitor else None


async def node_health(context: NodeContext, max_age_s: float) -> NodeHealth:
    """Return a result for the present pools that is younger than ``max_age_s``. Waiting callers share the next scan."""
    monitor = _MONITORS.setdefault(context, _Monitor())
    oldest_ms = context.clock.monotonic_ms() - max_age_s * 1000
    async with monitor.lock:
        latest, pools = monitor.latest, await context.read(lambda reader: load_pools(reader, context))
        if latest is None or latest.began_ms <= oldest_ms or latest.pools != pools:
            latest = monitor.latest = await _scan(context, monitor)
        return latest


async def _scan(context: NodeContext, monitor: _Monitor) -> NodeHealth:
    began_ms, path = context.clock.monotonic_ms(), context.settings.path(HISTORY_FILE)
    layout, reported = await context.read(
        lambda reader: (load_layout(reader, context), reported_parts(reader, context.node))
    )
    try:
        scan = await context.host.disks.scan(layout.order())
    except HostError as error:
        return NodeHealth(last_known(reported, "scan-failed", error.detail), layout.pools, began_ms, None)
    now_ms = context.clock.wall_ms()
    if monitor.history is None:
        monitor.history = await asyncio.to_thread(_read_history, path)
    history = monitor.history = remember(monitor.history, scan, layout, now_ms)
    await asyncio.to_thread(_write_history, path, history)
    assessor = Assessor(scan, history, layout, reported, now_ms)
    parts = await compute(len(layout.volumes), lambda: list(assessor.parts()))
    return NodeHealth(parts, layout.pools, began_ms, now_ms)


def _read_history(path: Path) -> History:
    try:
        return msgspec.json.decode(path.read_bytes(), type=History)
    except OSError, ValueError:
        return History()


def _write_history(path: Path, history: History) -> None:
    """A full or failing disk must not keep a scan from saying so. The agent has the history in its memory, too."""
    with contextlib.suppress(OSError):
        write_file(path.with_suffix(".new"), msgspec.json.encode(history))
        path.with_suffix(".new").replace(path)

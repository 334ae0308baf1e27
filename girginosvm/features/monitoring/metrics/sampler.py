"""Measures the load of this host and of its VMs."""

from __future__ import annotations

import asyncio
import os
from typing import Final, NamedTuple

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.vm_types import Counters
from girginosvm.features.monitoring.metrics import history_files
from girginosvm.features.monitoring.metrics.recent import recent_needs
from girginosvm.features.monitoring.metrics.requests import Load, PresentLoad
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue

_INTERVAL_S: Final = 10.0
_STORE_INTERVAL_MS: Final = 25_000  # so that each minute gets a sample
_MAX_AGE_MS: Final = 60_000
_DAY_S: Final = 86_400
# The file of an unknown VM is not deleted at once, because this node's database may be behind.
_KEEP_UNKNOWN_S: Final = 31 * _DAY_S


class _Sample(NamedTuple):
    monotonic_ms: int
    counters: dict[str, Counters]


def load_between(old: Counters, new: Counters, seconds: float) -> Load | None:
    """Return the average load between two readings of the counters.

    Returns None if a counter has gone back, as after a restart of the VM or the removal of a disk.
    """
    names = ("cpu_ns", "read_bytes", "written_bytes", "received_bytes", "sent_bytes")
    cpu_ns, *rates = ((getattr(new, name) - getattr(old, name)) / seconds for name in names)
    if min(cpu_ns, *rates) < 0:
        return None

    def waited_percent(before_ns: int | None, after_ns: int | None) -> float | None:
        if before_ns is None or after_ns is None:
            return None
        # The kernel's count of I/O wait can go back a little.
        return _percent(max(0, after_ns - before_ns) / seconds, new.cpus)

    return Load(
        _percent(cpu_ns, new.cpus),
        new.memory_used_bytes,
        *map(round, rates),
        io_wait_percent=waited_percent(old.io_wait_ns, new.io_wait_ns),
        steal_percent=waited_percent(old.steal_ns, new.steal_ns),
    )


def _percent(ns_per_s: float, cpus: int) -> float:
    return min(100.0, round(ns_per_s / 10**7 / cpus, 1))


def _present(load: Load, counters: Counters) -> PresentLoad:
    needed, size = counters.memory_needed_bytes, counters.memory_bytes
    share = round(100 * needed / size, 1) if needed is not None and size else None
    return PresentLoad(**msgspec.structs.asdict(load), memory_percent=share, uptime_s=counters.uptime_s)


def _loads(old: _Sample, new: _Sample) -> dict[str, Load]:
    seconds = max(1, new.monotonic_ms - old.monotonic_ms) / 1000
    common = old.counters.keys() & new.counters.keys()
    return {key: load for key in common if (load := load_between(old.counters[key], new.counters[key], seconds))}


def present_loads(context: NodeContext) -> dict[str, PresentLoad]:
    """Return the loads that the sampler has last measured, by VM ID. They are empty if that was over a minute ago."""
    try:
        data = context.settings.runtime_path("load").read_bytes()
    except FileNotFoundError:
        return {}
    monotonic_ms, loads = msgspec.msgpack.decode(data, type=tuple[int, dict[str, PresentLoad]])
    return loads if 0 <= context.clock.monotonic_ms() - monotonic_ms < _MAX_AGE_MS else {}


class Sampler:
    """Measures the load of the host and its VMs every ten seconds, and stores it in files.

    A failure, such as a full disk, leaves a gap and has no other effect.
    """

    name = "metrics"
    watched_tables = ()
    resync_s = _INTERVAL_S

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._last = self._stored = _Sample(0, {})
        self._pruned_day = 0
        self._problem = ""

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Take a sample, if it is time for one. Returns the seconds until the next one."""
        left_s = _INTERVAL_S - (self._context.clock.monotonic_ms() - self._last.monotonic_ms) / 1000
        if left_s > 1 and self._last.counters:
            return left_s
        try:
            counters = await self._context.host.usage.read()
            await asyncio.to_thread(self._record, _Sample(self._context.clock.monotonic_ms(), counters))
            await self._prune_daily()
        except (HostError, OSError) as error:
            if str(error) != self._problem:
                self._context.log.warning("metrics.failed", detail=str(error))
            self._problem = str(error)
        return _INTERVAL_S

    def _record(self, sample: _Sample) -> None:
        loads, self._last = _loads(self._last, sample), sample
        present = {key: _present(load, sample.counters[key]) for key, load in loads.items()}
        path = self._context.settings.runtime_path("load.part")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(msgspec.msgpack.encode((sample.monotonic_ms, present)))
        os.replace(path, path.with_suffix(""))
        if sample.monotonic_ms - self._stored.monotonic_ms >= _STORE_INTERVAL_MS:
            old = self._stored
            recent_needs(self._context).add(old.counters, sample.counters, old.monotonic_ms, sample.monotonic_ms)
            loads, self._stored = _loads(old, sample), sample
            self._store(loads, self._context.clock.wall_ms() // 1000)

    def _store(self, loads: dict[str, Load], time_s: int) -> None:
        self._context.load_history_path("").parent.mkdir(parents=True, exist_ok=True)
        for vm, load in loads.items():
            history_files.append(self._context.load_history_path(vm), time_s, load)

    async def _prune_daily(self) -> None:
        time_s = self._context.clock.wall_ms() // 1000
        if self._pruned_day != time_s // _DAY_S:
            self._pruned_day = time_s // _DAY_S
            vms = await self._context.read(lambda reader: reader.column("SELECT id FROM vm ORDER BY id"))
            await asyncio.to_thread(self._prune, {"", *vms}, time_s)

    def _prune(self, known: set[str], time_s: int) -> None:
        """Delete old files. That of a VM which is off, or has moved to another node, stays for its graph of a year."""
        kept = {self._context.load_history_path(vm) for vm in known}
        for file in self._context.load_history_path("").parent.glob("*"):
            if time_s - file.stat().st_mtime > (history_files.MAX_AGE_S if file in kept else _KEEP_UNKNOWN_S):
                file.unlink()

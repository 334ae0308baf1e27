"""Notes on the disk when this node last had a leader, and reports each longer time in which it had none or was off.

The note is the modification time of a file, so an idle cluster gets no log entry from it.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from typing import Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import PowerState
from girginosvm.core.system import path_checks
from girginosvm.features.shared import activity
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.tenants.availability.gaps import ReportAbsence, open_gap_since_ms
from girginosvm.state.reader import Reader

# Both the note and, below /run, the sign that the host has not booted since.
NOTE: Final = "last-contact"
# An election or a restart of the agent takes less.
_MIN_ABSENCE_MS: Final = 15_000
_MAX_WAIT_FOR_VMS_MS: Final = 30_000
_RETRY_S: Final = 0.5
_RUNNING: Final = f"""SELECT vm.id FROM vm JOIN vm_found f ON f.vm = vm.id
  WHERE vm.node = ? AND f.state = 'running' AND NOT {activity.has_work("vm.id", activity.MIGRATION)} ORDER BY vm.id"""


class _State(NamedTuple):
    log_time_ms: int
    is_recorded: bool  # the cluster's feature level has availability
    is_unreachable: bool
    has_open_gap: bool


class AbsenceReporter:
    """It sees only whether the agent runs and has a leader. The reconciler of VMs reports what their guests do."""

    name = "availability"
    watched_tables = ("node_away",)
    resync_s = 5.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._note, self._boot_mark = context.settings.path(NOTE), context.settings.runtime_path(NOTE)
        self._contact_ms = 0  # log time
        self._checked_ms: int | None = None  # monotonic time of that contact
        self._absence: ReportAbsence | None = None
        self._wait_until_ms = 0
        self._noted_at_start = self._read_note()
        context.absent_since_ms = self._absent_since_ms

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Report an absence that has ended, and renew the note."""
        context = self._context
        if not await context.has_leader():
            return None
        state = await context.read(self._load)
        self._absence = self._absence or self._find_absence(context.log_clock.now_ms(state.log_time_ms))
        if state.is_recorded and (self._absence or state.has_open_gap):
            if state.is_unreachable or not await self._are_stops_reported():
                return _RETRY_S
            await context.propose(self._absence or ReportAbsence(node=context.node))
        self._absence, self._wait_until_ms = None, 0
        self._contact_ms, self._checked_ms = context.log_clock.now_ms(), context.clock.monotonic_ms()
        await asyncio.to_thread(self._write_note)
        return None

    def _load(self, reader: Reader) -> _State:
        node = self._context.node
        return _State(
            reader.log_time_ms,
            is_recorded=reader.has_table("availability_gap"),
            is_unreachable=reader.one("SELECT 1 FROM node_away WHERE node = ?", (node,)) is not None,
            has_open_gap=open_gap_since_ms(reader, node) is not None,
        )

    def _absent_since_ms(self) -> int:
        absence = self._absence or self._find_absence(self._context.log_clock.now_ms())
        return absence.since_ms if absence else 0

    def _find_absence(self, now_ms: int) -> ReportAbsence | None:
        if self._checked_ms is None:
            since_ms, has_booted = self._noted_at_start
            absent_ms = now_ms - since_ms
        else:
            since_ms, has_booted = self._contact_ms, False
            absent_ms = self._context.clock.monotonic_ms() - self._checked_ms
        if since_ms and (has_booted or absent_ms > _MIN_ABSENCE_MS):
            return ReportAbsence(node=self._context.node, since_ms=since_ms, has_booted=has_booted)
        return None

    async def _are_stops_reported(self) -> bool:
        """Return whether the gap may end: from then on, each VM that the database has as running counts as up."""
        context = self._context
        try:
            domains = await context.host.domains.observe()
        except HostError:  # the reconciler of VMs says so, and cannot report either
            return False
        running = {domain.id for domain in domains if domain.power is PowerState.RUNNING}
        reported = await context.read(lambda reader: reader.column(_RUNNING, (context.node,)))
        now_ms = context.clock.monotonic_ms()
        self._wait_until_ms = self._wait_until_ms or now_ms + _MAX_WAIT_FOR_VMS_MS
        return running.issuperset(reported) or now_ms >= self._wait_until_ms

    def _read_note(self) -> tuple[int, bool]:
        """Return the log time of the last contact, or 0, and whether the host has booted since."""
        try:
            return self._note.stat().st_mtime_ns // 10**6, not path_checks.exists(self._boot_mark)
        except OSError:
            return 0, False

    def _write_note(self) -> None:
        """With an older note, the next absence only seems longer. So a disk that fails stops nothing here."""
        with contextlib.suppress(OSError):
            for path in (self._boot_mark, self._note):
                if not path_checks.exists(path):
                    path.parent.mkdir(parents=True, exist_ok=True)
                    path.touch()
            os.utime(self._note, ns=(self._contact_ms * 10**6,) * 2)

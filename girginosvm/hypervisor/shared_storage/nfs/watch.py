"""Notices that the server of a mounted pool has stopped answering, and takes the path of the pool away meanwhile.

libvirt opens the disks of a guest that starts or ends while it holds locks that all domains need. Without the path it
fails at once. Running guests keep their open files, and continue when the server is back.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.system.storage_threads import STALLED_AFTER_S, set_stalled
from girginosvm.core.system.threads import in_own_thread
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.shared_storage.nfs import export_files, mount_table

_INTERVAL_S: Final = 2
_PROBE_TIMEOUT_S: Final = 30


class MountWatch:
    """One mount. A question that hangs keeps its thread, so it is not asked again before its answer."""

    def __init__(self, pool: str, point: Path, source: str, node: str) -> None:
        self.point, self.source = point, source
        self._pool = pool
        self._try_export = partial(export_files.try_export, point, source, node)
        self._late: set[object] = set()
        self._probe: asyncio.Task[bool] | None = None
        self._watching: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Make this the mount of its pool. Raises OSError."""
        self._watching = self._watching or asyncio.create_task(self._watch())
        self._publish()

    def stop(self) -> None:
        """End all questions. The mount and its link stay as they are."""
        for task in filter(None, (self._probe, self._watching)):
            task.cancel()
        if self._watching is not None:
            set_stalled(self._pool, False)
        self._watching = None

    async def probe(self) -> bool:
        """Return whether the server has stored a byte, and False if it is full. Raises HostError, or OSError."""
        if not self._late and (self._probe is None or self._probe.done()):
            self._probe = asyncio.create_task(self._ask(self._try_export))
            self._probe.add_done_callback(lambda task: task.cancelled() or task.exception())  # its callers may be gone
        probe = self._probe
        for _ in range(_PROBE_TIMEOUT_S):
            if self._late or probe is None or probe.cancelled():
                break
            await asyncio.wait({probe}, timeout=1)
            if probe.done() and not probe.cancelled():
                return probe.result()
        detail = phrase(
            "{export} does not answer; check the NFS server. After a restart, a server accepts no new files for "
            "about 90 s",
            export=self.source,
        )
        raise HostError("pool-unavailable", detail)

    async def _watch(self) -> None:
        while True:
            with contextlib.suppress(OSError, HostError):  # an error is an answer, and the next probe reports it
                await self._ask(lambda: bool(os.statvfs(self.point)))
            await asyncio.sleep(_INTERVAL_S)

    async def _ask(self, question: Callable[[], bool]) -> bool:
        """A server that serves data is only busy. Seconds are counted, so a pause of this process accuses no server."""
        answer = in_own_thread(question, "nfs")
        served_bytes, quiet_s = -1, 0
        try:
            while quiet_s < STALLED_AFTER_S:
                if (await asyncio.wait({answer}, timeout=1))[0]:
                    return answer.result()
                before, served_bytes = served_bytes, mount_table.served_bytes(self.point)
                quiet_s = quiet_s + 1 if served_bytes == before else 1
            self._late.add(answer)
            with contextlib.suppress(OSError):
                self._publish()
            await asyncio.sleep(_INTERVAL_S)  # all work that may have missed a file has to see the stall
            return await answer
        finally:
            answer.cancel()
            self._late.discard(answer)
            self._publish()

    def _publish(self) -> None:
        if self._watching is None:
            return
        is_away = bool(self._late) or mount_table.options_of(self.point) is None
        set_stalled(self._pool, is_away)
        (mount_table.unlink if is_away else mount_table.link)(self._pool, self.point)

"""Makes images of the files that an operator puts into the ``iso`` directory of this node.

VMs use the image and never the file, so that it can be replaced or deleted at any time, and the VMs can move.
"""

from __future__ import annotations

import asyncio
import contextlib
import uuid
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError, Invalid, NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.image.iso_files import ReportIsoFile
from girginosvm.features.storage.image.local_images import ImageFile
from girginosvm.features.storage.image.service import file_name
from girginosvm.hypervisor.storage.image_files.iso_directory import IsoFile, list_iso_files, unrecorded_mark
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_QUIET_MS: Final = 4_000  # a file that has changed within this time is probably still being copied
_RETRY_S: Final = 1.0


class _KnownFile(Record, frozen=True, kw_only=True):
    file: str
    stamp: str


class IsoReconciler:
    """Compares the directory with what this node has reported, and imports one file at a time."""

    name = "iso_files"
    watched_tables = ("iso_file",)
    resync_s = 5.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._turn = asyncio.Lock()
        self._seen_at_ms: dict[tuple[str, IsoFile | None], int] = {}  # when each change was first seen

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. A file is reported as new, changed or gone only after it has stayed so for a moment."""
        active = queue.active()  # first: the rows of these may be older than the end of their task
        known = await self._context.read(self._load)
        if known is None:
            return None
        files = await asyncio.to_thread(list_iso_files, self._context.settings.path("iso"))
        changes: list[tuple[str, IsoFile | None]] = [(name, None) for name in known if name not in files]
        changes += [(name, f) for name, f in files.items() if name not in known or known[name].stamp != f.stamp]
        now_ms = self._context.clock.monotonic_ms()
        self._seen_at_ms = {change: self._seen_at_ms.get(change, now_ms) for change in changes}
        for (name, file), seen_at_ms in self._seen_at_ms.items():
            if name not in active and now_ms - seen_at_ms >= _QUIET_MS:
                queue.submit(name, partial(self._report, name, file, known.get(name)))
        return None

    def _load(self, reader: Reader) -> dict[str, _KnownFile] | None:
        """Return what was reported, or None if the cluster does not take such reports yet."""
        if reader.level < ReportIsoFile.action.levels[0]:
            return None
        rows = reader.load(_KnownFile, "SELECT * FROM iso_file WHERE node = ? ORDER BY file", (self._context.node,))
        return {row.file: row for row in rows}

    async def _report(self, name: str, file: IsoFile | None, known: _KnownFile | None) -> None:
        """A wrong file is read again when it changes, and after an error of the host when the queue's pause is over."""
        report = partial(ReportIsoFile, node=self._context.node, file=name)
        async with self._turn:
            if file is None:
                await self._deliver(report())
                return
            try:
                await self._import(name, file)
            except Invalid as problem:
                await self._deliver(report(stamp=file.stamp, problem=problem.detail[:1000]))
            except HostError as problem:
                if known is None or known.stamp:
                    await self._deliver(report(problem=problem.detail[:1000]))
                raise

    async def _import(self, name: str, file: IsoFile) -> None:
        image, store = str(uuid.uuid4()), self._context.host.images
        target = self._context.image_path(file_name(image, "qcow2"))
        facts = await store.import_iso(file.path, file.stamp, target)
        if facts is None:
            return
        made = ImageFile(image, facts.sha256, facts.file_bytes, facts.virtual_bytes)
        await self._deliver(ReportIsoFile(node=self._context.node, file=name, stamp=file.stamp, image=made))
        await store.remove(unrecorded_mark(target))

    async def _deliver(self, report: ReportIsoFile) -> None:
        """Repeat a report until the log has it, so that a missing quorum does not repeat the import."""
        while True:
            with contextlib.suppress(NoQuorum, OutcomeUnknown, Unavailable):
                await self._context.propose(report)
                return
            await asyncio.sleep(_RETRY_S)

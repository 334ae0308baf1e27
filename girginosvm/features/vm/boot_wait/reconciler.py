"""Keeps each use of `node start-waiting-vms` in a file, until the event log has it."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, replace_file
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.boot_wait.reports import MAX_NAMES_LENGTH, ReportStartWithoutQuorum

_DIRECTORY: Final = "starts-without-quorum"
_RETRY_S: Final = 2.0


@once_per_agent
def _unreported(context: NodeContext) -> dict[Path, ReportStartWithoutQuorum]:
    reports = {}
    for path in sorted(path_checks.glob(context.settings.path(_DIRECTORY), "*.json")):
        with contextlib.suppress(OSError, msgspec.DecodeError):
            reports[path] = msgspec.json.decode(path.read_bytes(), type=ReportStartWithoutQuorum)
    return reports


async def record_override(context: NodeContext, user: str, vms: list[str]) -> None:
    """Note that a user starts these VMs now. A full disk does not keep them off: the note is in memory, too."""
    names, now_ms = ", ".join(vms)[:MAX_NAMES_LENGTH], context.clock.wall_ms()
    report = ReportStartWithoutQuorum(node=context.node, user=user[:320], requested_ms=now_ms, vms=names)
    path = context.settings.path(_DIRECTORY, f"{now_ms}.json")
    context.log.warning("vm.started-without-quorum", user=user, vms=names)
    try:
        await asyncio.to_thread(_write, path, report)
    except OSError as error:
        context.log.warning("vm.start-not-noted", detail=str(error))
    _unreported(context)[path] = report
    context.trigger("boot_wait")


def _write(path: Path, report: ReportStartWithoutQuorum) -> None:
    path.parent.mkdir(mode=0o700, exist_ok=True)
    fsync_path(path.parents[1])
    replace_file(path, msgspec.json.encode(report), failpoint_name="start-without-quorum.rename")


class OverrideReconciler:
    """Reports the notes as soon as this node has a leader."""

    name = "boot_wait"
    watched_tables = ()
    resync_s = 600.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while a note is left."""
        context, unreported = self._context, _unreported(self._context)
        if unreported and await context.has_leader():
            for path, report in list(unreported.items()):
                await context.propose(msgspec.structs.replace(report, node=context.node))  # a join changes the ID
                del unreported[path]
                with contextlib.suppress(OSError):  # the log ignores a second report
                    path.unlink()
        return _RETRY_S if unreported else None

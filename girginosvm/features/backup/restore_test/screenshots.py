"""Keeps the screen of the last restore test of each backup, on the node that has run it."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.restore_test.queries import ShowRestoreTestScreenshot
from girginosvm.features.backup.restore_test.records import TEMPORARY_VMS, find_result
from girginosvm.features.backup.vm_backup.records import get_backup
from girginosvm.features.cluster.node.records import find_node
from girginosvm.features.ha.guest_probe.handlers import fetch_screenshot, write_screenshot
from girginosvm.features.ha.guest_probe.queries import Screenshot
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.shared.work_queue import WorkQueue

_DIRECTORY: Final = "restore-tests"
_NEEDED_SQL: Final = f"SELECT screenshot FROM restore_test WHERE node = ? UNION {TEMPORARY_VMS} ORDER BY 1"


def _path(context: NodeContext, temporary_vm: str) -> Path:
    return context.settings.path(_DIRECTORY, f"{temporary_vm}.png")


async def save(context: NodeContext, temporary_vm: str) -> None:
    """Save the screen of a guest. A failure is only logged, since it says nothing about the backup."""
    await write_screenshot(context, temporary_vm, _path(context, temporary_vm))


async def show(context: NodeContext, request: ShowRestoreTestScreenshot, actor: Actor) -> Screenshot:
    """Return the screenshot of a backup, from this node's files or from the node that has it."""
    test = await context.read(lambda reader: find_result(reader, get_backup(reader, request.backup).id))
    missing = NotFound(
        "screenshot-missing",
        phrase("there is no screenshot of backup {backup}", backup=request.backup),
        hint=f"girginosvm vm backup verify {request.backup} --boot-test",
    )
    if test is None or not await context.read(lambda reader: find_node(reader, test.node)):
        raise missing
    if test.node != context.node:
        return await fetch_screenshot(context, test.node, f"/v1/vm-backups/{test.backup}/screenshot", actor)
    try:
        return Screenshot(rfc3339(test.at_ms), await asyncio.to_thread(_path(context, test.screenshot).read_bytes))
    except FileNotFoundError as error:
        raise missing from error


class ScreenshotReconciler:
    """Deletes the screenshots whose backup was deleted or tested again."""

    name = "restore_test"
    watched_tables = ("restore_test",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """The files are listed first, so that the database knows the test of each one."""
        context = self._context
        if paths := list(context.settings.path(_DIRECTORY).glob("*")):
            needed = set(await context.read(lambda reader: reader.column(_NEEDED_SQL, (context.node,))))
            for path in paths:
                if not any(part in needed for part in path.name.split(".")):
                    path.unlink(missing_ok=True)
        return None

"""Wakes the imports of this node when a user asks for more, or when it is their turn in the waves of their host."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from typing import Final

from msgspec import UNSET

from girginosvm.core.converter.addresses import host_of
from girginosvm.features.cluster.chore.working_node import ABSENT_NODES_SQL
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.transfer.vm_import.task import ImportTask, tasks_in_progress
from girginosvm.state.reader import Reader

_MAX_DRIVER_JOBS: Final = 4  # after last passes; virt-v2v boots a system for each
_ON_ABSENT_NODES: Final = f"""SELECT t.vm FROM vm_task t CROSS JOIN vm ON vm.id = t.vm
  WHERE vm.node IN ({ABSENT_NODES_SQL}) ORDER BY t.vm"""


def held_back(tasks: Mapping[str, ImportTask], absent: Collection[str]) -> set[str]:
    """Return the VMs whose pass must not begin yet. Sources that were shut down for it wait only for each other.

    The ``absent`` VMs, whose nodes are unreachable, keep no other one waiting."""
    waves = {vm: task.wave for vm, task in tasks.items() if task.state == "copying" and task.wave is not UNSET}
    held, ahead = set(), Counter[str]()
    for vm in sorted(waves, key=lambda vm: (_rank(tasks[vm]), waves[vm].asked_index)):
        host = host_of(tasks[vm].origin.url)
        if ahead[host] >= waves[vm].size:
            held.add(vm)
        ahead[host] += vm not in absent
    return held


def _rank(task: ImportTask) -> int:
    """An import without a complete pass may still be in its first one, whatever has been asked of it since."""
    return 2 if not task.is_urgent else 0 if task.has_pass else 1


class ImportTurns:
    """A reconciler that reads all imports once for each change. Hundreds of them may wait for days."""

    name = "import-turns"
    watched_tables = ("vm_task", "node_away")
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self.driver_slots = asyncio.Semaphore(_MAX_DRIVER_JOBS)
        self._requests: dict[str, int] = {}
        self._held: set[str] = set()
        self._changed = asyncio.Event()

    async def reconcile(self, queue: WorkQueue) -> None:
        """Run one round."""
        self._requests, self._held = await self._context.read(_load)
        self._changed.set()
        self._changed = asyncio.Event()

    async def wait_for_request(self, vm: str, number: int) -> None:
        """Return when an import has got the request with this number, or a later one."""
        await self._wait_until(lambda: self._requests.get(vm, -1) >= number)

    def is_held(self, vm: str) -> bool:
        """Return whether an import has to wait for others from its host."""
        return vm in self._held

    async def wait_for_turn(self, vm: str) -> None:
        """Return when it no longer has to."""
        await self._wait_until(lambda: not self.is_held(vm))

    async def _wait_until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            await self._changed.wait()


def _load(reader: Reader) -> tuple[dict[str, int], set[str]]:
    tasks = tasks_in_progress(reader)
    return {vm: task.request for vm, task in tasks.items()}, held_back(tasks, set(reader.column(_ON_ABSENT_NODES)))


import_turns: Final = once_per_agent(ImportTurns)

"""The second part of a live restore: the guest runs, and its disks are filled from the backup."""

from __future__ import annotations

import asyncio
import hmac
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Final

from msgspec.structs import replace

from girginosvm.core.backup.destinations import RepositorySpec
from girginosvm.core.backup.live_restores import DataMap, ServeDisks
from girginosvm.core.errors import HostError, as_problem
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.backup.vm_backup.manifest import disk_file
from girginosvm.features.backup.vm_backup.records import StoredBackup, get_backup
from girginosvm.features.backup.vm_backup.repositories import DAMAGED, read_backup, repository_of
from girginosvm.features.backup.vm_restore.task import RestoreTask
from girginosvm.features.vm.vm.desired_state import DesiredDisk
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext
from girginosvm.hypervisor.apparmor.confinement import backup_socket_name

_FIRST_PAUSE_S: Final = 1.0
_MAX_PAUSE_S: Final = 15.0
# A damaged chunk ends the server each time that the copy reaches it, and that interrupts the guest, too.
_PAUSE_AFTER_DAMAGE_S: Final = 300.0
_KEPT_FAILURES: Final = 16
_LAST_WORDS_S: Final = 10.0  # a server that has failed may take this long to say why


class LivePull:
    """Fills the disks of one VM."""

    def __init__(self, work: TaskContext, task: RestoreTask) -> None:
        assert work.vm.task is not None
        self._work, self._task, self._operation = work, task, work.vm.task.operation
        self._overlays = work.node.host.overlays
        self._complete: set[int] = set()  # numbers of disks
        self._pause_s = _FIRST_PAUSE_S
        self._damage: list[tuple[str, str]] = []  # the last places that have failed, each with the reason

    async def attach(self) -> tuple[ServeDisks, dict[str, DesiredDisk]]:
        """Base the incomplete disks on the server. Returns its job, and the disks by the names of their exports.

        A running guest knows the socket and these names, so they are the same for all places of the backup.
        """
        node, vm = self._work.node, self._work.vm
        backup = await self._backup()
        repository = await repository_of(node, backup)
        disks = {_export_name(repository.password, vm.id, disk.number): disk for disk in vm.disks}
        sockets = node.settings.runtime_path("backup")
        job = ServeDisks(
            repository=repository,
            snapshot=backup.snapshot,
            socket=str(sockets / f"{backup_socket_name(sockets, vm.id)}.nbd"),
            exports={export: disk_file(disk.number) for export, disk in disks.items()},
        )
        for export, disk in disks.items():
            if disk.number not in self._complete:
                await self._overlays.attach(vm.id, disk.path, job.url(export))
        return job, disks

    async def run(self) -> None:
        """Return when all disks stand alone. No error ends this, since the disks have what the guest has written."""
        while True:
            try:
                await self._attempt()
            except Exception as error:
                problem = as_problem(error)
            else:
                return
            log, name = self._work.node.log, self._work.vm.name
            log.warning("vm.restore-interrupted", vm=name, code=problem.code, detail=problem.detail)
            await self._work.show(message("step.again", why=as_value(problem.detail, problem.detail_message)))
            await asyncio.sleep(self._pause_s)
            self._pause_s = min(2 * self._pause_s, _MAX_PAUSE_S)

    async def _backup(self) -> StoredBackup:
        return await self._work.node.read(lambda reader: get_backup(reader, self._task.backup))

    async def _attempt(self) -> None:
        job, disks = await self.attach()
        await read_backup(self._work.node, await self._backup(), partial(self._fill_from, job, disks))

    async def _fill_from(
        self, job: ServeDisks, disks: Mapping[str, DesiredDisk], place: StoredBackup, repository: RepositorySpec
    ) -> None:
        """What has arrived stays, so places that are damaged in different parts complete each other."""
        job, is_stuck = replace(job, repository=repository, snapshot=place.snapshot), self._is_stuck_at(place)
        step = message("step.restore-damaged" if is_stuck else "step.restoring-live")
        try:
            async with self._work.node.workers.serve(job) as server, self._work.beside_guest(step):
                delay_s = _PAUSE_AFTER_DAMAGE_S if is_stuck else 0
                await _run_while_served(partial(self._pull, disks, server.ready, delay_s), server.wait)
        except HostError as error:
            if error.code == DAMAGED:
                self._damage = [*self._damage, (place.id, error.detail)][-_KEPT_FAILURES:]
            raise

    def _is_stuck_at(self, place: StoredBackup) -> bool:
        """Whether a place will fail at once: it was the last one to fail, or has failed twice for the same reason."""
        reasons = [reason for each, reason in self._damage if each == place.id]
        return bool(reasons) and (self._damage[-1][0] == place.id or reasons[-1] in reasons[:-1])

    async def _pull(self, disks: Mapping[str, DesiredDisk], maps: Mapping[str, DataMap], delay_s: float) -> None:
        await asyncio.sleep(delay_s)
        workers = self._work.node.workers
        total_bytes = sum(each.total_bytes for each in maps.values())
        earlier_bytes = 0

        def report(export: str, part: float) -> None:
            meter.record(earlier_bytes + maps[export].bytes_before(int(part * disks[export].size_bytes)), total_bytes)

        async with workers.restore_slots:
            with workers.measure(self._operation) as meter:
                for export, disk in disks.items():
                    if disk.number not in self._complete:
                        await self._overlays.pull(self._work.vm.id, disk.path, partial(report, export))
                        self._complete.add(disk.number)
                    earlier_bytes += maps[export].total_bytes


def _export_name(password: str, vm: str, disk: int) -> str:
    """It stays the same for a guest that outlives the agent, and the QEMU of another VM cannot guess it."""
    return hmac.new(password.encode(), f"live restore {vm} {disk}".encode(), "sha256").hexdigest()[:32]


async def _run_while_served(pull: Callable[[], Awaitable[None]], wait: Callable[[], Awaitable[object]]) -> None:
    """Run ``pull`` until the server ends. If both fail, the server knows the reason."""
    pulling, serving = asyncio.ensure_future(pull()), asyncio.ensure_future(wait())
    try:
        await asyncio.wait([pulling, serving], return_when=asyncio.FIRST_COMPLETED)
        if not pulling.done() or pulling.exception():
            await asyncio.wait([serving], timeout=_LAST_WORDS_S)
        if serving.done():
            serving.result()
        pulling.result()
    finally:
        pulling.cancel()
        serving.cancel()
        await asyncio.gather(pulling, serving, return_exceptions=True)

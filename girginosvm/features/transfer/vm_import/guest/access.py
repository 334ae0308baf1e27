"""Reads and writes the network settings in the copy of one import, with an appliance that is started in advance."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.backup.jobs import Workers
from girginosvm.core.converter import guest_jobs
from girginosvm.core.converter.guest_jobs import FinishGuest, GuestNetwork, GuestOrder, OpenGuest
from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.errors import Problem, disk_error
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import once_per_agent
from girginosvm.features.transfer.vm_import.local_files import directory_of
from girginosvm.features.transfer.vm_import.task import ImportTask
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext

MAX_WAITING_APPLIANCES: Final = 4  # of a node; the other imports start theirs beside the last pass
_TIMEOUT_S: Final = 120
_EMULATED_TIMEOUT_S: Final = 600
_CRASHES: Final = ("program-failed", "worker-failed")

_waiting_vms: Final = once_per_agent(lambda _: set[str]())


class GuestAccess:
    """Each appliance carries out one order. For an import that leaves its guest alone, all methods do nothing."""

    def __init__(self, work: TaskContext) -> None:
        self._work, self._node = work, work.node
        self._scratch = directory_of(work.node, f"{work.vm.id}.network")
        self._unfinished = self._scratch / guest_jobs.UNFINISHED_FILE
        self._orders: asyncio.Queue[GuestOrder] = asyncio.Queue()
        self._job: asyncio.Task[GuestNetwork | Problem] | None = None

    async def prepare_for_wait(self, task: ImportTask) -> None:
        """Start the appliance for the last pass now, unless the node has too many that wait.

        Then one that a pass has left unused is ended, such as after ESXi has locked the disks."""
        waiting, vm = _waiting_vms(self._node), self._work.vm.id
        if task.guest_network and len(waiting - {vm}) < MAX_WAITING_APPLIANCES:
            waiting.add(vm)
            self._prepare()
        else:
            await self.close()

    def prepare_for_pass(self, task: ImportTask) -> None:
        """Start the appliance if it is needed after this pass. Changes that a trial has left unfinished are void."""
        if path_checks.exists(self._unfinished):
            self._unfinished.unlink()
            fsync_path(self._scratch)
        if task.guest_network and (task.is_last or _is_unread(task)):
            self._prepare()

    async def read(self, task: ImportTask) -> GuestNetwork | None:
        """Return the settings in the copy, or None if they are known."""
        if not (task.guest_network and _is_unread(task)):
            return None
        await self._work.show(message("step.import-guest-reading"))
        return await self._carry_out(self._order(task, task.guest_network, writes=False))

    async def write(self, task: ImportTask) -> GuestNetwork | None:
        """Keep the names of the interfaces in the copy, as it is now. A guest that cannot be changed is a result.

        Raises a Problem only while the disks refuse changes that are already decided. The next call completes them."""
        if not task.guest_network:
            return None
        await self._work.show(message("step.import-guest-writing"))
        return await self._carry_out(self._order(task, task.guest_network, writes=True))

    async def close(self) -> None:
        """End the appliance."""
        job, self._job, self._orders = self._job, None, asyncio.Queue()
        _waiting_vms(self._node).discard(self._work.vm.id)
        if job:
            job.cancel()
            await asyncio.wait([job])

    def _order(self, task: ImportTask, known: GuestNetwork, *, writes: bool) -> GuestOrder:
        leases = {nic.number: nic.assigned for nic in self._work.vm.nics}
        return GuestOrder(
            targets=tuple(TargetDisk(disk.path, disk.format) for disk in self._work.vm.disks),
            source=msgspec.structs.replace(task.source, disks=(), remarks=()),
            places=() if task.nic_places is msgspec.UNSET else task.nic_places,
            known=known,
            leases=tuple(leases.get(each.nic, ()) for each in known.interfaces),
            writes=writes,
        )

    def _prepare(self) -> None:
        """A job that has failed before its order is started again, since libguestfs or space may have come."""
        if (self._job is None or self._job.done()) and not path_checks.exists(self._unfinished):
            self._job = asyncio.create_task(self._run_job(self._orders))

    async def _carry_out(self, order: GuestOrder) -> GuestNetwork:
        result = await self._try(order)
        if isinstance(result, Problem) and (result.code in _CRASHES or path_checks.exists(self._unfinished)):
            result = await self._try(order)  # an appliance that has waited for days may have been killed
        if not isinstance(result, Problem):
            return result
        if path_checks.exists(self._unfinished):
            raise result
        return order.known.failed(result.reported_message or result.detail[:500])

    async def _try(self, order: GuestOrder) -> GuestNetwork | Problem:
        try:
            await self._node.host.shared_pools.open_disks([disk.path for disk in order.targets])
            self._prepare()
            if self._job is None:
                return await self._node.workers.run(FinishGuest(order.targets, str(self._scratch)))
            self._orders.put_nowait(order)
            return await self._job
        except Problem as problem:
            return problem
        finally:
            await self.close()

    async def _run_job(self, orders: asyncio.Queue[GuestOrder]) -> GuestNetwork | Problem:
        try:
            if self._node.settings.fake_host:
                from girginosvm.hypervisor.converter.fake_guest import carry_out  # a real host never loads it

                return await carry_out(self._node.host, await orders.get())
            uses_kvm = (await self._node.host.facts.kvm()).works
            sizes = tuple(disk.size_bytes for disk in self._work.vm.disks)
            job = OpenGuest(sizes, str(self._scratch), uses_kvm, _TIMEOUT_S if uses_kvm else _EMULATED_TIMEOUT_S)
            return await run_job(self._node.workers, job, orders.get)
        except Problem as problem:
            return problem


async def run_job(workers: Workers, job: OpenGuest, order: Callable[[], Awaitable[GuestOrder]]) -> GuestNetwork:
    """Start the job now, give it the order when that comes, and return its result."""
    async with workers.serve(job) as served:
        line = msgspec.json.encode(await order()) + b"\n"
        try:
            _send(Path(job.scratch, guest_jobs.ORDER_PIPE), line)
            await served.wait()
            return msgspec.json.decode(Path(job.scratch, guest_jobs.RESULT_FILE).read_bytes(), type=GuestNetwork)
        except OSError as error:
            raise disk_error("worker-failed", phrase("the worker has failed"), error) from error


def _send(pipe: Path, line: bytes) -> None:
    """This does not wait for a reader. The job may have ended, and then its own problem says why."""
    with open(os.open(pipe, os.O_RDWR | os.O_NONBLOCK), "wb") as file:
        file.write(line)


def _is_unread(task: ImportTask) -> bool:
    return task.guest_network is not None and task.guest_network.state in ("pending", "failed")

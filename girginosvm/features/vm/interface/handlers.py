"""Changes an interface on the host. A guest is never in one network with the filter of another one."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.protection.closed_interfaces import wait_for_old_guest
from girginosvm.features.vm.interface.commands import CommitInterfaceChange
from girginosvm.features.vm.interface.task import ChangeAndResetTask, ChangeInterfaceTask
from girginosvm.features.vm.vm.desired_state import DesiredNic
from girginosvm.features.vm.vm.on_host.address_waits import wait_until_unanswered, wait_until_withdrawn
from girginosvm.features.vm.vm.on_host.host_state import current_taps
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext, TaskHandler, wait_until
from girginosvm.features.vm.vm.tasks import decode_task, task_ended

_NETWORK_TIMEOUT_S: Final = 60
_RETRY_S: Final = 1.0


async def _change(work: TaskContext, task: ChangeInterfaceTask) -> None:
    if await _is_pending(work):
        await wait_for_old_guest(work.node, work.vm.id)  # the commit frees addresses
        mac = next(nic.mac for nic in work.vm.nics if nic.number == task.number)
        if task.replugs:
            others = tuple(nic for nic in work.vm.nics if nic.number != task.number)
            await work.node.host.devices.update(work.steps.domain_spec(replace(work.vm, nics=others)))
            await wait_until_unanswered(work.node, work.vm.id, mac)
        else:
            await wait_until_withdrawn(work.node, mac)
        await _commit(work)
        await work.reload()
    try:
        await _connect(work, task)
    except HostError as error:
        detail = phrase(
            "the interface was changed, but does not work yet: {reason}. Correct that, and reboot the VM",
            reason=error.cause,
        )
        raise HostError(error.code, detail) from error


async def _undo(work: TaskContext, task: ChangeInterfaceTask) -> None:
    """Give the guest its former interface back."""
    if task.replugs and not work.vm.deletion and await _is_pending(work):
        await _connect(work, task)


async def _is_pending(work: TaskContext) -> bool:
    """Read the task again, since an earlier attempt may have committed the change."""
    await work.reload()
    stored = work.vm.task
    task = decode_task(stored) if stored and stored.created_index == work.index else None
    if not isinstance(task, ChangeInterfaceTask):
        raise task_ended(work.vm.id)
    return task.pending is not None


async def _commit(work: TaskContext) -> None:
    """Ask until the cluster accepts or refuses. Before that, it is unknown which interface the guest may get."""
    while True:
        with contextlib.suppress(NoQuorum, OutcomeUnknown, Unavailable):
            await work.node.propose(CommitInterfaceChange(vm=work.vm.id, node=work.node.node, task=work.index))
            return
        await asyncio.sleep(_RETRY_S)


async def _connect(work: TaskContext, task: ChangeInterfaceTask) -> None:
    """Wait for the bridge and the filter of the interface, and plug it in if it was unplugged."""
    host, nic = work.node.host, next(nic for nic in work.vm.nics if nic.number == task.number)

    async def is_ready() -> bool:
        has_bridge = nic.bridge in await host.bridges.up_names()
        return has_bridge and nic.tap in current_taps((work.vm,), await host.filter.observe())

    try:
        await asyncio.wait_for(wait_until(is_ready), _NETWORK_TIMEOUT_S)
    except TimeoutError as error:
        detail = phrase(
            "bridge {bridge} or the filter of the interface is not ready; girginosvm doctor says why", bridge=nic.bridge
        )
        raise HostError("bridge-failed", detail) from error
    if task.replugs or await _has_other_link(work, nic):
        await host.devices.update(work.steps.domain_spec(work.vm))


async def _has_other_link(work: TaskContext, nic: DesiredNic) -> bool:
    is_down = nic.number in work.vm.options.disconnected
    domains = await work.node.host.domains.observe([work.vm.id])
    return any((nic.mac in domain.disconnected_nics) != is_down for domain in domains)


HANDLERS: Final[dict[type, object]] = dict.fromkeys(
    (ChangeInterfaceTask, ChangeAndResetTask), TaskHandler(_change, undo=_undo)
)

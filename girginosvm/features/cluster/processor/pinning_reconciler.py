"""Keeps the other VMs of this node off the cores that are dedicated to one."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.features.cluster.node.capabilities import PINNING_IS_USED
from girginosvm.features.cluster.processor.pinning_service import decode_pinning
from girginosvm.features.shared import activity
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

# VMs that migrate are left out, because libvirt accepts no change of them meanwhile.
_OTHER_VMS: Final = f"""SELECT vm.id, f.at_ms FROM vm JOIN vm_found f ON f.vm = vm.id
WHERE vm.node = ? AND NOT adopted AND f.state IN ('running', 'paused')
AND vm.id NOT IN ({activity.vms_with(activity.MIGRATION)})
AND vm.id NOT IN (SELECT vm FROM vm_pinning) ORDER BY vm.id"""
# A restriction has the dedicated processors and the time of the last report about a VM. After a new report the VM may
# have a new process, which has to be restricted again.
_Restriction = tuple[frozenset[int], int]


class PinningReconciler:
    """Keeps the running VMs without dedicated cores off the cores that belong to other VMs.

    It changes only the running guests and not their definitions, because the cores differ on the next host.
    """

    name = "pinning"
    watched_tables = own_vms("vm_pinning", "vm_found")
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._applied: dict[str, _Restriction] = {}
        self._is_unrestricted = False  # no VM has to keep off a core, and none does

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Restrict each running VM whose restriction is missing or outdated."""
        active = queue.active()
        cpus, reports = await self._context.read(self._load)
        self._applied = {vm: applied for vm, applied in self._applied.items() if vm in reports}
        due = {vm: (cpus, at_ms) for vm, at_ms in reports.items() if self._applied.get(vm) != (cpus, at_ms)}
        for vm in sorted(due.keys() - active):
            queue.submit(vm, partial(self._restrict, vm, due[vm]))
        self._is_unrestricted = not (cpus or due or active)
        return None

    def _load(self, reader: Reader) -> tuple[frozenset[int], dict[str, int]]:
        node = (self._context.node,)
        rows = reader.all(f"SELECT pinning FROM vm_pinning p WHERE node = ? AND {PINNING_IS_USED} ORDER BY vm", node)
        others = reader.all(_OTHER_VMS, node) if rows or not self._is_unrestricted else []
        cpus = frozenset(cpu for row in rows for cpu in decode_pinning(row).cpus)
        return cpus, {row["id"]: row["at_ms"] for row in others}

    async def _restrict(self, vm: str, restriction: _Restriction) -> None:
        await self._context.host.devices.avoid_cpus(vm, restriction[0])
        self._applied[vm] = restriction

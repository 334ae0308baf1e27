"""Gives a VM the cores, the limits and the nested virtualization of another plan."""

from __future__ import annotations

import msgspec
from msgspec.structs import asdict

from girginosvm.core.host.host_types import Limits
from girginosvm.core.host.tuning_types import Pinning
from girginosvm.features.cluster.processor import pinning_service as pinnings
from girginosvm.features.cluster.processor.allocation import Demand
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.vm.hardware import legacy
from girginosvm.features.vm.hardware.plan_service import Plan, to_plan
from girginosvm.features.vm.vm.capacity import require_capacity
from girginosvm.features.vm.vm.options import VmOptions
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def rebook(tx: Tx, row: Vm, demand: Demand | None, memory_bytes: int) -> None:
    """Replace the dedicated cores of a VM by those that ``demand`` asks for.

    ``row`` still has the old size. Without a demand, the VM uses the shared cores from now on.
    """
    vm, node = row.id, row.node
    old = pinnings.find_pinning(tx, vm, node)
    new = pinnings.require_offer(tx, demand, vm, node) if demand else None
    added_bytes = _ordinary_bytes(new, memory_bytes) - _ordinary_bytes(old, row.memory_bytes)
    require_capacity(tx, row, memory_bytes=added_bytes, firmware="")
    pinnings.release(tx, vm)
    if demand and new:
        pinnings.store_pinning(tx, vm, node, new, memory_bytes)
        for standby in replicas.replica_nodes(tx, vm):
            pinnings.book(tx, vm, standby, msgspec.structs.replace(demand, layout=new.layout))


def _ordinary_bytes(pinning: Pinning | None, memory_bytes: int) -> int:
    return 0 if pinning and pinning.layout.huge_pages else memory_bytes


@since(level=3, before=legacy.without_deleted_plan)
def without_deleted_plan(tx: Tx, row: Vm, options: VmOptions) -> VmOptions:
    """Return the options of a VM that gets another size. It leaves a deleted plan, unless that costs it its cores."""
    if tx.one("SELECT 1 FROM plan WHERE name = ?", (options.plan,)) or pinnings.find_pinning(tx, row.id, row.node):
        return options
    return msgspec.structs.replace(options, plan="")


def limits_of_provider(tx: Tx, options: VmOptions, new_plan: Plan) -> dict[str, int]:
    """Return the limits that a VM keeps when a tenant chooses a plan.

    With the same plan these are all. Otherwise they are those that an operator has set.
    """
    return asdict(options.limits) if new_plan.name == options.plan else limits_of_operator(tx, options)


def limits_of_operator(tx: Tx, options: VmOptions) -> dict[str, int]:
    """Return the limits of a VM that differ from those of its plan: an operator has set them."""
    present = asdict(options.limits)
    row = tx.one("SELECT * FROM plan WHERE name = ?", (options.plan,))
    planned = asdict(to_plan(row).limits if row else Limits())
    return {name: value for name, value in present.items() if value not in (0, planned[name])}


def with_new_nesting(tx: Tx, options: VmOptions, chosen: bool | None, new_plan: Plan | None) -> VmOptions:
    """Return the options of a VM after a request that may choose nested virtualization, or give it a plan.

    What the VM has from a former plan ends. A choice that an operator has made for the VM stays, unless an
    operator gives the VM a plan that makes one itself.
    """
    if chosen is not None:
        return options.with_nesting(chosen, None)
    if new_plan is None or (tx.actor.is_confined and new_plan.name == options.plan):
        return options
    keeps_own = not options.is_nesting_of_plan and (tx.actor.is_confined or new_plan.nesting is None)
    return options.with_nesting(options.nested if keeps_own else None, new_plan.nesting)

"""Checks each VM that appears or grows, whichever command has caused that.

It runs after the command, on the rows that triggers have noted for the usage. So it needs no call in the command, and
does not trust a backup or another VM from which the settings come. Commands make some of these checks earlier, too, for
a better error.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from girginosvm.core.access import TENANT_KIND
from girginosvm.core.action import Command
from girginosvm.core.errors import Forbidden
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.vm_external_ids import require_free_external_id
from girginosvm.features.access.portal.service import has_strict_contracts
from girginosvm.features.access.quota.service import is_held_by_quotas
from girginosvm.features.tenants.self_service.offer_service import is_offered
from girginosvm.features.tenants.usage.present import UNBILLED, Use
from girginosvm.features.vm.order import locations
from girginosvm.features.vm.order.service import included
from girginosvm.features.vm.vm.records import Vm, disks_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@since(level=4)
def check_changes(tx: Tx, command: Command, before: Mapping[str, Use], changed: Iterable[Use]) -> None:
    """Raise the reason for which a VM that a command has added or enlarged is refused.

    What no quota refuses is not refused here either: reports of nodes, joins, failovers and recoveries.
    """
    for use in changed if is_held_by_quotas(type(command)) else ():
        if use.kind.removeprefix(UNBILLED) == "vm" and _grows(before.get(use.object), use):
            admit(tx, get_vm(tx, use.object), before.get(use.object), use)


def _grows(before: Use | None, after: Use) -> bool:
    sizes = ("vcpu", "memory_bytes", "disk_bytes", "addresses")
    return before is None or before.plan != after.plan or any(getattr(before, s) < getattr(after, s) for s in sizes)


def admit(tx: Tx, vm: Vm, before: Use | None, after: Use) -> None:
    """Make the checks of a creation that are neither quotas nor placement."""
    is_new = vm.created_index == tx.index
    if is_new:
        require_free_external_id(tx, vm.external_id, vm.id)
    if tx.actor.kind != TENANT_KIND:  # operators and billing systems decide what is sold
        return
    # Without strict contracts, a tenant can restore a backup as a new VM whatever its plan is.
    needs_offer = has_strict_contracts(tx) if before is None else before.plan != after.plan
    if needs_offer and not is_offered(tx, "plan", after.plan, after.customer):
        raise _refusal(phrase("the plan of this VM is not offered to you; ask your provider"))
    allowed = locations.allowed_locations(tx, after.plan, locations.location_of(tx, vm.id))
    if is_new and allowed and not locations.present_location(tx, vm.id, vm.node):
        raise _refusal(phrase("this plan is not available in that location"))
    if has_strict_contracts(tx):
        _require_included(tx, vm, after, is_new=is_new)


def _require_included(tx: Tx, vm: Vm, use: Use, *, is_new: bool) -> None:
    """What the provider has given to a VM beyond its plan stays, but a tenant neither multiplies nor enlarges it."""
    sold, sizes = included(tx, vm.id), {disk.n: disk.size_bytes for disk in disks_of(tx, vm.id)}
    larger = sizes if is_new else {n: size for n, size in _requested_sizes(tx, vm.id).items() if size > sizes.get(n, 0)}
    if any(number > 0 or 0 < sold.disk_gb * GIB < size for number, size in larger.items()):
        raise _refusal(phrase("this needs more disk space than the plan includes; ask your provider"))
    if is_new and use.addresses > sold.addresses:
        raise _refusal(phrase("this needs more addresses than the plan includes; ask your provider"))


def _requested_sizes(tx: Tx, vm: str) -> dict[int, int]:
    """Return the sizes of the disks that the running command rebuilds or restores, by their numbers."""
    task = tx.one(
        "SELECT kind, task ->> 'size_bytes' AS size FROM vm_task WHERE vm = ? AND created_index = ?", (vm, tx.index)
    )
    if task is None:
        return {}
    if task["kind"] in ("vm.rebuild", "vm.replicated-rebuild"):
        return {0: task["size"]}
    return tx.mapping("SELECT n, size_bytes FROM restore_disk WHERE vm = ? ORDER BY n", (vm,))


def _refusal(detail: Message) -> Forbidden:
    return Forbidden("provider-only", detail)

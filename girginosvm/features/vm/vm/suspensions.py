"""Tells whether a VM is suspended. The feature ``suspension`` writes the rows."""

from __future__ import annotations

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import customer_of_vm
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.responses import SuspensionInfo
from girginosvm.state.records import Database, Record


class Suspension(Record, frozen=True, kw_only=True):
    """A VM is kept off for as long as it has this row."""

    vm: str
    is_own: bool  # false: only its customer is suspended
    reason: str  # empty unless ``is_own``
    at_ms: int
    resumes: bool  # it is started when the suspension ends


def find_suspension(db: Database, vm: str) -> Suspension | None:
    """Return the suspension of a VM, be it its own or that of its customer, or None."""
    return db.load_one(Suspension, "SELECT * FROM vm_suspension WHERE vm = ?", (vm,))


def is_suspended(db: Database, vm: str) -> bool:
    """Return whether a VM or its customer is suspended."""
    return find_suspension(db, vm) is not None


def describe_suspension(db: Database, vm: str) -> SuspensionInfo | None:
    """Return the suspension of a VM as the API shows it, or None."""
    row = find_suspension(db, vm)
    if row is None:
        return None
    customer = None if row.is_own else customer_of_vm(db, vm)
    return SuspensionInfo(
        scope="customer" if customer else "vm",
        reason=customer.suspension_reason if customer else row.reason,
        since=rfc3339(row.at_ms),
        resumes=row.resumes,
    )


def require_not_suspended(db: Database, vm: Vm) -> None:
    """Raise Conflict ``vm-suspended`` if a VM must not be started."""
    if suspension := find_suspension(db, vm.id):
        if suspension.is_own:
            hint = phrase("end that first: girginosvm vm billing suspend --undo {name}", name=vm.name)
        else:
            hint = phrase("its customer is suspended; end that first: girginosvm customer suspend --undo CUSTOMER")
        raise Conflict("vm-suspended", phrase("cannot start VM {name}: it is suspended", name=vm.name), hint=hint)

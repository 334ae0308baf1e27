"""Commands that suspend a VM or a customer, and end that. All of them can be repeated, as billing systems do."""

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import VmRef
from girginosvm.core.texts.messages import event_text
from girginosvm.features.access.customer.fields import CustomerRef
from girginosvm.features.access.customer.queries import describe_customer
from girginosvm.features.access.customer.responses import CustomerInfo
from girginosvm.features.access.customer.service import get_customer, set_suspension
from girginosvm.features.tenants.suspension import enforcement
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.suspensions import find_suspension, is_suspended
from girginosvm.state.tx import Tx


class SuspensionChanged(msgspec.Struct, frozen=True, omit_defaults=True):
    """``suspended``: whether the VM is suspended now, by itself or through its customer. ``operation`` is empty if the
    VM's node has nothing to do."""

    vm: str
    suspended: bool
    operation: str = ""


@action(
    "POST /v1/vms/{vm}/suspend",
    cli="vm suspend",
    permission="vm.suspend",
    summary="Shut a VM down and keep it off, as for an unpaid invoice",
    audit="suspend VM {vm}",
    response=SuspensionChanged,
    status=202,
    levels=(3,),
    examples=('girginosvm vm billing suspend web01 --why "invoice 1042 is overdue"',),
)
class SuspendVm(Command, frozen=True, kw_only=True):
    """This is not a pause: the guest is shut down, by force after two minutes. No user, tenant, schedule or failover
    starts it until `vm billing suspend --undo`. Its disks, addresses and backups stay. Its tenants can read the reason
    (`--why`).
    """

    vm: VmRef

    def apply(self, tx: Tx) -> SuspensionChanged:
        row, reason, operation = get_vm(tx, self.vm), tx.reason, ""
        if earlier := find_suspension(tx, row.id):
            reason = reason or earlier.reason
            tx.execute("UPDATE vm_suspension SET is_own = 1, reason = ? WHERE vm = ?", (reason, row.id))
        else:
            operation = enforcement.begin(tx, row, is_own=True, reason=reason)
        tx.event("vm.suspended", "vm", row.id, event_text("vm.suspended", name=row.name))
        return SuspensionChanged(row.id, True, operation)


@action(
    "POST /v1/vms/{vm}/unsuspend",
    cli="vm unsuspend",
    permission="vm.suspend",
    summary="End the suspension of a VM",
    audit="unsuspend VM {vm}",
    response=SuspensionChanged,
    status=202,
    levels=(3,),
)
class UnsuspendVm(Command, frozen=True, kw_only=True):
    """The VM is started if it was on before. It stays suspended for as long as its customer is."""

    vm: VmRef

    def apply(self, tx: Tx) -> SuspensionChanged:
        row, suspension, operation = get_vm(tx, self.vm), find_suspension(tx, self.vm), ""
        if suspension is not None and suspension.is_own:
            tx.event("vm.unsuspended", "vm", row.id, event_text("vm.unsuspended", name=row.name))
            if enforcement.has_suspended_customer(tx, row.id):
                tx.execute("UPDATE vm_suspension SET is_own = 0, reason = '' WHERE vm = ?", (row.id,))
            else:
                operation = enforcement.end(tx, row, suspension)
        return SuspensionChanged(row.id, is_suspended(tx, row.id), operation)


@action(
    "POST /v1/customers/{customer}/suspend",
    cli="customer suspend",
    permission="customer.suspend",
    summary="Shut all VMs of a customer down and keep them off",
    audit="suspend customer {customer}",
    response=CustomerInfo,
    levels=(3,),
    examples=('girginosvm customer suspend acme --why "invoice 1042 is overdue"',),
)
class SuspendCustomer(Command, frozen=True, kw_only=True):
    """Each of the customer's VMs is suspended as by `vm billing suspend`, including VMs that the customer gets later.
    Its tenants have read-only access, and can see the reason (`--why`).
    """

    customer: CustomerRef

    def apply(self, tx: Tx) -> CustomerInfo:
        row = get_customer(tx, self.customer)
        reason = tx.reason or row.suspension_reason
        set_suspension(tx, row.id, at_ms=row.suspended_at_ms or tx.log_time_ms, reason=reason)
        tx.event("customer.suspended", "customer", row.id, event_text("customer.suspended", name=row.name))
        return describe_customer(tx, get_customer(tx, row.id))


@action(
    "POST /v1/customers/{customer}/unsuspend",
    cli="customer unsuspend",
    permission="customer.suspend",
    summary="End the suspension of a customer",
    audit="unsuspend customer {customer}",
    response=CustomerInfo,
    levels=(3,),
)
class UnsuspendCustomer(Command, frozen=True, kw_only=True):
    """The VMs that were on before are started. A VM that was suspended individually stays suspended."""

    customer: CustomerRef

    def apply(self, tx: Tx) -> CustomerInfo:
        row = get_customer(tx, self.customer)
        if row.is_suspended:
            set_suspension(tx, row.id, at_ms=0, reason="")
            tx.event("customer.unsuspended", "customer", row.id, event_text("customer.unsuspended", name=row.name))
        return describe_customer(tx, get_customer(tx, row.id))

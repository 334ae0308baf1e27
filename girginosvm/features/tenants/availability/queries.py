"""Shows operators and billing systems the availability of a VM or a customer."""

from typing import Final

from girginosvm.core.access import Role
from girginosvm.core.action import Query, action
from girginosvm.core.fields import VmRef
from girginosvm.features.access.customer.fields import CustomerRef
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.tenants.availability.responses import Availability
from girginosvm.features.tenants.availability.statements import Month, Scope, statement
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader

_MAX_INTERRUPTIONS: Final = 10_000


@action(
    "GET /v1/vms/{vm}/availability",
    cli="vm availability",
    permission="usage.read",
    summary="Show when and why a VM did not run in a month",
    response=Availability,
    examples=("girginosvm vm show --availability web01 --month 2027-01",),
)
class ShowVmAvailability(Query, frozen=True, kw_only=True):
    """Only maintenance and failures lower the percentage. Time in which the state of the VM is unknown counts neither
    as uptime nor as downtime. The CSV format lists the interruptions.
    """

    computes_long = True

    vm: VmRef
    month: Month = ""

    def fetch(self, reader: Reader) -> Availability:
        scope = Scope(vm=get_vm(reader, self.vm).id, needs_customer=reader.role is Role.BILLING)
        return statement(reader, scope, self.month, max_interruptions=_MAX_INTERRUPTIONS)


@action(
    "GET /v1/customers/{customer}/availability",
    cli="customer availability",
    permission="usage.read",
    summary="Show when and why the VMs of a customer did not run in a month",
    response=Availability,
    examples=("girginosvm customer show --availability acme --month 2027-01 --format csv",),
)
class ShowCustomerAvailability(Query, frozen=True, kw_only=True):
    """Each VM is included for the time in which it belonged to the customer, even if it has been deleted since. Only
    maintenance and failures lower the percentage. The CSV format lists the interruptions.
    """

    computes_long = True

    customer: CustomerRef
    month: Month = ""

    def fetch(self, reader: Reader) -> Availability:
        scope = Scope(customer=get_customer(reader, self.customer).id)
        return statement(reader, scope, self.month, max_interruptions=_MAX_INTERRUPTIONS)

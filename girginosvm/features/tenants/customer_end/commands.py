"""The request that ends a customer, and the command with which a node continues that."""

from typing import Annotated

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Forbidden
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.fields import CustomerRef
from girginosvm.features.access.customer.service import get_customer, set_suspension
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.tenants.customer_end import plan, steps
from girginosvm.features.tenants.tenant.service import delete_users_of
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

IncludeProtected = Annotated[
    bool,
    field(
        "Also delete its protected VMs and backups. Only for administrators.",
        flag="with-protected",
        former_flag="include-protected",
    ),
]


class CustomerEndStarted(msgspec.Struct, frozen=True):
    """The request was accepted. ``operation`` ends when the customer is gone."""

    customer: str
    name: str
    operation: str


def require_may_end(db: Database, role: Role, *, include_protected: bool) -> None:
    """Raise the reason for which no customer can be ended now with this request."""
    if include_protected and role is not Role.ADMIN:
        raise Forbidden(
            "permission-missing",
            phrase("only administrators can delete the protected VMs and backups of a customer"),
            hint=phrase("ask an administrator"),
        )
    if is_paused(db):  # the restored database may not know that an object has changed hands
        raise Conflict(
            "restore-unconfirmed",
            phrase("no customer can be ended until the restore of the center is confirmed"),
            hint="girginosvm cluster restored",
        )


@action(
    "POST /v1/customers/{customer}/end",
    cli="customer end",
    permission="customer.delete",
    summary="Delete a customer with all its VMs and data",
    audit="end customer {customer}",
    response=CustomerEndStarted,
    status=202,
    levels=(4,),
    destructive=True,
    preview_path="/v1/customers/{customer}/end",
    examples=(
        "girginosvm customer delete --with-data acme --dry-run",
        "girginosvm customer delete --with-data external:7 --no-wait",
    ),
)
class EndCustomer(Command, frozen=True, kw_only=True):
    """The customer's tenants lose their access at once, and no more usage is recorded. Its VMs are powered off and
    deleted with their disks, and so are its retained disks, backups and VPCs. This cannot be undone, but `vm backup
    undelete` works as usual. Objects that are protected or on an unreachable node are deleted later, and the customer
    exists until then. You can repeat the command.
    """

    customer: CustomerRef
    include_protected: IncludeProtected = False

    def apply(self, tx: Tx) -> CustomerEndStarted:
        row = get_customer(tx, self.customer)
        require_may_end(tx, tx.actor.role, include_protected=self.include_protected)
        earlier = plan.find_ending(tx, row.id)
        includes_protected = self.include_protected or bool(earlier and earlier.includes_protected)
        tx.execute(
            "INSERT INTO customer_end VALUES (?1, ?2, ?3) ON CONFLICT DO UPDATE SET includes_protected = ?3",
            (row.id, tx.index, includes_protected),
        )
        delete_users_of(tx, row.id)
        if not row.is_suspended:  # this keeps the VMs off that cannot be deleted yet
            set_suspension(tx, row.id, at_ms=tx.log_time_ms, reason="")
        text = event_text("customer.ending", name=row.name)
        tx.event("customer.ending", "customer", row.id, text, include_protected=includes_protected)
        with tx.as_version(2):  # from which on an operation does not overtake one of its own kind
            operation = operations.start(
                tx,
                kind=steps.KIND,
                resource="customer",
                subject_id=row.id,
                name=row.name,
                node="",
                generation=0,
                step=message("step.customer-ending"),
            )
        steps.advance(tx, self, plan.Ending(customer=row.id, includes_protected=includes_protected))
        return CustomerEndStarted(row.id, row.name, operation)


@action(
    "POST /v1/customers/{customer}/end/continue",
    permission="customer.report",
    summary="Delete the next objects of a customer that is being ended",
    audit="continue to end customer {customer}",
    response=dict[str, str],
    levels=(4,),
)
class ContinueCustomerEnd(Command, frozen=True, kw_only=True):
    """It deletes at most 20, and does nothing unless a user has asked to end the customer."""

    customer: Annotated[str, field("ID of the customer.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, str]:
        require_own_node(tx, self.node)
        if ending := plan.find_ending(tx, self.customer):
            steps.advance(tx, self, ending)
        return {"customer": self.customer}


def refuse_additions(tx: Tx, command: Command) -> None:
    """Refuse a user's command that has given something to a customer that is being ended, since it would be deleted.

    A node only reports what was the customer's before, such as a backup that it has just completed.
    """
    name = tx.value("SELECT name FROM customer_end_check JOIN customer USING (id) ORDER BY id")
    tx.execute("DELETE FROM customer_end_check WHERE true")
    if name and not tx.actor.is_node and tx.actor.kind != "system":
        raise Conflict(
            "customer-ending",
            phrase("customer {name} is being ended: it can get nothing new, and stays suspended", name=name),
            hint=phrase("girginosvm customer delete --with-data {name} --dry-run shows what is left", name=name),
        )

"""Commands that create, change and delete customers."""

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, InUse
from girginosvm.core.fields import Name, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.commands import Email
from girginosvm.features.access.customer.fields import CustomerRef
from girginosvm.features.access.customer.names import require_free_project_name
from girginosvm.features.access.customer.queries import describe_customer
from girginosvm.features.access.customer.records import projects_of
from girginosvm.features.access.customer.responses import CustomerInfo
from girginosvm.features.access.customer.service import get_customer, insert_project
from girginosvm.features.access.quota.defaults import give_default_quota
from girginosvm.state import removals
from girginosvm.state.tx import Tx

_ExternalId = Annotated[str, field("ID of the customer in another system, such as billing.", max_length=100)]
_Notes = Annotated[str, field("Notes, as free text. Tenants do not see them.", max_length=4000)]
_SelfService = Annotated[bool, field("Its tenants may create and delete VMs in the portal, within the quota.")]
_SecondFactor = Annotated[bool, field("Its tenants need a second factor to sign in.")]


def _require_free_name(tx: Tx, name: str) -> None:
    if tx.one("SELECT 1 FROM customer WHERE name = ?", (name,)):
        raise Conflict("customer-exists", phrase("there is already a customer named {name}", name=name))


def _require_free_external_id(tx: Tx, external_id: str) -> None:
    other = tx.value(
        "SELECT name FROM customer WHERE external_id = ? AND external_id <> '' ORDER BY id", (external_id,)
    )
    if other:
        detail = phrase("customer {name} already has the external ID {id}", name=other, id=external_id)
        raise Conflict("external-id-taken", detail)


@action(
    "POST /v1/customers",
    cli="customer create",
    permission="customer.create",
    summary="Create a customer with its first project",
    audit="create customer {name}",
    response=CustomerInfo,
    status=201,
    levels=(3,),
    examples=("girginosvm customer create --name acme --email ops@acme.io",),
)
class CreateCustomer(Command, frozen=True, kw_only=True):
    """The project gets the name of the customer, unless you choose another name. The project must not exist yet: to
    give an existing project to a customer, use `project set --customer`.
    """

    name: Annotated[Name, field("Name of the customer.")]
    email: Annotated[Email, field("E-mail address of the customer.")]
    project: Annotated[Name | None, field("Name of its first project; default: the customer's name.")] = None
    external_id: _ExternalId = ""
    self_service: _SelfService = False
    require_second_factor: _SecondFactor = False
    notes: _Notes = ""

    def apply(self, tx: Tx) -> CustomerInfo:
        external_id, project = self.external_id.strip(), self.project or self.name
        _require_free_external_id(tx, external_id)
        _require_free_name(tx, self.name)
        hint = phrase(
            "choose another name for the customer's first project with --project; if the existing project "
            "should belong to the customer, then run: girginosvm project set {project} --customer {name}",
            project=project,
            name=self.name,
        )
        require_free_project_name(tx, project, hint)
        customer = tx.new_id()
        tx.insert(
            "customer",
            id=customer,
            created_index=tx.index,
            name=self.name,
            email=self.email,
            external_id=external_id,
            notes=self.notes,
            self_service=int(self.self_service),
            require_second_factor=int(self.require_second_factor),
            created_at_ms=tx.log_time_ms,
        )
        insert_project(tx, project, customer=customer)
        give_default_quota(tx, customer)
        text = event_text("customer.created", name=self.name, project=project)
        tx.event("customer.created", "customer", customer, text)
        return describe_customer(tx, get_customer(tx, customer))


@action(
    "POST /v1/customers/{customer}/settings",
    cli="customer set",
    permission="customer.change",
    summary="Change a customer",
    audit="change customer {customer}",
    response=CustomerInfo,
    levels=(3,),
    examples=("girginosvm customer set acme --self-service",),
)
class ChangeCustomer(Command, frozen=True, kw_only=True):
    """Settings that you leave out do not change. Renaming a customer does not rename its projects."""

    customer: CustomerRef
    name: Annotated[Name | None, field("New name of the customer.")] = None
    email: Annotated[Email | None, field("E-mail address of the customer.")] = None
    external_id: _ExternalId | None = None
    self_service: _SelfService | None = None
    require_second_factor: _SecondFactor | None = None
    notes: _Notes | None = None

    def apply(self, tx: Tx) -> CustomerInfo:
        row = get_customer(tx, self.customer)
        wanted = {name: getattr(self, name) for name in self.__struct_fields__ if name != "customer"}
        wanted["external_id"] = self.external_id and self.external_id.strip()
        changes = {name: value for name, value in wanted.items() if value not in (None, getattr(row, name))}
        if "name" in changes:
            _require_free_name(tx, changes["name"])
        if "external_id" in changes:
            _require_free_external_id(tx, changes["external_id"])
        if changes:
            assignments = ", ".join(f"{name} = ?" for name in changes)
            tx.execute(f"UPDATE customer SET {assignments} WHERE id = ?", (*changes.values(), row.id))
            text = event_text("customer.changed", name=row.name, fields=", ".join(changes))
            tx.event("customer.changed", "customer", row.id, text)
        return describe_customer(tx, get_customer(tx, row.id))


@action(
    "DELETE /v1/customers/{customer}",
    cli="customer rm",
    permission="customer.delete",
    summary="Delete a customer with its empty projects",
    audit="delete customer {customer}",
    response=dict[str, str],
    levels=(3,),
    destructive=True,
)
class RemoveCustomer(Command, frozen=True, kw_only=True):
    """Its tenants and its quota are deleted, too. The deletion is refused while one of its projects has VMs, networks,
    retained disks or backups. To keep these objects, take the project from the customer first: `project set --customer
    ""`.
    """

    customer: CustomerRef

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_customer(tx, self.customer)
        for project in projects_of(tx, row.id):
            if obstacle := removals.find_obstacle(tx, tx.holdings, "project", project.id):
                detail = phrase(
                    "cannot delete customer {name} with project {project}: {reason}",
                    name=row.name,
                    project=project.name,
                    reason=obstacle.reason,
                )
                raise InUse("customer-in-use", detail, hint=obstacle.hint)
        if obstacle := removals.find_obstacle(tx, tx.holdings, "customer", row.id):
            detail = phrase("cannot delete customer {name}: {reason}", name=row.name, reason=obstacle.reason)
            raise InUse("customer-in-use", detail, hint=obstacle.hint)
        removals.delete(tx, "customer", row.id)
        tx.event("customer.removed", "customer", row.id, event_text("customer.removed", name=row.name))
        return {"customer": row.id}

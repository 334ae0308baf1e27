"""Commands that create, change and delete projects."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, InUse
from girginosvm.core.fields import Name, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.fields import ProjectRef
from girginosvm.features.access.customer.names import require_free_project_name
from girginosvm.features.access.customer.queries import describe_project
from girginosvm.features.access.customer.records import Project
from girginosvm.features.access.customer.responses import ProjectInfo
from girginosvm.features.access.customer.service import DEFAULT_PROJECT, get_customer, get_project, insert_project
from girginosvm.features.access.vm_defaults.fields import (
    DefaultFirewall,
    DefaultNetwork,
    DefaultPool,
    DefaultProtection,
    changed_defaults,
)
from girginosvm.features.access.vm_defaults.service import change_defaults
from girginosvm.state import removals
from girginosvm.state.tx import Tx

_Notes = Annotated[str, field("Notes, as free text.", max_length=4000)]


@action(
    "POST /v1/projects",
    cli="project create",
    permission="project.create",
    summary="Create a project",
    audit="create project {name}",
    response=ProjectInfo,
    status=201,
    levels=(3,),
    positionals=("name",),
    examples=("girginosvm project create acme-test --customer acme",),
)
class CreateProject(Command, frozen=True, kw_only=True):
    """Its name is unique in the cluster, and cannot be changed."""

    name: Annotated[Name, field("Name of the project.")]
    customer: Annotated[str, field("Customer that owns it; empty: none.", resource="customer", max_length=127)] = ""
    notes: _Notes = ""

    def apply(self, tx: Tx) -> ProjectInfo:
        require_free_project_name(tx, self.name)
        customer = get_customer(tx, self.customer).id if self.customer else None
        project = insert_project(tx, self.name, customer=customer, notes=self.notes)
        tx.event("project.created", "project", project, event_text("project.created", name=self.name))
        return describe_project(tx, get_project(tx, project))


@action(
    "POST /v1/projects/{project}/settings",
    cli="project set",
    permission="project.change",
    summary="Change the customer of a project, its notes, or the defaults of its new VMs",
    audit="change project {project}",
    response=ProjectInfo,
    levels=(3, 5),
    examples=("girginosvm project set shop --customer acme", "girginosvm project set shop --pool ceph --protection on"),
)
class ChangeProject(Command, frozen=True, kw_only=True):
    """The customer gets everything in the project: VMs, networks, retained disks and backups. `project show` counts
    them. A project's defaults take precedence over the defaults of a plan and of the cluster.
    """

    project: ProjectRef
    customer: Annotated[
        Annotated[str, msgspec.Meta(max_length=127)] | None,
        field('Customer that owns it; "": none.', resource="customer"),
    ] = None
    notes: _Notes | None = None
    pool: Annotated[DefaultPool, field("", since=2)] = None
    network: Annotated[DefaultNetwork, field("", since=2)] = None
    firewall: Annotated[DefaultFirewall, field("", since=2)] = None
    protection: Annotated[DefaultProtection, field("", since=2)] = None

    def apply(self, tx: Tx) -> ProjectInfo:
        row = get_project(tx, self.project)
        if self.customer is not None and self.customer != (row.customer or ""):
            self._hand_over(tx, row)
        if self.notes not in (None, row.notes):
            tx.execute("UPDATE project SET notes = ? WHERE id = ?", (self.notes, row.id))
            tx.event("project.changed", "project", row.id, event_text("project.changed", name=row.name))
        change_defaults(tx, "project", changed_defaults(self), owner=row.id, name=row.name)
        return describe_project(tx, get_project(tx, row.id))

    def _hand_over(self, tx: Tx, row: Project) -> None:
        if row.name == DEFAULT_PROJECT:
            raise Conflict(
                "project-default",
                phrase("the default project cannot have a customer, who would get every VM created without --project"),
                hint=phrase("move the customer's VMs instead: girginosvm vm set VM --project NAME"),
            )
        text = event_text("project.handed-over.none", name=row.name)
        if self.customer:
            text = event_text("project.handed-over", name=row.name, customer=get_customer(tx, self.customer).name)
        for vm in tx.column("SELECT id FROM vm WHERE project = ? ORDER BY id", (row.name,)) if row.customer else ():
            removals.leave_customer(tx, vm)
        sql = "UPDATE project SET customer = ?, customer_since_index = ? WHERE id = ?"
        tx.execute(sql, (self.customer or None, tx.index, row.id))
        tx.event("project.handed-over", "project", row.id, text)


@action(
    "DELETE /v1/projects/{project}",
    cli="project rm",
    permission="project.delete",
    summary="Delete an empty project",
    audit="delete project {project}",
    response=dict[str, str],
    levels=(3,),
    destructive=True,
)
class RemoveProject(Command, frozen=True, kw_only=True):
    """The deletion is refused while the project has VMs, networks, retained disks or backups. A later project of the
    same name therefore inherits nothing.
    """

    project: ProjectRef

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_project(tx, self.project)
        if obstacle := removals.find_obstacle(tx, tx.holdings, "project", row.id):
            detail = phrase("cannot delete project {name}: {reason}", name=row.name, reason=obstacle.reason)
            raise InUse("project-in-use", detail, hint=obstacle.hint)
        removals.delete(tx, "project", row.id)
        tx.event("project.removed", "project", row.id, event_text("project.removed", name=row.name))
        return {"project": row.id}

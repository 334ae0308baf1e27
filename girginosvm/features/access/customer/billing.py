"""Limits the role ``billing`` to the VMs and projects of customers, and to its own operations."""

from __future__ import annotations

from typing import Final

from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command, Request
from girginosvm.core.errors import Forbidden, NotFound, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import find_project, resolve_project
from girginosvm.features.access.customer.service import DEFAULT_PROJECT, customer_of_project, customer_of_vm
from girginosvm.features.access.vm_defaults.fields import changed_defaults
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

# The permissions for VMs and operations also cover nodes, batches and adoptions. So their actions are listed by name.
_LIMITED_RESOURCES: Final = ("vm", "operation")
_ACTIONS: Final = frozenset(
    {
        *("ListVms", "ShowVm", "CreateVm", "ChangeVm", "GrowDisk", "SetGuestPassword", "DestroyVm"),
        *("StartVm", "StopVm", "RebootVm", "SuspendVm", "UnsuspendVm", "ShowOperation"),
        *("ShowOrder", "SetOrder", "RemoveOrder"),
    }
)


def is_open_to_billing(kind: type[Request]) -> bool:
    """Return whether a billing system may use an action whose permission it has."""
    return kind.action.resource not in _LIMITED_RESOURCES or kind.action.name in _ACTIONS


def require_billing_scope(db: Database, request: Request, actor: Actor) -> None:
    """Refuse a request of a billing system for something that is no customer's. The request has IDs for names."""
    if actor.role is not Role.BILLING:
        return
    action = type(request).action
    if not is_open_to_billing(type(request)):
        detail = phrase("the role billing cannot use {route}", route=f"{action.method} {action.path}")
        raise Forbidden("permission-missing", detail)
    if (vm := getattr(request, "vm", "")) and customer_of_vm(db, vm) is None:
        raise NotFound("vm-missing", phrase("the role billing sees only the VMs of customers"))
    if getattr(request, "delete_protection", None) is False:
        raise Forbidden("permission-missing", phrase("the role billing cannot remove the protection against deletion"))
    if getattr(request, "mac", ""):  # that of a router or a host would draw the traffic of others
        raise Forbidden("permission-missing", phrase("the role billing cannot choose a MAC address"))
    if getattr(request, "nested", None):
        raise Forbidden("permission-missing", phrase("the role billing can give nested virtualization only by a plan"))
    if action.name == "ChangeProject" and changed_defaults(request):
        raise Forbidden("permission-missing", phrase("the role billing cannot change the defaults for new VMs"))
    operation = getattr(request, "operation", "")
    if operation and not db.one("SELECT 1 FROM operation WHERE id = ? AND actor_id = ?", (operation, actor.id)):
        raise NotFound("operation-missing", phrase("the role billing sees only its own operations"))
    if (project := _changed_project(db, request)) is not None and customer_of_project(db, project) is None:
        raise _project_refusal(db, request)
    shown = None if isinstance(request, Command) else find_project(db, getattr(request, "project", ""))
    if shown and shown.customer is None:
        raise NotFound("project-missing", phrase("the role billing sees only the projects of customers"))


def _project_refusal(db: Database, request: Request) -> Forbidden:
    """The answer repeats only the request's text, and is the same whether or not the operator has such a project."""
    text = getattr(request, "project", "")
    # A refusal in the log stays as it was released. Other requests have an ID by now, in place of their text.
    if isinstance(db, Tx) or type(request).action.name not in ("CreateVm", "ChangeVm"):
        return Forbidden("permission-missing", phrase("the role billing can use only the projects of customers"))
    if text in ("", DEFAULT_PROJECT):
        detail = phrase("project: the role billing needs the project of a customer, and the request names none")
    else:
        detail = phrase("project: no customer has a project named {name}; the role billing can use no other", name=text)
    hint = phrase("GET /v1/projects lists the projects of customers")
    return Forbidden("permission-missing", detail, hint=hint, errors=(field_error("/project", detail),))


def _changed_project(db: Database, request: Request) -> str | None:
    """Return the name of the existing project that a command changes or puts a VM into, or None."""
    text: str | None = getattr(request, "project", None)
    name = type(request).action.name
    if not isinstance(request, Command) or text is None or name == "CreateCustomer":
        return None
    if name == "CreateVm":  # it takes the text as it is
        return text
    project = find_project(db, resolve_project(db, text) or "")
    return project.name if project else text or None


def check_command(tx: Tx, command: Command) -> None:
    """Check the scope again when a command is applied, since the owner may have changed after it was proposed."""
    require_billing_scope(tx, command, tx.actor)

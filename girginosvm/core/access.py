"""Roles and permissions.

An action names the permission that it needs, as ``<resource>.<verb>``. The manifest of its feature lists the
permissions that only administrators have.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

import msgspec

from girginosvm.core.errors import Forbidden
from girginosvm.core.texts.phrases import phrase


class Role(StrEnum):
    """The role of a user or an API token."""

    ADMIN = "admin"
    OPERATOR = "operator"
    VIEWER = "viewer"
    BILLING = "billing"  # only for API tokens
    NONE = "none"  # no role in the whole cluster; grants may give one in single projects


# Each of these roles includes the ones before it.
RANKED_ROLES: Final = (Role.NONE, Role.VIEWER, Role.OPERATOR, Role.ADMIN)
# The kind of actor of a customer's user (``core.tenants``).
TENANT_KIND: Final = "tenant"


class Actor(msgspec.Struct, frozen=True):
    """The sender of a request. Idempotency keys are separate for each ``id``; the event log shows ``name``.

    ``kind`` is ``local`` (root over the Unix socket), ``session``, ``token``, ``node`` (a reconciler's report),
    ``system`` (the creation of the cluster, schedules) or ``tenant``. ``role`` holds in the whole cluster.
    ``project_role`` is the highest role that the sender may use in single projects; the database says in which.
    """

    kind: str
    id: str
    name: str
    role: Role
    address: str = ""
    project_role: Role | msgspec.UnsetType = msgspec.UNSET

    @property
    def is_node(self) -> bool:
        """Whether a node acts on its own. When it acts for a user, ``kind`` is ``node``, but ``id`` is the user's."""
        return self.id.startswith("node:")

    @property
    def is_confined(self) -> bool:
        """Whether it changes VMs as a tenant or by a grant. It must then not undo what an operator has decided."""
        return self.kind == TENANT_KIND or (bool(self.project_role) and self.role in (Role.NONE, Role.VIEWER))

    def through_node(self) -> Actor:
        """Return the actor with which a node reports for this one, after its own checks. Events name this one."""
        return Actor("node", self.id, self.name, Role.ADMIN, self.address)

    def reading_all(self) -> Actor:
        """Return the actor with which a node asks others for data, of which it passes on only this one's part."""
        return Actor(self.kind, self.id, self.name, Role.VIEWER, self.address) if self.role is Role.NONE else self


# Only the platform itself has permissions with this verb, never a user or an API token.
_REPORT_VERB: Final = "report"
# Whether only administrators have a permission, for each permission of a registered action.
_ADMIN_ONLY: Final[dict[str, bool]] = {}
# All that a billing system may do, so that a new permission is refused until it is added here. For VMs, operations and
# projects, ``features/access/customer/billing.py`` narrows it down further.
_BILLING_PERMISSIONS: Final = frozenset(
    f"{resource}.{verb}"
    for resource, verbs in {
        "customer": ("read", "create", "change", "suspend", "delete"),
        "project": ("read", "create", "change", "delete"),
        "quota": ("read", "change"),
        "usage": ("read",),
        "tenant": ("read", "create", "change", "delete", "link"),
        "vm": ("read", "create", "change", "power", "access", "suspend", "delete"),
        "operation": ("read",),
        "image": ("read",),
        "plan": ("read",),
        "offer": ("read",),
    }.items()
    for verb in verbs
)


def register_permission(permission: str, *, admin_only: bool) -> None:
    """Register a permission. Once registered as ``admin_only``, it stays so for the life of the process."""
    _ADMIN_ONLY[permission] = admin_only or _ADMIN_ONLY.get(permission, False)


def is_allowed(role: Role, permission: str) -> bool:
    """Return whether ``role`` includes ``permission``.

    Only administrators have permissions that no feature has registered.
    """
    resource, _, verb = permission.partition(".")
    if verb == _REPORT_VERB:
        return False
    if role is Role.ADMIN or resource == "self":
        return True
    if role is Role.NONE:
        return False
    if role is Role.BILLING:
        return permission in _BILLING_PERMISSIONS
    return not _ADMIN_ONLY.get(permission, True) and (role is Role.OPERATOR or verb == "read")


def needs_grant(actor: Actor, permission: str) -> bool:
    """Return whether an actor has grants, and its role in the whole cluster lacks ``permission``."""
    return bool(actor.project_role) and not is_allowed(actor.role, permission)


def authorize_somewhere(actor: Actor, permission: str) -> None:
    """Raise Forbidden unless ``actor`` has a permission in the cluster or in some project."""
    if actor.project_role and needs_grant(actor, permission):
        actor = msgspec.structs.replace(actor, role=max(actor.role, actor.project_role, key=RANKED_ROLES.index))
    authorize(actor, permission)


def authorize(actor: Actor, permission: str) -> None:
    """Raise Forbidden, which names the permission, unless ``actor`` has it in the whole cluster.

    Reports are accepted only from nodes and from the system itself. For everything else the role of the actor counts: a
    node that forwards a user's request, such as an upload, can do no more than the user. A tenant has no permission.
    """
    if actor.kind == TENANT_KIND:
        raise Forbidden("permission-missing", phrase("the users of customers can use only the tenant portal"))
    is_report = actor.kind in ("node", "system") and permission.rpartition(".")[2] == _REPORT_VERB
    if is_report or is_allowed(actor.role, permission):
        return
    if permission.rpartition(".")[2] == _REPORT_VERB:
        required = phrase("only nodes have it")
    else:
        lowest = next(role for role in (Role.VIEWER, Role.OPERATOR, Role.ADMIN) if is_allowed(role, permission))
        required = phrase("it requires the role {role}", role=lowest.value)
    raise Forbidden(
        "permission-missing",
        phrase(
            "{actor} (role {role}) does not have the permission {permission}; {required}",
            actor=actor.name,
            role=actor.role.value,
            permission=permission,
            required=required,
        ),
    )

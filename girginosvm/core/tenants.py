"""The identity of a tenant: a user of a customer, who reaches the cluster only through the tenant portal.

A tenant has no ``Role``. ``access.authorize`` refuses its actor for every permission of the operators.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final, Literal

import msgspec

from girginosvm.core.access import TENANT_KIND, Actor, Role

CredentialKind = Literal["session", "token"]


class TenantRole(StrEnum):
    """What a tenant may do with the objects of its customer. Each role includes those before it."""

    READER = "reader"
    MEMBER = "member"
    OWNER = "owner"

    def includes(self, other: TenantRole) -> bool:
        """Return whether this role may do everything that ``other`` may."""
        roles = list(TenantRole)
        return roles.index(self) >= roles.index(other)


class Tenant(msgspec.Struct, frozen=True, kw_only=True):
    """The sender of a request to the portal. ``customer``, ``user`` and ``credential_id`` are IDs.

    A public route gets ``ANONYMOUS``, whose IDs are empty, with the address of the request.
    """

    customer: str
    user: str
    name: str  # as events show it: the e-mail address, and the name of the token if one is used
    role: TenantRole
    credential: CredentialKind = "session"
    credential_id: str = ""
    is_suspended: bool = False
    must_enable_second_factor: bool = False
    address: str = ""

    @property
    def actor(self) -> Actor:
        """The actor of this tenant's commands. Its ``role`` has no meaning, and is the lowest."""
        return Actor(TENANT_KIND, actor_id(self.customer, self.user), self.name, Role.VIEWER, self.address)


ANONYMOUS: Final = Tenant(customer="", user="", name="", role=TenantRole.READER)


def actor_id(customer: str, user: str) -> str:
    """Return the ID by which events and operations name a tenant."""
    return f"{TENANT_KIND}:{customer}:{user}"


def customer_of(actor: Actor) -> str:
    """Return the ID of the customer whose tenant this is, or an empty string for any other actor."""
    return actor.id.split(":")[1] if actor.kind == TENANT_KIND else ""

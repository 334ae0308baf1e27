"""The requests of operators and billing systems that have a password, or whose answer has a link."""

from __future__ import annotations

from typing import Annotated, ClassVar

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field
from girginosvm.features.access.auth.commands import Email
from girginosvm.features.access.customer.fields import CustomerRef
from girginosvm.features.tenants.tenant.fields import NewPassword, RoleName, UserRef
from girginosvm.features.tenants.tenant.responses import InvitedTenant, SignInLink


@action(
    "POST /v1/customers/{customer}/users",
    cli="customer user add",
    permission="tenant.create",
    summary="Add a user to a customer",
    response=InvitedTenant,
    status=201,
    examples=("girginosvm customer user create acme --email ada@acme.io --role owner",),
)
class AddTenant(AgentRequest, frozen=True, kw_only=True):
    """The user signs in to the tenant portal. Without a password, the answer has a link with which the user chooses
    one. If e-mail to customers is on, the user also gets an invitation by e-mail."""

    idempotent: ClassVar[bool] = True

    customer: CustomerRef
    email: Email
    role: RoleName = "member"
    password: Annotated[NewPassword, field("Password, at least 12 characters; default: an invitation.")] = ""


@action(
    "POST /v1/customers/{customer}/users/{user}/settings",
    cli="customer user set",
    permission="tenant.change",
    summary="Change a user of a customer",
    response=InvitedTenant,
    examples=("girginosvm customer user set acme ada@acme.io --invite",),
)
class ChangeTenant(AgentRequest, frozen=True, kw_only=True):
    """A new role or password, a lock, or the reset of the second factor ends the user's sessions, API tokens and
    consoles. With an invitation, the old password works until the link is used."""

    idempotent: ClassVar[bool] = True

    customer: CustomerRef
    user: UserRef
    role: RoleName | None = None
    password: NewPassword = ""
    invite: Annotated[bool, field("Create a link with which the user chooses a new password.")] = False
    reset_second_factor: Annotated[
        bool, field("Remove the authenticator app and the passkeys of a user who has lost them.")
    ] = False
    locked: Annotated[bool | None, field("Refuse every sign-in of the user, even with a link.")] = None


@action(
    "POST /v1/customers/{customer}/sign-in-links",
    cli="customer sign-in-link",
    permission="tenant.link",
    summary="Create a link that signs a customer in to the portal",
    response=SignInLink,
    status=201,
    examples=("girginosvm customer sign-in-link acme --vm web01",),
)
class CreateSignInLink(AgentRequest, frozen=True, kw_only=True):
    """For the button in a billing system. The link works once, within 60 seconds. It replaces the password, but not the
    second factor. A customer without users gets an owner with the customer's e-mail address."""

    idempotent: ClassVar[bool] = True

    customer: CustomerRef
    user: Annotated[str, field("E-mail address or ID of the user; default: the oldest owner.", max_length=254)] = ""
    vm: Annotated[str, field("VM of the customer that the portal opens.", resource="vm", max_length=127)] = ""

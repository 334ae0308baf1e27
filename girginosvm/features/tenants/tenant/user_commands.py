"""Commands that add, change and remove the users of a customer. Operators and the customer's owners share them.

Those with the permission ``tenant.report`` carry hashes, which the agent has made from a request.
"""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.fields import field
from girginosvm.core.tenants import TenantRole, customer_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.commands import Email
from girginosvm.features.access.auth.sessions import Hash
from girginosvm.features.access.customer.fields import CustomerRef
from girginosvm.features.access.customer.service import customer_of_vm, get_customer
from girginosvm.features.tenants.tenant import service
from girginosvm.features.tenants.tenant.fields import Id, OptionalHash, PasswordHash, RoleName, UserRef
from girginosvm.features.tenants.tenant.records import TenantUser, find_second_factor, get_user, has_second_factor
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_Answer = dict[str, str]


def _check_owner_stays(tx: Tx, user: TenantUser) -> None:
    """Keep tenants from losing the last owner who can sign in. Operators may, since they can add another one."""
    if user.role is not TenantRole.OWNER or not customer_of(tx.actor):
        return
    other_owner = tx.one(
        "SELECT 1 FROM tenant_user WHERE customer = ? AND role = 'owner' AND id <> ? AND NOT is_locked "
        "AND (password_hash <> '' OR signed_in_at_ms IS NOT NULL)",
        (user.customer, user.id),
    )
    if other_owner is None:
        detail = phrase("{email} is the last owner; first make another active user an owner", email=user.email)
        raise Conflict("last-owner", detail)


@since(level=4)
def _check_lock_stays(tx: Tx, user: TenantUser) -> None:
    """Keep tenants from removing a locked user, whom they could then invite again without the lock."""
    if customer_of(tx.actor):
        service.check_unlocked(user)


@action(
    "POST /v1/tenants/record",
    permission="tenant.report",
    summary="Record a new user of a customer",
    audit="add user {email} to customer {customer}",
    response=_Answer,
    levels=(3,),
)
class RecordTenant(Command, frozen=True, kw_only=True):
    """The user has a password, or an invitation to choose one."""

    customer: Id
    email: Email
    role: RoleName
    password_hash: PasswordHash = ""
    invitation_hash: OptionalHash = ""

    def apply(self, tx: Tx) -> _Answer:
        service.check_sender(tx, self.customer)
        user = service.add_user(tx, self.customer, self.email, self.role, self.password_hash)
        if self.invitation_hash:
            service.add_link(tx, user, "invitation", self.invitation_hash)
        return {"user": user.id}


@action(
    "POST /v1/tenants/change",
    permission="tenant.report",
    summary="Record changes of a customer's user",
    audit="change user {user} of customer {customer}",
    response=_Answer,
    levels=(3,),
)
class RecordTenantChange(Command, frozen=True, kw_only=True):
    """What is left out stays as it is. Each change but an invitation ends the user's sessions and API tokens."""

    customer: Id
    user: UserRef
    role: RoleName | None = None
    password_hash: PasswordHash = ""
    invitation_hash: OptionalHash = ""
    reset_second_factor: Annotated[bool, field("Delete the second factor.")] = False
    locked: Annotated[bool | None, field("Lock or unlock the user.")] = None

    def apply(self, tx: Tx) -> _Answer:
        service.check_sender(tx, self.customer)
        user = get_user(tx, self.customer, self.user)
        if self.role not in (None, user.role):
            _check_owner_stays(tx, user)
            tx.execute("UPDATE tenant_user SET role = ? WHERE id = ?", (self.role, user.id))
            service.end_access(tx, user.id, keeps_invitation=True)
            service.log_event(tx, "tenant.role-set", user, role=str(self.role))
        if self.locked not in (None, user.is_locked):
            tx.execute("UPDATE tenant_user SET is_locked = ? WHERE id = ?", (self.locked, user.id))
            service.end_access(tx, user.id)
            service.log_event(tx, "tenant.locked" if self.locked else "tenant.unlocked", user)
            user = get_user(tx, self.customer, user.id)
        if self.password_hash:
            service.reset_password(tx, user, self.password_hash)
        if self.reset_second_factor and (find_second_factor(tx, user.id) or has_second_factor(tx, user.id)):
            service.delete_second_factor(tx, user.id)
            service.end_access(tx, user.id)
            service.log_event(tx, "tenant.second-factor-removed", user)
        if self.invitation_hash:
            service.add_link(tx, user, "invitation", self.invitation_hash)
            service.log_event(tx, "tenant.invited", user)
        return {"user": user.id}


@action(
    "DELETE /v1/customers/{customer}/users/{user}",
    cli="customer user rm",
    permission="tenant.delete",
    summary="Remove a user of a customer",
    audit="remove user {user} of customer {customer}",
    response=_Answer,
    levels=(3,),
    destructive=True,
)
class RemoveTenant(Command, frozen=True, kw_only=True):
    """The user's sessions, API tokens and consoles end at once. The customer's VMs stay."""

    customer: CustomerRef
    user: UserRef

    def apply(self, tx: Tx) -> _Answer:
        service.check_sender(tx, self.customer)
        user = get_user(tx, self.customer, self.user)
        _check_owner_stays(tx, user)
        _check_lock_stays(tx, user)
        service.delete_user(tx, user.id)
        service.log_event(tx, "tenant.removed", user)
        return {"user": user.id}


@action(
    "POST /v1/tenants/link",
    permission="tenant.report",
    summary="Record a sign-in link",
    audit="create a sign-in link for customer {customer}",
    response=_Answer,
    levels=(3,),
)
class RecordSignInLink(Command, frozen=True, kw_only=True):
    """Without ``user`` it is for the oldest owner. A customer without users gets one, with its own e-mail address."""

    customer: Id
    secret_hash: Hash
    user: Annotated[str, field("E-mail address or ID of the user.", max_length=254)] = ""
    vm: Id = ""

    def apply(self, tx: Tx) -> _Answer:
        customer = get_customer(tx, self.customer)
        if self.vm and customer_of_vm(tx, self.vm) != customer:
            name = tx.value("SELECT name FROM vm WHERE id = ?", (self.vm,)) or self.vm
            raise NotFound("vm-missing", phrase("customer {customer} has no VM {vm}", customer=customer.name, vm=name))
        if self.user or tx.one("SELECT 1 FROM tenant_user WHERE customer = ?", (customer.id,)):
            user = get_user(tx, customer.id, self.user or self._oldest_owner(tx))
        else:
            user = service.add_user(tx, customer.id, customer.email, TenantRole.OWNER.value)
        service.add_link(tx, user, "sign-in", self.secret_hash, self.vm)
        service.log_event(tx, "tenant.link-created", user)
        return {"email": user.email}

    def _oldest_owner(self, tx: Tx) -> str:
        owner: str | None = tx.value(
            "SELECT id FROM tenant_user WHERE customer = ? AND role = 'owner' ORDER BY created_index, id",
            (self.customer,),
        )
        if owner is None:
            raise NotFound("tenant-missing", phrase("this customer has no owner; name a user with --user"))
        return owner

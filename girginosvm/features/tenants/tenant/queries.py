"""Describes tenants and their tokens, for operators and for the tenants themselves."""

from __future__ import annotations

from typing import Final

from girginosvm.core.action import ListParameters, ListQuery, Query, action
from girginosvm.core.tenants import Tenant
from girginosvm.features.access.auth.tokens import invalid_token
from girginosvm.features.access.customer.fields import CustomerRef
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.shared.answers import to_answer
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.tenants.tenant.fields import UserRef
from girginosvm.features.tenants.tenant.records import (
    find_user,
    get_user,
    has_second_factor,
)
from girginosvm.features.tenants.tenant.responses import TenantIdentity, TenantInfo, TenantList, TenantToken
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

_USERS: Final = (
    "SELECT *, signed_in_at_ms AS last_sign_in_ms, "
    "CASE WHEN is_locked THEN 'locked' WHEN password_hash <> '' THEN 'active' "
    "WHEN EXISTS (SELECT 1 FROM tenant_link WHERE user = u.id "
    "AND kind = 'invitation' AND expires_at_ms > ?) THEN 'invited' ELSE 'no-password' END AS state, "
    "EXISTS (SELECT 1 FROM tenant_second_factor WHERE user = u.id AND is_confirmed) "
    "OR EXISTS (SELECT 1 FROM passkey WHERE user = u.id) AS second_factor "
    "FROM tenant_user u WHERE customer = ?"
)
_COLUMNS: Final = {name: name for name in ("id", "email", "role", "state", "second_factor")}


@action(
    "GET /v1/customers/{customer}/users",
    cli="customer user list",
    permission="tenant.read",
    summary="List the users of a customer",
    response=TenantList,
)
class ListTenants(ListQuery, frozen=True, kw_only=True):
    """They sign in to the tenant portal only."""

    customer: CustomerRef

    def fetch(self, reader: Reader) -> TenantList:
        return list_users(reader, self.customer, self)


@action(
    "GET /v1/customers/{customer}/users/{user}",
    cli="customer user show",
    permission="tenant.read",
    summary="Show a user of a customer",
    response=TenantInfo,
)
class ShowTenant(Query, frozen=True, kw_only=True):
    """Shows the role, whether the user has a second factor, and the time of the last sign-in."""

    etag_rows = (("tenant_user", "customer"),)

    customer: CustomerRef
    user: UserRef

    def fetch(self, reader: Reader) -> TenantInfo:
        return describe_user(reader, self.customer, self.user)


def list_users(reader: Reader, customer: str, page: ListParameters) -> TenantList:
    """Return a page of the users of a customer."""
    rows, cursor = fetch_page(reader, _USERS, _COLUMNS, page, sql_params=(reader.log_time_ms, customer))
    return TenantList([to_answer(TenantInfo, row) for row in rows], cursor)


def describe_user(reader: Reader, customer: str, text: str) -> TenantInfo:
    """Return the user of a customer who has this ID or e-mail address."""
    params = (reader.log_time_ms, customer, get_user(reader, customer, text).id)
    return to_answer(TenantInfo, reader.all(f"{_USERS} AND id = ?", params)[0])


def describe_identity(reader: Reader, tenant: Tenant, *, vm: str = "") -> TenantIdentity:
    """Return what the pages of the portal need to know about their user."""
    user = find_user(reader, tenant.customer, tenant.user)
    if user is None:
        raise invalid_token()
    customer, has_factor = get_customer(reader, user.customer), has_second_factor(reader, user.id)
    return TenantIdentity(
        id=user.id,
        email=user.email,
        role=tenant.role.value,
        customer=customer.name,
        self_service=customer.self_service,
        suspended=customer.is_suspended,
        suspension_reason=customer.suspension_reason,
        has_password=bool(user.password_hash),
        second_factor=has_factor,
        second_factor_required=customer.require_second_factor,
        must_enable_second_factor=customer.require_second_factor and not has_factor and tenant.credential == "session",
        recovery_codes_left=reader.value("SELECT count(*) FROM tenant_recovery_code WHERE user = ?", (user.id,)),
        vm=vm,
        outdated=reader.viewpoint.cut_off,
    )


def list_tokens(reader: Reader, user: str) -> list[TenantToken]:
    """Return the API tokens of a user, the oldest first. That includes the expired ones."""
    return [
        TenantToken(
            id=row["id"],
            name=row["name"],
            role=row["role"],
            created_at=rfc3339(row["created_at_ms"]),
            expires_at=rfc3339(row["expires_at_ms"]) if row["expires_at_ms"] else None,
        )
        for row in reader.all("SELECT * FROM tenant_token WHERE user = ? ORDER BY created_index, id", (user,))
    ]

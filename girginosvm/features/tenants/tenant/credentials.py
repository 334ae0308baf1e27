"""Finds the tenant that a session or an API token belongs to."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.codec import ExpectedRows
from girginosvm.core.errors import Forbidden
from girginosvm.core.tenants import CredentialKind, Tenant
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.tokens import invalid_token
from girginosvm.state.reader import Reader

_OWNER: Final = (
    "SELECT u.customer, u.id AS user, credential.id AS credential_id, c.suspended_at_ms > 0 AS is_suspended, {columns} "
    "FROM {table} credential JOIN tenant_user u ON u.id = credential.user JOIN customer c ON c.id = u.customer "
    "WHERE credential.secret_hash = ? AND (credential.expires_at_ms IS NULL OR credential.expires_at_ms > ?)"
)
_OWNER_BY_KIND: Final = {
    "session": _OWNER.format(
        table="tenant_session",
        columns="'session' AS credential, u.email AS name, u.role, c.require_second_factor AND NOT EXISTS "
        "(SELECT 1 FROM tenant_second_factor WHERE user = u.id AND is_confirmed) "
        "AND NOT EXISTS (SELECT 1 FROM passkey WHERE user = u.id) AS must_enable_second_factor",
    ),
    "token": _OWNER.format(
        table="tenant_token",
        columns="'token' AS credential, u.email || ' (' || credential.name || ')' AS name, credential.role",
    ),
}


def find_tenant(reader: Reader, kind: CredentialKind, secret_hash: str, now_ms: int) -> Tenant | None:
    """Return the tenant of a session or token, or None if that is unknown, has ended or has expired."""
    row = reader.one(_OWNER_BY_KIND[kind], (secret_hash, now_ms))
    return None if row is None else msgspec.convert(row, Tenant, strict=False)


def authorizing_rows(reader: Reader, tenant: Tenant) -> tuple[ExpectedRows, ...]:
    """Return the version of the tenant's session or token, which a command of the tenant needs when it is applied.

    That row is deleted with the user, and when password or role change. Raises Unauthenticated if it is gone already.
    """
    table = f"tenant_{tenant.credential}"
    if reader.one(f"SELECT 1 FROM {table} WHERE id = ?", (tenant.credential_id,)) is None:
        raise invalid_token()
    return (reader.row_version(table, "id", tenant.credential_id),)


def read_only_error() -> Forbidden:
    """Return the error for a change by a tenant of a suspended customer."""
    return Forbidden(
        "portal-read-only",
        phrase("nothing can be changed while your account is suspended"),
        hint=phrase("contact your provider"),
    )

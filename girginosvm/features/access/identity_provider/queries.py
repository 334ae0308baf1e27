"""Lists identity providers, without their secrets."""

from __future__ import annotations

from typing import Any

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.parsing.text import fold_case
from girginosvm.features.access.identity_provider import records, redirects
from girginosvm.features.access.identity_provider.records import Provider, ProviderRef
from girginosvm.features.access.identity_provider.responses import IdentityProvider, IdentityProviders
from girginosvm.features.access.identity_provider.validation import OWN_SETTINGS
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader


def find_id(reader: Reader, text: str) -> str | None:
    """Find a provider by ID or name, in any letter case."""
    provider = records.find_provider(reader, fold_case(text))
    return provider.id if provider else None


def describe(reader: Reader, row: Provider) -> IdentityProvider:
    """Return a provider with the settings of its kind."""
    settings = row.settings
    own: dict[str, Any] = {name: msgspec.to_builtins(getattr(settings, name)) for name in OWN_SETTINGS[row.kind]}
    return IdentityProvider(
        id=row.id,
        name=row.name,
        kind=row.kind,
        label=row.label,
        server=settings.server,
        map=[f"{entry.group}={entry.role.value}" for entry in settings.roles],
        users=reader.value("SELECT count(*) FROM external_user WHERE provider = ?", (row.name,)),
        has_secret=bool(row.sealed_secret),
        has_ca_cert=bool(settings.ca_cert),
        created_at=rfc3339(row.created_at_ms),
        redirect_uris=redirects.all_uris(reader, row.name) if row.kind == "oidc" else None,
        **own,
    )


@action(
    "GET /v1/identity-providers",
    cli="auth provider list",
    permission="provider.read",
    summary="List the identity providers",
    response=IdentityProviders,
)
class ListIdentityProviders(ListQuery, frozen=True, kw_only=True):
    """Operators sign in through them, by OpenID Connect or LDAP."""

    def fetch(self, reader: Reader) -> IdentityProviders:
        request, columns = msgspec.structs.replace(self, sort=self.sort or "name"), {"name": "name", "kind": "kind"}
        rows, cursor = load_page(Provider, reader, "SELECT * FROM identity_provider", columns, request)
        return IdentityProviders([describe(reader, row) for row in rows], cursor, reader.applied_index)


@action(
    "GET /v1/identity-providers/{provider}",
    cli="auth provider show",
    permission="provider.read",
    summary="Show the settings of an identity provider",
    response=IdentityProvider,
)
class ShowIdentityProvider(Query, frozen=True, kw_only=True):
    """Its secret is never shown."""

    etag_rows = (("identity_provider", "id"),)
    provider: ProviderRef

    def fetch(self, reader: Reader) -> IdentityProvider:
        return describe(reader, records.get_provider(reader, self.provider))

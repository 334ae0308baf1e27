"""Response types of the feature for identity providers."""

from __future__ import annotations

import msgspec


class IdentityProvider(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A provider, without its secret. ``map`` has entries GROUP=ROLE. ``users``: how many have signed in through it.

    ``redirect_uris`` have to be registered at an OpenID Connect provider.
    """

    id: str
    name: str
    kind: str
    label: str
    server: str
    map: list[str]
    users: int
    has_secret: bool
    has_ca_cert: bool
    created_at: str
    client_id: str | None = None
    scopes: list[str] | None = None
    groups_claim: str | None = None
    redirect_uris: list[str] | None = None
    base_dn: str | None = None
    bind_dn: str | None = None
    user_filter: str | None = None
    group_base_dn: str | None = None
    group_filter: str | None = None
    domains: list[str] | None = None
    primary_group: bool | None = None


class IdentityProviders(msgspec.Struct, frozen=True):
    """A page of identity providers."""

    items: list[IdentityProvider]
    next: str
    applied_index: int


class CheckedProvider(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A provider that works from ``node``. If a user was looked up: the entry, its groups, and the role or `none`.

    ``uncounted_group`` is the user's primary group, if it would give a higher role with the setting `primary_group`.
    """

    name: str
    server: str
    node: str
    redirect_uris: list[str] | None = None
    dn: str | None = None
    groups: list[str] | None = None
    role: str | None = None
    uncounted_group: str | None = None


class SignInOption(msgspec.Struct, frozen=True, kw_only=True):
    """A provider as the sign-in page shows it."""

    name: str
    kind: str
    label: str


class SignInOptions(msgspec.Struct, frozen=True):
    """All providers, by name."""

    items: list[SignInOption]


class ProviderRedirect(msgspec.Struct, frozen=True, kw_only=True):
    """The browser keeps ``verifier`` secret, opens ``url``, and sends the verifier when it has returned."""

    url: str
    verifier: str

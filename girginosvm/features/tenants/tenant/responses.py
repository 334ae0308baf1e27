"""The answers about tenants. Operators and tenants get the same, so none has anything that a tenant must not see."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.texts.messages import Message


class TenantInfo(msgspec.Struct, frozen=True, kw_only=True):
    """A user of a customer. ``state`` is ``active``, ``invited``, ``locked``, or ``no-password`` if only links sign the
    user in."""

    id: str
    email: str
    role: str
    state: str
    second_factor: bool
    created_at: str
    last_sign_in_at: str | None


class TenantList(msgspec.Struct, frozen=True):
    """A page of the users of a customer."""

    items: list[TenantInfo]
    next: str


class InvitedTenant(TenantInfo, frozen=True, kw_only=True):
    """A user, and the link with which they choose a password. It works once, for 7 days, and is shown only here."""

    invitation_url: str = ""


class SignInLink(msgspec.Struct, frozen=True, kw_only=True):
    """A link that signs the user with this e-mail address in. It works once, and is shown only here."""

    url: str
    email: str
    valid_s: int


class TenantIdentity(msgspec.Struct, frozen=True, kw_only=True):
    """The current user. ``customer`` is a name. ``vm`` is the ID of the VM that a sign-in link has asked to open.

    ``outdated``: the portal is cut off from the cluster's changes, so all that it shows may be outdated.
    """

    id: str
    email: str
    role: str
    customer: str
    self_service: bool
    suspended: bool
    suspension_reason: str
    has_password: bool
    second_factor: bool
    second_factor_required: bool
    must_enable_second_factor: bool
    recovery_codes_left: int
    vm: str = ""
    outdated: bool = False


class TenantToken(msgspec.Struct, frozen=True, kw_only=True):
    """An API token of the current user."""

    id: str
    name: str
    role: str
    created_at: str
    expires_at: str | None


class TenantTokens(msgspec.Struct, frozen=True):
    """All API tokens of the current user."""

    items: list[TenantToken]


class NewTenantToken(TenantToken, frozen=True, kw_only=True):
    """A new API token. ``token`` is shown only here."""

    token: str


class TenantAppSecret(msgspec.Struct, frozen=True, kw_only=True):
    """What an authenticator app needs: the secret, its ``otpauth:`` URI, or the QR code of that as a ``data:`` URI."""

    secret: str
    uri: str
    qr: str


class TenantRecoveryCodes(msgspec.Struct, frozen=True):
    """Each of these codes replaces the app once. They are shown only here."""

    recovery_codes: tuple[str, ...]


class TenantSession(msgspec.Struct, frozen=True, kw_only=True):
    """A session of the current user. ``address`` is that of its sign-in. ``last_used_at`` can be five minutes early."""

    id: str
    current: bool
    address: str
    created_at: str
    last_used_at: str
    expires_at: str


class TenantSessions(msgspec.Struct, frozen=True):
    """All sessions of the current user, the newest first."""

    items: list[TenantSession]


class AccountEvent(msgspec.Struct, frozen=True, kw_only=True):
    """A sign-in, or a change of a user or token. ``actor`` and its ``address`` are empty for the provider."""

    id: str
    at: str
    kind: str
    text: str
    text_said: Message
    actor_kind: Literal["tenant", "provider"]
    actor: str
    address: str


class AccountEvents(msgspec.Struct, frozen=True):
    """A page of events about users."""

    items: list[AccountEvent]
    next: str

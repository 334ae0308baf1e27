"""Commands that store and remove identity providers, and open and end the sessions of their users."""

from __future__ import annotations

from typing import Annotated, Any, Final

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Unauthenticated, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth import external_users, sessions, sign_in_attempts
from girginosvm.features.access.grant.records import delete_grants_of_groups, set_groups
from girginosvm.features.access.identity_provider import records
from girginosvm.features.access.identity_provider.records import Provider, ProviderRef, ProviderSettings
from girginosvm.state.tx import Tx

MAX_PROVIDERS: Final = 16
ProviderId = Annotated[str, field("ID of the provider.", max_length=64)]
Revision = Annotated[int, field("The revision of the provider that the node has used.", ge=0, le=2**63 - 2)]
Subject = Annotated[str, field("What identifies the user at the provider.", min_length=1, max_length=4096)]


@action(
    "POST /v1/identity-providers/store",
    permission="provider.report",
    summary="Store an identity provider",
    audit="store identity provider {name}",
    response=dict[str, str],
    levels=(3, 4),
)
class StoreIdentityProvider(Command, frozen=True, kw_only=True):
    """Sent by the node that has checked the settings. Without ``id``, the provider is new."""

    id: ProviderId = ""
    revision: Revision = 0
    name: Name
    settings: Annotated[ProviderSettings, field("What is not secret.")]
    secret: Annotated[str, field("Client secret or bind password.", secret="seal", max_length=8192)] = ""

    def needs_version(self) -> int:
        return 2 if self.settings.domains or self.settings.primary_group else 1

    def apply(self, tx: Tx) -> dict[str, str]:
        old = records.get_provider(tx, self.id or self._insert(tx))
        _require_revision(old, self.revision)
        tx.execute(
            "UPDATE identity_provider SET settings = ?, sealed_secret = ?, revision = revision + 1 WHERE id = ?",
            (msgspec.json.encode(self.settings).decode(), self.secret, old.id),
        )
        if _what_grants_roles(old.settings) != _what_grants_roles(self.settings):
            external_users.end_sessions(tx, old.name)
        kind = "provider.changed" if self.id else "provider.added"
        roles = "; ".join(f"{entry.group}={entry.role.value}" for entry in self.settings.roles)
        tx.event(kind, "provider", old.id, event_text(kind, name=old.name, url=self.settings.server, roles=roles))
        return {"provider": old.id}

    def _insert(self, tx: Tx) -> str:
        if records.find_provider(tx, self.name):
            detail = phrase("there is already an identity provider {name}", name=self.name)
            raise Conflict("name-taken", detail, errors=(field_error("/name", detail),))
        if tx.value("SELECT count(*) FROM identity_provider") >= MAX_PROVIDERS:
            detail = phrase("a cluster has at most {count} identity providers", count=MAX_PROVIDERS)
            raise Conflict("provider-limit", detail, hint="girginosvm auth provider list")
        provider = tx.new_id()
        tx.insert(
            "identity_provider",
            id=provider,
            created_index=tx.index,
            name=self.name,
            kind=self.settings.kind,
            settings=msgspec.json.encode(self.settings).decode(),
            sealed_secret="",
            revision=0,
            created_at_ms=tx.log_time_ms,
        )
        return provider


def _what_grants_roles(settings: ProviderSettings) -> ProviderSettings:
    return msgspec.structs.replace(settings, label="", ca_cert="", bind_dn="")


def _require_revision(provider: Provider, revision: int) -> None:
    if provider.revision != revision:
        detail = phrase("identity provider {name} was changed meanwhile", name=provider.name)
        raise Conflict("provider-changed", detail, hint=phrase("try again"))


@action(
    "DELETE /v1/identity-providers/{provider}",
    cli="auth provider rm",
    permission="provider.delete",
    summary="Remove an identity provider and its users",
    audit="remove identity provider {provider}",
    response=dict[str, str],
    destructive=True,
    preview_path="/v1/identity-providers/{provider}",
    levels=(3,),
)
class RemoveIdentityProvider(Command, frozen=True, kw_only=True):
    """Ends the sessions of its users, and deletes them with their second factors and locks. Their events stay."""

    provider: ProviderRef

    def apply(self, tx: Tx) -> dict[str, str]:
        row = records.get_provider(tx, self.provider)
        external_users.delete_users(tx, row.name)
        delete_grants_of_groups(tx, row.name)
        tx.execute("DELETE FROM identity_provider WHERE id = ?", (row.id,))
        tx.event("provider.removed", "provider", row.id, event_text("provider.removed", name=row.name))
        return {"provider": row.id}


@action(
    "POST /v1/auth/external-session",
    permission="self.report",
    summary="Create a session for a user of an identity provider",
    audit="sign in",
    response=dict[str, Any],
    levels=(3, 4),
)
class OpenExternalSession(Command, frozen=True, kw_only=True):
    """Proposed after the provider has vouched for the user. Creates the user at the first time, and sets the role."""

    provider: ProviderId
    revision: Revision
    subject: Subject
    name: Annotated[str, field("Name for a new user.", min_length=1, max_length=records.MAX_NAME_LENGTH)]
    login: Annotated[str, field("The name that finds the user in an LDAP directory.", max_length=254)] = ""
    role: Annotated[Role, field("The role that the user's groups give.")]
    token_hash: sessions.Hash
    address: sessions.Address
    attempted: Annotated[str, field("The name for which the attempt was recorded, if any.", max_length=254)] = ""
    factor: Annotated[str, field("ID of the second factor whose code was accepted.", max_length=64)] = ""
    groups: Annotated[tuple[str, ...], field("The user's groups that have grants.", since=2)] = ()

    def needs_version(self) -> int:
        return 2 if self.role is Role.NONE else 1

    def apply(self, tx: Tx) -> dict[str, Any]:
        provider = records.get_provider(tx, self.provider)
        _require_revision(provider, self.revision)
        account = external_users.admit(
            tx, provider.name, self.subject, name=self.name, login=self.login, role=self.role
        )
        set_groups(tx, account.id, provider.name, self.groups)
        if account.disabled:
            raise Unauthenticated("sign-in-failed", phrase("{email} is locked", email=account.email))
        sessions.check_factor(tx, account, self.factor)
        failures = sign_in_attempts.record_success(tx, account.id, self.attempted or account.email, self.address)
        return sessions.create_session(tx, account, self.token_hash, self.address, failures)


@action(
    "POST /v1/auth/external-session/end",
    permission="self.report",
    summary="End the sessions of a user of an identity provider",
    audit="end the sessions of a user without a role",
    response=dict[str, Any],
    levels=(3,),
)
class EndExternalSessions(Command, frozen=True, kw_only=True):
    """Proposed when a sign-in shows that the user is no longer in a mapped group."""

    provider: ProviderId
    subject: Subject

    def apply(self, tx: Tx) -> dict[str, Any]:
        provider = records.get_provider(tx, self.provider).name
        external_users.end_sessions(tx, provider, self.subject)
        if account := external_users.find_by_subject(tx, provider, self.subject):
            set_groups(tx, account.id, provider, ())
        return {}

"""Identity providers as records, and the functions that load them."""

from __future__ import annotations

import re
import unicodedata
from typing import Annotated, Final, Literal, NamedTuple

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.errors import NotFound
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.parsing.text import fold_case, lowercase_email
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth import external_users, service
from girginosvm.features.access.auth.records import find_account
from girginosvm.state.records import Database, Record

ProviderKind = Literal["oidc", "ldap"]
ProviderRef = Annotated[NameOrId, field("Name or ID of the identity provider.", resource="provider")]
MAX_NAME_LENGTH: Final = 54  # the part of a user's name before the @ has at most 64 characters, with a suffix


class GroupRole(msgspec.Struct, frozen=True):
    """The role that the members of a group get."""

    group: str
    role: Role


class ProviderSettings(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Everything about a provider that is not secret. ``server`` is the issuer, or the URL of the LDAP server."""

    kind: ProviderKind
    server: str = ""
    label: str = ""
    roles: tuple[GroupRole, ...] = ()
    ca_cert: str = ""
    client_id: str = ""
    scopes: tuple[str, ...] = ()
    groups_claim: str = ""
    base_dn: str = ""
    bind_dn: str = ""
    user_filter: str = ""
    group_base_dn: str = ""
    group_filter: str = ""
    domains: tuple[str, ...] = ()
    primary_group: bool = False


class Provider(Record, frozen=True, kw_only=True, rename={"settings_json": "settings"}):
    """An identity provider. Its secret is the client secret, or the password of ``bind_dn``."""

    id: str
    name: str
    kind: ProviderKind
    settings_json: str
    sealed_secret: str
    revision: int
    created_at_ms: int

    @property
    def settings(self) -> ProviderSettings:
        """The decoded settings."""
        return msgspec.json.decode(self.settings_json, type=ProviderSettings)

    @property
    def label(self) -> str:
        """What the sign-in page calls the provider."""
        return self.settings.label or self.name


class Identity(NamedTuple):
    """Who somebody is, according to a provider. Only ``subject`` identifies the user, and it never changes.

    ``name`` is for display. ``login`` finds the user in an LDAP directory again. ``note`` tells the log why groups may
    be missing.
    """

    subject: str
    name: str
    groups: tuple[str, ...]
    login: str = ""
    note: str = ""


def display_name(text: str) -> str:
    """Return a name that a provider has sent in the form that the part of a user's name before the @ has."""
    return re.sub(r"[^\w.+-]+", "-", lowercase_email(text).partition("@")[0]).strip("-")[:MAX_NAME_LENGTH] or "user"


def all_providers(db: Database) -> list[Provider]:
    """Return all providers, by name."""
    return db.load(Provider, "SELECT * FROM identity_provider ORDER BY name")


def find_provider(db: Database, text: str) -> Provider | None:
    """Return the provider with this ID or name, or None."""
    return db.load_one(Provider, "SELECT * FROM identity_provider WHERE ? IN (id, name)", (text,))


def get_provider(db: Database, text: str) -> Provider:
    """Return the provider with this ID or name. Raises NotFound ``provider-missing``."""
    if (provider := find_provider(db, text)) is None:
        raise NotFound("provider-missing", phrase("identity provider {name} does not exist", name=repr(text)))
    return provider


def user_name(db: Database, provider: Provider, identity: Identity) -> str:
    """Return the name that a user of a provider has here, or gets at the first sign-in."""
    account = external_users.find_by_subject(db, provider.name, identity.subject)
    return account.email if account else external_users.free_name(db, identity.name, provider.name, identity.subject)


def normalize_login(typed: str) -> str:
    """Return a name without the differences that directories ignore."""
    return " ".join(unicodedata.normalize("NFKC", typed).replace("İ", "i").lower().split())


def without_domain(settings: ProviderSettings, name: str) -> str:
    """Return ``ada`` for ``example\\ada`` if that is a domain of the directory, and any other name as it is."""
    domain, backslash, user = name.partition("\\")
    return user.strip() if backslash and domain in settings.domains else name


def route_sign_in(db: Database, typed: str, wanted: str) -> tuple[Provider | None, str]:
    """Return the LDAP provider that checks a password and the name there, or None and the name of a local user.

    Unless a provider is ``wanted``, a local user comes first. Then ``ada@corp`` means ada at the provider corp, and so
    does ``ada`` if there is no other LDAP provider. A name with a domain goes to the one provider that has this domain.
    """
    directories = {provider.name: provider for provider in all_providers(db) if provider.kind == "ldap"}
    name = normalize_login(typed)
    login, at_sign, suffix = name.rpartition("@")
    if wanted := fold_case(wanted):
        if wanted not in directories:
            raise NotFound("provider-missing", phrase("identity provider {name} does not exist", name=repr(wanted)))
        return _route_to(directories[wanted], login if at_sign and suffix == wanted else name)
    email = service.normalize_email(db, typed)
    account = find_account(db, email)
    external = external_users.find_external_user(db, account.id) if account else None
    if external is not None and external.provider in directories:
        return directories[external.provider], external.login
    if account is None and at_sign and suffix in directories:
        return _route_to(directories[suffix], login)
    domain = suffix if at_sign else name.partition("\\")[0] if "\\" in name else ""
    owners = [provider for provider in directories.values() if domain in provider.settings.domains]
    if account is None and len(owners) == 1:
        return _route_to(owners[0], name)
    if account is None and name and not at_sign and len(directories) == 1:
        return next(iter(directories.values())), name
    return None, email


def _route_to(provider: Provider, name: str) -> tuple[Provider, str]:
    return provider, without_domain(provider.settings, name)

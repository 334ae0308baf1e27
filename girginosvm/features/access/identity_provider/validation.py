"""Checks the settings of a provider, and brings them into one spelling. No error repeats a secret."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.backup.addresses import is_forbidden_host
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.parsing.pem import parse_ca_cert
from girginosvm.core.parsing.text import fold_case
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase, reason_of
from girginosvm.features.access.auth.records import USER_ROLES
from girginosvm.features.access.center.service import host_of
from girginosvm.features.access.identity_provider.records import GroupRole, ProviderSettings, normalize_login

OWN_SETTINGS: Final = {
    "oidc": ("client_id", "scopes", "groups_claim"),
    "ldap": ("base_dn", "bind_dn", "user_filter", "group_base_dn", "group_filter", "domains", "primary_group"),
}
DISCOVERY_PATH: Final = "/.well-known/openid-configuration"
_SHARED: Final = ("map", "server", "label", "ca_cert")
_SECRET: Final = {"oidc": "client_secret", "ldap": "bind_password"}
_NEEDED: Final = {"oidc": ("server", "client_id", "map"), "ldap": ("server", "base_dn", "map")}


def with_changes(old: ProviderSettings, old_secret: str, given: Mapping[str, Any]) -> tuple[ProviderSettings, str]:
    """Return the settings and the secret with the given fields. Raises Invalid ``provider-invalid``."""
    kind, secret_name = old.kind, _SECRET[old.kind]
    fields = (*_SHARED, *OWN_SETTINGS[kind], secret_name)
    for name, value in given.items():
        if value and name not in fields:
            raise invalid(name, phrase("this option does not apply to a provider of the kind {kind}", kind=kind))
    changes = {name: _parse(kind, name, value) for name, value in given.items() if name in fields}
    values: dict[str, Any] = {**msgspec.structs.asdict(old), "map": old.roles, secret_name: old_secret, **changes}
    for name in _NEEDED[kind]:
        if not values[name]:
            raise invalid(name, phrase("this setting is required for a provider of the kind {kind}", kind=kind))
    secret, values["roles"] = values.pop(secret_name), values.pop("map")
    if changes.get("bind_dn") == "" and secret_name not in changes:
        secret = ""
    if kind == "ldap" and bool(values["bind_dn"]) != bool(secret):
        raise invalid(
            "bind_dn" if secret else secret_name, phrase("the search account needs both a bind DN and a password")
        )
    # Nobody can read a stored secret, so nobody may have it sent to a server of their choice either.
    if values["server"] != old.server and secret and secret_name not in changes:
        raise invalid(secret_name, phrase("enter this secret again, because the server has changed"))
    return ProviderSettings(**values), secret


def invalid(name: str, reason: Message | str) -> Invalid:
    """Return the error for a wrong field."""
    detail = phrase("{subject}: {reason}", subject=name, reason=reason)
    return Invalid("provider-invalid", detail, errors=(field_error(f"/{name}", reason),))


def _parse(kind: str, name: str, value: Any) -> Any:
    if not value:
        return value
    try:
        return (_issuer if kind == "oidc" else _ldap_url)(value) if name == "server" else _PARSERS[name](value)
    except ValueError as error:
        raise invalid(name, reason_of(error)) from None


def _secret(text: str) -> str:
    text = text.removeprefix("\ufeff").rstrip("\r\n")
    if re.search(r"[\x00-\x1f\x7f]", text):
        raise ValueError(phrase("expected one line without control characters"))
    return text


def _line(text: str) -> str:
    return _secret(text.strip()).strip()


def _url(text: str, schemes: tuple[str, ...], example: str) -> str:
    host = host_of(text)
    if is_forbidden_host(host):
        raise ValueError(phrase("{host} is a link-local or metadata address, which nodes never connect to", host=host))
    if not host or urlsplit(text).scheme not in schemes or not text.isascii() or re.search("[ @?#,]", text):
        raise ValueError(phrase("expected a URL such as {example}", example=example))
    return text


def _issuer(text: str) -> str:
    """Return the issuer, also if the URL of its discovery document is given."""
    return _url(_line(text).removesuffix(DISCOVERY_PATH), ("https",), "https://id.example.com/realms/staff")


def _ldap_url(text: str) -> str:
    url, example = _line(text).lower().rstrip("/"), "ldaps://ldap.example.com"
    url = _url(url if "://" in url else f"ldaps://{url}", ("ldaps", "ldap"), example)
    if urlsplit(url).path:
        raise ValueError(phrase("expected a URL such as {example}", example=example))
    return url


def _roles(entries: tuple[str, ...]) -> tuple[GroupRole, ...]:
    roles = []
    for entry in filter(None, map(_line, entries)):
        group, _, role = entry.rpartition("=")  # a DN has such signs, too
        if not group.strip() or fold_case(role) not in USER_ROLES:
            names = ", ".join(USER_ROLES)
            raise ValueError(phrase("{text} is not GROUP=ROLE; the roles are {roles}", text=repr(entry), roles=names))
        roles.append(GroupRole(group.strip(), Role(fold_case(role))))
    return tuple(dict.fromkeys(roles))


def _scopes(entries: tuple[str, ...]) -> tuple[str, ...]:
    scopes = [scope for entry in entries for scope in _line(entry).replace(",", " ").split()]
    return tuple(dict.fromkeys(("openid", *scopes))) if scopes else ()


def _domains(entries: tuple[str, ...]) -> tuple[str, ...]:
    words = (word for entry in entries for word in normalize_login(_line(entry)).replace(",", " ").split())
    domains = tuple(dict.fromkeys(word.removeprefix("@").removesuffix("\\") for word in words))
    for domain in domains:
        if not re.fullmatch(r"\w[\w.-]*", domain):
            raise ValueError(phrase("{text} is not a domain such as EXAMPLE or example.com", text=repr(domain)))
    return domains


def _dn(text: str) -> str:
    if not re.match(r"[A-Za-z][\w-]* *=", dn := _line(text)):
        raise ValueError(phrase("expected a DN such as dc=example,dc=com"))
    return dn


def _filter(*placeholders: str) -> Callable[[str], str]:
    def parse(text: str) -> str:
        text = _line(text)
        text = text if text.startswith("(") else f"({text})"
        used = set(re.findall(r"\{\w*\}", text))
        if not used or not used <= set(placeholders) or text.count("(") != text.count(")"):
            raise ValueError(phrase("expected an LDAP filter with {names}", names=" / ".join(placeholders)))
        return text

    return parse


_PARSERS: Final[dict[str, Callable[[Any], Any]]] = {
    "map": _roles,
    "label": _line,
    "ca_cert": parse_ca_cert,
    "client_id": _line,
    "client_secret": _line,
    "scopes": _scopes,
    "groups_claim": _line,
    "base_dn": _dn,
    "bind_dn": _line,  # Active Directory also takes user@domain
    "bind_password": _secret,
    "user_filter": _filter("{name}"),
    "group_base_dn": _dn,
    "group_filter": _filter("{dn}", "{uid}"),
    "domains": _domains,
    "primary_group": bool,
}

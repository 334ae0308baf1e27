"""Decides which role the groups of a user give."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable

from girginosvm.core.access import Role
from girginosvm.features.access.auth.records import USER_ROLES
from girginosvm.features.access.identity_provider.records import ProviderSettings


def role_of(settings: ProviderSettings, groups: Iterable[str]) -> Role | None:
    """Return the highest role of the mapped groups, or None."""
    mapped = groups_among(settings, groups, (entry.group for entry in settings.roles))
    roles = {entry.role for entry in settings.roles if entry.group in mapped}
    return next((role for role in USER_ROLES if role in roles), None)


def role_of_group(settings: ProviderSettings, group: str) -> Role:
    """Return the role in the whole cluster of a group, as an administrator names it."""
    if settings.kind == "ldap" and "=" not in group:
        group = f"cn={group},{settings.group_base_dn or settings.base_dn}"
    return role_of(settings, (group,)) or Role.NONE


def groups_among(settings: ProviderSettings, groups: Iterable[str], named: Iterable[str]) -> tuple[str, ...]:
    """Return those of the groups that an administrator has ``named`` which are among the ``groups`` of a user.

    Groups of OpenID Connect are compared exactly. An LDAP group is named by its DN, or by its own name if it lies
    below the base of the groups: elsewhere, other people may be able to create a group of any name.
    """
    if settings.kind == "oidc":
        names = set(groups)
        return tuple(group for group in named if group in names)
    dns, base = {_split_dn(group) for group in groups}, _split_dn(settings.group_base_dn or settings.base_dn)
    names = {dn[0][1] for dn in dns if dn[-len(base) :] == base}
    return tuple(group for group in named if _is_among(group, dns, names))


def own_name(dn: str) -> str:
    """Return the value of the first part of a DN, in lower case."""
    return _split_dn(dn)[0][1]


def _is_among(group: str, dns: set[tuple[tuple[str, str], ...]], names: set[str]) -> bool:
    return _split_dn(group) in dns if "=" in group else _fold(group) in names


def _split_dn(dn: str) -> tuple[tuple[str, str], ...]:
    """Return attribute and value of each part of a DN (RFC 4514), without escapes, letter case and outer spaces."""
    parts = (part.partition("=") for part in re.findall(r"(?:\\.|[^,\\])+", dn) or [""])
    return tuple((_fold(attribute), _fold(_unescape(value))) for attribute, _, value in parts)


def _unescape(value: str) -> str:
    def character(match: re.Match[bytes]) -> bytes:
        return bytes.fromhex(match[1].decode()) if match[1] else match[2]

    return re.sub(rb"\\([0-9a-fA-F]{2})|\\(.)", character, value.encode()).decode("utf-8", "replace")


def _fold(text: str) -> str:
    return unicodedata.normalize("NFC", text).strip().lower()

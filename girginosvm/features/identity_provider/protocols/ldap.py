"""Checks a password against an LDAP directory: searches for the user, and then binds as that entry."""

from __future__ import annotations

import contextlib
import re
import secrets
from typing import Final

from girginosvm.features.identity_provider.protocols import ldapsearch
from girginosvm.features.identity_provider.protocols.ldapsearch import BindRefusedError, Entry, Search
from girginosvm.features.identity_provider.records import Identity, ProviderSettings, display_name

# A server takes a comparison with an attribute that it does not know as no match, so one filter suits all of them.
_USER_FILTER: Final = "(|(uid={name})(sAMAccountName={name})(userPrincipalName={name}))"
_GROUP_FILTER: Final = "(|(member={dn})(uniqueMember={dn})(memberUid={uid}))"
# What stays when an entry is renamed, and differs for a new one of the same name: in Active Directory, in OpenLDAP
# (RFC 4530), and in 389 Directory Server and FreeIPA.
_ID_ATTRIBUTES: Final = ("objectGUID", "entryUUID", "nsUniqueId")
_NAME_ATTRIBUTES: Final = ("sAMAccountName", "uid")
_ROOT: Final = Search("", scope="base")


async def authenticate(settings: ProviderSettings, secret: str, name: str, password: str) -> Identity | None:
    """Return the user who has this name and password, or None. ``secret`` is the password for the search."""
    if not password or "\0" in password or not name or not name.isprintable():
        return None
    entry = await _find_user(settings, secret, name)
    with contextlib.suppress(BindRefusedError):
        if entry is None:  # take about as long as for a user who exists
            await ldapsearch.search(settings, f"cn=no such user,{settings.base_dn}", secrets.token_hex(), _ROOT)
            return None
        await ldapsearch.search(settings, entry.dn, password, _ROOT)
        return await _identity(settings, secret, entry, name)
    return None


async def look_up(settings: ProviderSettings, secret: str, name: str) -> tuple[str, Identity] | None:
    """Return the DN and the identity of a user without checking a password."""
    entry = await _find_user(settings, secret, name)
    return None if entry is None else (entry.dn, await _identity(settings, secret, entry, name))


async def check(settings: ProviderSettings, secret: str) -> None:
    """Raise SendError unless the search can bind, and sees the entries below which it looks."""
    for base in filter(None, (settings.base_dn, settings.group_base_dn)):
        await ldapsearch.search(settings, settings.bind_dn, secret, Search(base, scope="base"))


async def _find_user(settings: ProviderSettings, secret: str, name: str) -> Entry | None:
    """Return the entry of a user, or None if the name fits none or several."""
    user_filter = _fill(settings.user_filter or _USER_FILTER, name=name)
    wanted = Search(settings.base_dn, user_filter, (*_ID_ATTRIBUTES, *_NAME_ATTRIBUTES, "memberOf"), limit=2)
    entries = await ldapsearch.search(settings, settings.bind_dn, secret, wanted)
    return entries[0] if len(entries) == 1 and entries[0].dn else None  # an empty DN would bind anonymously


async def _identity(settings: ProviderSettings, secret: str, entry: Entry, login: str) -> Identity:
    uid = next((value for name in _NAME_ATTRIBUTES for value in entry.texts(name)), login)
    groups = entry.texts("memberOf")
    if settings.group_filter or settings.group_base_dn or not groups:
        group_filter = _fill(settings.group_filter or _GROUP_FILTER, dn=entry.dn, uid=uid)
        wanted = Search(settings.group_base_dn or settings.base_dn, group_filter)
        found = [group.dn for group in await ldapsearch.search(settings, settings.bind_dn, secret, wanted)]
        groups = found if settings.group_filter else [*groups, *found]
    ids = (f"{name} {value.hex()}" for name in _ID_ATTRIBUTES for value in entry.attributes.get(name.lower(), ()))
    return Identity(next(ids, f"dn {entry.dn.lower()}"), display_name(uid), tuple(sorted(set(groups))), login)


def _fill(template: str, **values: str) -> str:
    return re.sub(r"\{(\w+)\}", lambda match: ldapsearch.escape(values[match[1]]), template)

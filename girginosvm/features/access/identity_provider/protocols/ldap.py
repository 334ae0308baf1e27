"""Checks a password against an LDAP directory: searches for the user, and then binds as that entry."""

from __future__ import annotations

import contextlib
import re
import secrets
from collections.abc import Sequence
from typing import Final, NamedTuple

from girginosvm.core.system.server_connection import SendError
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.identity_provider.protocols import ldapsearch
from girginosvm.features.access.identity_provider.protocols.ldapsearch import BindRefusedError, Entry, Search
from girginosvm.features.access.identity_provider.records import Identity, ProviderSettings, display_name
from girginosvm.features.access.identity_provider.roles import own_name, role_of

# A server takes a comparison with an attribute that it does not know as no match, so one filter suits all of them.
_USER_FILTER: Final = "(|(uid={name})(sAMAccountName={name})(userPrincipalName={name}))"
_MAIL_FILTER: Final = "(&(mail={name})(|(uid=*)(sAMAccountName=*)))"
_GROUP_FILTER: Final = "(|(member={dn})(uniqueMember={dn})(memberUid={uid}))"
# What stays when an entry is renamed, and differs for a new one of the same name: in Active Directory, in OpenLDAP
# (RFC 4530), and in 389 Directory Server and FreeIPA.
_ID_ATTRIBUTES: Final = ("objectGUID", "entryUUID", "nsUniqueId")
_NAME_ATTRIBUTES: Final = ("sAMAccountName", "uid")
_ATTRIBUTES: Final = (*_ID_ATTRIBUTES, *_NAME_ATTRIBUTES, "memberOf", "gidNumber", "primaryGroupID", "objectSid")
_ROOT: Final = Search("", scope="base")
_NOBODY: Final = "\0"  # a name that no entry has


class UnknownUserError(SendError):
    """A name fits no entry, or several. The reason does not repeat it: it may be a password in the wrong field."""


class User(NamedTuple):
    """An entry, and the name by which the filter for users finds it."""

    entry: Entry
    login: str

    @property
    def identity(self) -> Identity:
        """Who this is, without the groups. Its name does not depend on what was typed."""
        attributes = self.entry.attributes
        ids = (f"{name} {value.hex()}" for name in _ID_ATTRIBUTES for value in attributes.get(name.lower(), ()))
        name = display_name(_account_name(self.entry) or own_name(self.entry.dn))
        return Identity(next(ids, f"dn {self.entry.dn.lower()}"), name, (), self.login)


async def find_user(settings: ProviderSettings, secret: str, name: str) -> User:
    """Return the one user who has this name. ``secret`` is the password for the search. Raises UnknownUserError.

    Users can often edit their mail address. So it is tried only if no entry has the name, and it stands only for the
    account name of its entry, which the filter for users has to accept.
    """
    user_filter = settings.user_filter or _USER_FILTER
    login, entry = name, await _find_entry(settings, secret, user_filter, name)
    _, at_sign, domain = name.rpartition("@")
    if entry is None and at_sign and domain in settings.domains:
        owner = await _find_entry(settings, secret, _MAIL_FILTER, name)
        login = (owner and _account_name(owner)) or "no such user"  # take about as long as for a user who exists
        entry = await _find_entry(settings, secret, user_filter, login)
        entry = entry if entry and owner and entry.dn == owner.dn else None
    if entry is not None:
        return User(entry, login)
    if "\\" in name or (at_sign and domain not in settings.domains):
        raise UnknownUserError(phrase("the search finds no such user, and --login-domain does not list this domain"))
    raise UnknownUserError(phrase("the search finds no such user below {dn}", dn=settings.base_dn))


async def authenticate(
    settings: ProviderSettings, secret: str, user: User | UnknownUserError, password: str
) -> Identity | Message:
    """Return the identity of a user who has this password, or else the reason, which is only for the log."""
    if not password or "\0" in password:
        return phrase("the password is empty or has a control character")
    if isinstance(user, UnknownUserError):
        with contextlib.suppress(BindRefusedError):  # take about as long as for a user who exists
            await ldapsearch.search(settings, f"cn=no such user,{settings.base_dn}", secrets.token_hex(), _ROOT)
        return user.reason
    try:
        await ldapsearch.search(settings, user.entry.dn, password, _ROOT)
    except BindRefusedError as error:
        return error.reason
    identity = await with_groups(settings, secret, user)
    if role_of(settings, identity.groups) is None and (group := await uncounted_group(settings, secret, user, ())):
        return identity._replace(note=f"the primary group {group} counts only with --primary-group")
    return identity


async def with_groups(settings: ProviderSettings, secret: str, user: User) -> Identity:
    """Return the identity of a user with the DNs of the groups."""
    entry, groups = user.entry, user.entry.texts("memberOf")
    if settings.group_filter or settings.group_base_dn or not groups:
        # What was typed can be the value of an attribute that the user has set to the name of someone else.
        uid = _account_name(entry) or (user.login if user.login == own_name(entry.dn) else _NOBODY)
        found = await _find_groups(
            settings, secret, _fill(settings.group_filter or _GROUP_FILTER, dn=entry.dn, uid=uid)
        )
        groups = found if settings.group_filter else [*groups, *found]
    if settings.primary_group:
        groups += await _primary_groups(settings, secret, entry)
    return user.identity._replace(groups=tuple(sorted(set(groups))))


async def uncounted_group(settings: ProviderSettings, secret: str, user: User, groups: Sequence[str]) -> str | None:
    """Return the primary group of a user if it would give a higher role than ``groups``, but does not count."""
    try:
        primary = [] if settings.primary_group else await _primary_groups(settings, secret, user.entry)
    except SendError:  # this is only advice, and must not keep the sessions of a user without a role from ending
        return None
    return next((dn for dn in primary if role_of(settings, (*groups, dn)) != role_of(settings, groups)), None)


async def check(settings: ProviderSettings, secret: str) -> None:
    """Raise SendError unless the search can bind, sees the entries below which it looks, and finds users once."""
    for base in filter(None, (settings.base_dn, settings.group_base_dn)):
        await ldapsearch.search(settings, settings.bind_dn, secret, Search(base, scope="base"))
    wanted = Search(f"cn=users,cn=compat,{settings.base_dn}", "(uid=*)", ("uid",), limit=1)
    try:
        copies = await ldapsearch.search(settings, settings.bind_dn, secret, wanted)
    except SendError:  # only FreeIPA has this entry
        return
    for copy in copies:
        await _find_entry(settings, secret, settings.user_filter or _USER_FILTER, _account_name(copy))


async def _find_entry(settings: ProviderSettings, secret: str, template: str, name: str) -> Entry | None:
    """Return the entry that fits a name, or None. Raises UnknownUserError if several do."""
    if not name or not name.isprintable():
        return None
    wanted = Search(settings.base_dn, _fill(template, name=name), _ATTRIBUTES, limit=2)
    entries = await ldapsearch.search(settings, settings.bind_dn, secret, wanted)
    dns = [entry.dn for entry in entries]
    if len(dns) < 2:
        return entries[0] if any(dns) else None  # an empty DN would bind anonymously
    originals = [dn for dn in dns if ",cn=users,cn=accounts," in dn.lower()]
    if originals and any(",cn=compat," in dn.lower() for dn in dns):
        base = originals[0].partition(",")[2]
        raise UnknownUserError(phrase("FreeIPA has a copy of each user below cn=compat; use --base-dn {dn}", dn=base))
    raise UnknownUserError(
        phrase("the search finds more than one user: {first} and {second}", first=dns[0], second=dns[1])
    )


async def _primary_groups(settings: ProviderSettings, secret: str, entry: Entry) -> list[str]:
    """Return the group that the entry names by its number. That group does not list the user as a member."""
    if numbers := entry.texts("primaryGroupID"):
        sid = next(iter(entry.attributes.get("objectsid", ())), b"")
        if not sid or not re.fullmatch("[0-9]{1,9}", numbers[0]):
            return []
        # The SID of the group is that of the user, with this number in its last four bytes.
        value = "".join(f"\\{byte:02x}" for byte in sid[:-4] + int(numbers[0]).to_bytes(4, "little"))
        return await _find_groups(settings, secret, f"(objectSid={value})")
    if numbers := entry.texts("gidNumber"):
        return await _find_groups(settings, secret, _fill("(&(objectClass=posixGroup)(gidNumber={n}))", n=numbers[0]))
    return []


async def _find_groups(settings: ProviderSettings, secret: str, group_filter: str) -> list[str]:
    wanted = Search(settings.group_base_dn or settings.base_dn, group_filter)
    return [group.dn for group in await ldapsearch.search(settings, settings.bind_dn, secret, wanted)]


def _account_name(entry: Entry) -> str:
    return next((value for name in _NAME_ATTRIBUTES for value in entry.texts(name)), "")


def _fill(template: str, **values: str) -> str:
    return re.sub(r"\{(\w+)\}", lambda match: ldapsearch.escape(values[match[1]]), template)

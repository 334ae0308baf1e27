"""OpenLDAP with the entries and attributes of Active Directory or FreeIPA, and with their words for refused binds."""

from __future__ import annotations

import base64
import struct
from contextlib import AbstractContextManager
from pathlib import Path

from tests.support.identity_servers import BASE_DN, SEARCH_PASSWORD, USER_PASSWORD, Directory, run_directory

_TEXT = "EQUALITY caseIgnoreMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15"
_BYTES = "EQUALITY octetStringMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.40"
_SCHEMA = f"""
attributetype ( 1.2.840.113556.1.4.221 NAME 'sAMAccountName' {_TEXT} )
attributetype ( 1.2.840.113556.1.4.656 NAME 'userPrincipalName' {_TEXT} )
attributetype ( 1.2.840.113556.1.4.98 NAME 'primaryGroupID' {_TEXT} )
attributetype ( 1.2.840.113556.1.4.146 NAME 'objectSid' {_BYTES} )
attributetype ( 1.2.840.113556.1.2.102 NAME 'memberOf' {_TEXT} )
moduleload /usr/lib/ldap/retcode.la
"""
_BIND_ERROR = "80090308: LdapErr: DSID-0C09044E, comment: AcceptSecurityContext error, data {}, v4563"
_REFUSALS = f"""
overlay retcode
retcode-parent "ou=refused,{BASE_DN}"
retcode-item cn=expired 49 op=bind text="{_BIND_ERROR.format(532)}"
retcode-item cn=disabled 49 op=bind text="{_BIND_ERROR.format(533)}"
retcode-item cn=locked 49 op=bind text="{_BIND_ERROR.format(775)}"
retcode-item cn=inactive 53 op=bind text="Account inactivated. Contact system administrator."
retcode-item cn=anonymous 1 text="000004DC: LdapErr: In order to perform this operation a successful bind must be \
completed on the connection., data 0, v4563"
"""
EVE_PASSWORD = "eve's own password"


def _entry(name: str, kind: str = "organizationalRole", **attributes: str | bytes | tuple[str, ...]) -> str:
    lines = [f"dn: {name},{BASE_DN}", f"objectClass: {kind}", "objectClass: extensibleObject"]
    for attribute, given in attributes.items():
        for value in given if isinstance(given, tuple) else (given,):
            lines.append(
                f"{attribute}:: {base64.b64encode(value.encode() if isinstance(value, str) else value).decode()}"
            )
    return "\n".join(lines)


def _run(folder: Path, *entries: str) -> AbstractContextManager[Directory]:
    root = f"dn: {BASE_DN}\nobjectClass: organization\nobjectClass: dcObject\no: example"
    return run_directory(folder, "\n\n".join((root, *entries)) + "\n", schema=_SCHEMA, overlays=_REFUSALS)


def run_active_directory(folder: Path) -> AbstractContextManager[Directory]:
    """Ada is a member of vm-admins. Lin has it as primary group, which Active Directory lists nowhere.

    Eve has given herself the addresses and the name of others. Max has no account name, and Ada's as his address.
    """

    def sid(number: int) -> bytes:
        return b"\x01\x05\0\0\0\0\0\x05" + struct.pack("<5I", 21, 0x2A282900, 7, 0x5C, number)

    def user(name: str, number: int, primary: int = 513, **more: str | tuple[str, ...]) -> str:
        names = {"sAMAccountName": name, "userPrincipalName": f"{name.lower()}@example.com"}
        values = {"objectSid": sid(number), "primaryGroupID": str(primary), "userPassword": USER_PASSWORD}
        return _entry(f"cn={name} Smith,cn=Users", **names | values | more)

    admins = f"CN=vm-admins,CN=Users,{BASE_DN}"
    return _run(
        folder,
        _entry("cn=Users"),
        _entry("cn=search,cn=Users", userPassword=SEARCH_PASSWORD),
        _entry("cn=Domain Users,cn=Users", sAMAccountName="Domain Users", objectSid=sid(513)),
        _entry("cn=vm-admins,cn=Users", objectSid=sid(1200), member=f"cn=Ada Smith,cn=Users,{BASE_DN}"),
        _entry("cn=unix-admins,cn=Users", "posixGroup", gidNumber="700", memberUid="ada"),
        user("Ada", 1101, mail="ada.smith@example.com", memberOf=admins),
        user("lin", 1102, 1200, mail="lin.smith@example.com"),
        user(
            "eve", 1103, mail=("ada@example.com", "lin.smith@example.com"), gidNumber="700", userPassword=EVE_PASSWORD
        ),
        _entry("cn=max,cn=Users", mail="ada", userPassword=EVE_PASSWORD),
    )


def run_freeipa(folder: Path) -> AbstractContextManager[Directory]:
    """Ada is a member of the group vm-admins, Lin has its number as gidNumber, and Eve has a role of that name."""
    containers = ("accounts", "compat", "etc", "sysaccounts,cn=etc", "users,cn=compat")
    users = {
        "ada": {"gidNumber": "1001", "memberOf": f"cn=vm-admins,cn=groups,cn=accounts,{BASE_DN}"},
        "lin": {"gidNumber": "700"},
        "eve": {"gidNumber": "1003", "memberOf": f"cn=vm-admins,cn=roles,cn=accounts,{BASE_DN}"},
    }
    ada, eve = (f"uid={name},cn=users,cn=accounts,{BASE_DN}" for name in ("ada", "eve"))
    return _run(
        folder,
        *(_entry(f"cn={name}") for name in containers),
        *(_entry(f"cn={name},cn=accounts") for name in ("users", "groups", "roles")),
        _entry("uid=girginosvm,cn=sysaccounts,cn=etc", "account", userPassword=SEARCH_PASSWORD),
        _entry("cn=vm-admins,cn=groups,cn=accounts", "posixGroup", gidNumber="700", member=ada),
        _entry("cn=vm-admins,cn=roles,cn=accounts", member=eve),
        *(
            _entry(f"uid={name},cn=users,cn=accounts", "account", userPassword=USER_PASSWORD, **more)
            for name, more in users.items()
        ),
        *(_entry(f"uid={name},cn=users,cn=compat", "account") for name in users),
    )

"""Runs ``ldapsearch`` of OpenLDAP over verified TLS, and reads its output.

It ignores the host's ldap.conf, so that nothing there can turn the check of certificates off. It gets the password and
the CA in files that exist only in memory. It does not follow referrals.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import os
import re
from collections.abc import Iterator
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from girginosvm.core.errors import HostError
from girginosvm.core.system.host_ca import host_ca_bundle
from girginosvm.core.system.server_connection import Connection, SendError, in_own_thread, resolve
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.identity_provider.records import ProviderSettings
from girginosvm.hypervisor import process

PROGRAM: Final = "ldapsearch"
TIMEOUT_S: Final = 10
SIZE_LIMIT_EXCEEDED: Final = 4
_PORTS: Final = {"ldap": 389, "ldaps": 636}
# The result codes with which servers refuse a bind: wrong credentials, and accounts that are locked or expired.
_REFUSED_BINDS: Final = (19, 48, 49, 53)
_NO_SUCH_OBJECT: Final = 32


class BindRefusedError(SendError):
    """The server does not accept the name and the password."""


class Entry(NamedTuple):
    """An entry of the directory. The names of its attributes are in lower case."""

    dn: str
    attributes: dict[str, list[bytes]]

    def texts(self, name: str) -> list[str]:
        """Return the values of an attribute that has text."""
        return [value.decode("utf-8", "replace") for value in self.attributes.get(name.lower(), ())]


class Search(NamedTuple):
    """What to search for. With a ``limit``, further entries are left out; without one, all must come."""

    base: str
    filter: str = "(objectClass=*)"
    attributes: tuple[str, ...] = ("1.1",)  # none (RFC 4511, 4.5.1.8)
    scope: str = "sub"
    limit: int = 0


def escape(value: str) -> str:
    """Return a text as a value in a filter (RFC 4515, 3), in which it has no special meaning."""
    return re.sub(r"[^A-Za-z0-9]", lambda match: "".join(f"\\{byte:02x}" for byte in match[0].encode()), value)


async def require_program() -> None:
    """Raise HostError ``program-missing`` unless this node has ldapsearch."""
    try:
        await process.run(PROGRAM, "-VV", timeout_s=TIMEOUT_S)
    except HostError:
        raise HostError("program-missing", _missing().reason, hint="dnf install openldap-clients") from None


async def search(settings: ProviderSettings, bind_dn: str, password: str, wanted: Search) -> list[Entry]:
    """Bind, anonymously if ``bind_dn`` is empty, and return the entries. Raises BindRefusedError or SendError."""
    if bind_dn and not password:  # servers take that for an anonymous bind, and accept it (RFC 4513, 5.1.2)
        raise _refused(bind_dn)
    await _check_address(settings.server)
    with _memory_file(password) as password_file, _memory_file(settings.ca_cert) as ca_file:
        ca_path = f"/proc/self/fd/{ca_file}" if settings.ca_cert else host_ca_bundle() or os.devnull
        options = ("ldif_wrap=no", f"nettimeout={TIMEOUT_S}", "tls_reqcert=demand", f"tls_cacert={ca_path}")
        arguments = [
            *("-x", "-LLL", "-H", settings.server),
            *(("-ZZ",) if settings.server.startswith("ldap:") else ()),
            *(word for option in options for word in ("-o", option)),
            *(("-D", bind_dn, "-y", f"/proc/self/fd/{password_file}") if bind_dn else ()),
            *("-b", wanted.base, "-s", wanted.scope, "-z", str(wanted.limit), "--", wanted.filter, *wanted.attributes),
        ]
        try:
            result = await process.run(
                PROGRAM,
                *arguments,
                timeout_s=TIMEOUT_S,
                descriptors=(password_file, ca_file),
                environment={"LDAPNOINIT": "1"},
            )
        except HostError as problem:
            late = SendError(phrase("{server} does not answer in time", server=settings.server))
            raise (_missing() if problem.code == "program-missing" else late) from None
    if result.truncated or result.code not in (0, SIZE_LIMIT_EXCEEDED if wanted.limit else 0):
        raise _failure(settings.server, bind_dn, wanted.base, result)
    return parse_ldif(result.out)


def parse_ldif(text: str) -> list[Entry]:
    """Return the entries of LDIF (RFC 2849). Comments, which is how referrals are printed, are left out."""
    entries: list[Entry] = []
    for line in text.replace("\n ", "").split("\n"):
        name, colon, rest = line.partition(":")
        if not colon or line.startswith("#"):
            continue
        value = base64.b64decode(rest[1:]) if rest.startswith(":") else rest.removeprefix(" ").encode()
        if name == "dn":
            entries.append(Entry(value.decode("utf-8", "replace"), {}))
        elif entries:  # Active Directory adds an option to long lists: memberOf;range=0-1499
            entries[-1].attributes.setdefault(name.partition(";")[0].lower(), []).append(value)
    return entries


async def _check_address(url: str) -> None:
    """Raise SendError if the server's name has a forbidden address.

    ldapsearch resolves it again. Should that give another address, TLS fails before anything of ours is sent.
    """
    parts, connection = urlsplit(url), Connection()
    connection.server = parts.netloc
    try:
        async with asyncio.timeout(TIMEOUT_S):
            await in_own_thread(lambda: resolve(parts.hostname or "", parts.port or _PORTS[parts.scheme]), "ldap")
    except OSError as error:
        raise SendError(connection.describe(error)) from None


@contextlib.contextmanager
def _memory_file(text: str) -> Iterator[int]:
    with open(os.memfd_create("ldap"), "wb", buffering=0) as file:
        os.fchmod(file.fileno(), 0o600)
        file.write(text.encode())
        yield file.fileno()


def _failure(server: str, bind_dn: str, base: str, result: process.ProcessResult) -> SendError:
    said = " ".join(result.err.split())[:300]
    if result.code in _REFUSED_BINDS and "ldap_bind" in said:
        return _refused(bind_dn)
    if result.code == _NO_SUCH_OBJECT:
        return SendError(phrase("the entry {dn} does not exist, or the search may not see it", dn=base))
    if "ldap_start_tls" in said or "Can't contact" in said:
        reason = phrase(
            "no verified TLS connection to {server}; check the port, the name in the certificate and --ca-cert: {said}",
            server=server,
            said=said,
        )
        return SendError(reason)
    return SendError(phrase("{server} has answered {reply}", server=server, reply=said or result.code))


def _refused(bind_dn: str) -> BindRefusedError:
    return BindRefusedError(phrase("the directory does not accept the password of {dn}", dn=bind_dn or "anonymous"))


def _missing() -> SendError:
    return SendError(phrase("LDAP needs ldapsearch; install the package openldap-clients on each node"))

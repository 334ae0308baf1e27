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
from girginosvm.core.host.platform import host_names
from girginosvm.core.system import linux_calls
from girginosvm.core.system.host_ca import host_ca_bundle
from girginosvm.core.system.server_connection import Connection, SendError, resolve, tls_context
from girginosvm.core.system.threads import in_own_thread
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.access.identity_provider.records import ProviderSettings
from girginosvm.hypervisor import process

PROGRAM: Final = "ldapsearch"
TIMEOUT_S: Final = 10
SIZE_LIMIT_EXCEEDED: Final = 4
_PORTS: Final = {"ldap": 389, "ldaps": 636}
# The result codes with which servers refuse a bind: wrong credentials, and accounts that are locked or expired.
_REFUSED_BINDS: Final = (19, 48, 49, 53)
_MISSING_BASE: Final = (10, 32)  # a referral, as Active Directory sends for another domain, and "no such object"
_DIAGNOSIS_TIMEOUT_S: Final = 3
_START_TLS: Final = b"\x30\x1d\x02\x01\x01\x77\x18\x80\x161.3.6.1.4.1.1466.20037"  # the request of RFC 4511, 4.14.1
# Why an account cannot bind, by the words of Active Directory and of 389 Directory Server, which FreeIPA uses.
_ACCOUNT_STATES: Final = (
    ("data 53[01],", phrase("the account may not sign in at this time or from this host")),
    ("data (532|773),|password (is |has )?expired", phrase("the password has expired, or has to be changed first")),
    ("data (533|701),|inactivated|is expired", phrase("the account is disabled or has expired")),
    ("data 775,|retry limit|too many failed", phrase("the account is locked after wrong passwords")),
)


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
        names = host_names()
        raise HostError("program-missing", _missing().reason, hint=names.install(names.ldap_client)) from None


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
        raise await _failure(settings, bind_dn, wanted.base, result)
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
    with open(linux_calls.memfd_create("ldap"), "wb", buffering=0) as file:
        os.fchmod(file.fileno(), 0o600)
        file.write(text.encode())
        yield file.fileno()


async def _failure(settings: ProviderSettings, bind_dn: str, base: str, result: process.ProcessResult) -> SendError:
    server, said = settings.server, " ".join(result.err.split())[:300]
    if result.code in _REFUSED_BINDS and "ldap_bind" in said:
        return _refused(bind_dn, said)
    if result.code in _MISSING_BASE:
        return SendError(phrase("the entry {dn} does not exist, or the search may not see it", dn=base))
    if not bind_dn and "successful bind must be completed" in said:
        return SendError(phrase("the directory allows no anonymous search; give --bind-dn and its password"))
    if "ldap_start_tls" in said or "Can't contact" in said:
        if cause := await _connection_fault(settings):
            return SendError(phrase("no verified TLS connection to {server}: {reason}", server=server, reason=cause))
        reason = phrase(
            "no verified TLS connection to {server}; check the port, the name in the certificate and --ca-cert: {said}",
            server=server,
            said=said,
        )
        return SendError(reason)
    return SendError(phrase("{server} has answered {reply}", server=server, reply=said or result.code))


async def _connection_fault(settings: ProviderSettings) -> Message | None:
    """Connect once more, and return why that fails. ldapsearch says the same of a closed port and a wrong CA."""
    parts, connection = urlsplit(settings.server), Connection()

    def connect() -> Message | None:
        with connection.open(parts.hostname or "", parts.port or _PORTS[parts.scheme]) as stream:
            if parts.scheme == "ldap":
                stream.sendall(_START_TLS)
                if b"\x0a\x01\x00" not in stream.recv(4096):  # the result code of a success
                    return phrase("the server does not offer StartTLS on this port")
            tls_context(settings.ca_cert).wrap_socket(stream, server_hostname=parts.hostname).close()
        return None

    try:
        async with asyncio.timeout(_DIAGNOSIS_TIMEOUT_S):
            return await in_own_thread(connect, "ldap")
    except OSError as error:
        return connection.describe(error)
    finally:
        connection.close()


def _refused(bind_dn: str, said: str = "") -> BindRefusedError:
    reason = phrase("the directory does not accept the password of {dn}", dn=bind_dn or "anonymous")
    state = next((state for words, state in _ACCOUNT_STATES if re.search(words, said, re.IGNORECASE)), None)
    return BindRefusedError(clauses((reason, state)) if state else reason)


def _missing() -> SendError:
    package = host_names().ldap_client
    return SendError(phrase("LDAP needs ldapsearch; install the package {package} on each node", package=package))

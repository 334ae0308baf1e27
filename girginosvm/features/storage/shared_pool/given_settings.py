"""Reads the settings of a shared pool in the forms in which people copy them. Pure; no error repeats a key."""

from __future__ import annotations

import base64
import ipaddress
import re
from typing import Final

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.parsing.stable_text import ip_text
from girginosvm.core.storage.shared import NfsSettings
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.storage.shared_pool.given_monitors import monitor_lists

_MAX_MONITORS: Final = 12
_ADDRESS: Final = re.compile(r"(?:(?:v[12]|any):)?(\[[^\]]+\]|[^:/]+)(?::([0-9]{1,5}))?(?:/0)?")
_HOST_NAME: Final = re.compile(r"(?=.{1,253}\Z)([a-z0-9][a-z0-9_-]*\.)*(?![0-9]+\.?\Z)[a-z0-9][a-z0-9_-]*\.?")
_CEPH_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.+-]*")
_EXPORT: Final = re.compile(r"(?:(?i:nfs)://)?(\[[^\]]+\]|[^:/]+):?(/.*)", re.DOTALL)
_NOT_IN_EXPORT: Final = re.compile(r"[^\w .+@=~$'():&/-]")
# What follows the export in a line of fstab, or of the outputs of mount and showmount.
_AFTER_EXPORT: Final = re.compile(r"\s+(?:on\s+)?/|\t|\s+(?:nfs4?\s|-o\s|\*|\(everyone\)|[0-9]+(?:\.[0-9]+){3})")
# A key of Ceph has its type, its time of creation and the length of its secret before the secret.
_KEY_HEADER_BYTES: Final = 12
_KEY_SECRET_BYTES: Final = range(16, 257)


def invalid(name: str, detail: Message) -> Invalid:
    """Return the error for the field ``name``."""
    return Invalid("body-invalid", detail, errors=(field_error(f"/{name}", detail),))


def _host(text: str) -> str:
    """Return a host name or an address in one spelling, or an empty text if it is neither."""
    try:
        address = ipaddress.ip_address(text.removeprefix("[").removesuffix("]"))
    except ValueError:
        return text.lower() if _HOST_NAME.fullmatch(text.lower()) else ""
    if "%" in text or address.is_unspecified:
        return ""
    return f"[{ip_text(address)}]" if isinstance(address, ipaddress.IPv6Address) else str(address)


def _monitor(word: str) -> str:
    if word.endswith((".conf", ".cfg")):
        detail = phrase("{text} is the name of a file; give its content, or the monitors in it", text=repr(word[:80]))
        raise invalid("ceph_monitors", detail)
    if host := _host(word):
        return host
    match = _ADDRESS.fullmatch(word)
    if match and (host := _host(match[1])) and 0 < int(match[2] or 1) < 2**16:
        return f"{host}:{int(match[2])}" if match[2] else host
    raise invalid("ceph_monitors", phrase("{text} is not a monitor: expected HOST or HOST:PORT", text=repr(word[:80])))


def parse_monitors(text: str) -> tuple[str, ...]:
    """Return the monitors of a list, of ceph.conf, of Proxmox's storage.cfg, or of the output of ``ceph mon dump``."""
    lists = [] if _is_key(text.strip()) else monitor_lists(text)
    if not lists:
        detail = phrase("this text has no `mon_host`, `mon addr` or `monhost`; `ceph mon dump` lists the monitors")
        raise invalid("ceph_monitors", detail)
    if len(lists) > 1:
        raise invalid("ceph_monitors", phrase("this text has several different `monhost` lines; give one of them"))
    monitors = tuple(dict.fromkeys(map(_monitor, lists[0])))
    if not 0 < len(monitors) <= _MAX_MONITORS:
        detail = phrase("name 1 to {count} monitors of Ceph, as `mon_host` in ceph.conf does", count=_MAX_MONITORS)
        raise invalid("ceph_monitors", detail)
    return monitors


def parse_pool(text: str) -> str:
    """Return the name of a pool of Ceph."""
    if "/" in text:
        raise invalid("ceph_pool", phrase("libvirt cannot use namespaces of RBD; give this cluster a pool of its own"))
    if not _CEPH_NAME.fullmatch(text.strip()):
        raise invalid("ceph_pool", phrase("enter the name of the Ceph pool, with letters, digits and . _ + -"))
    return text.strip()


def parse_user(text: str) -> str:
    """Return the name of a user of Ceph, without ``client.``."""
    user = text.strip().removeprefix("client.")
    if not _CEPH_NAME.fullmatch(user):
        raise invalid("ceph_user", phrase("enter the name of the Ceph user, with letters, digits and . _ + -"))
    return user


def parse_credentials(user: str, text: str) -> tuple[str, str]:
    """Return the user and its key, from a bare key or a keyring. A keyring with one user needs no ``user``."""
    key, section, keys = text.lstrip("\ufeff").strip(), "", {}
    for line in map(str.strip, key.splitlines()):
        if heading := re.fullmatch(r"\[(.+)\]|(client\.\S+)", line):
            section = (heading[1] or heading[2]).strip()
        elif value := re.match(r"key\s*[=:]\s*(\S+)", line, re.IGNORECASE):
            keys[section] = value[1]
    user = parse_user(user or _only_user(keys or {"": key}))
    if keys and not (key := keys.get(f"client.{user}") or keys.get("", "")):
        detail = phrase(
            "the keyring has no key of client.{user}, only of {others}", user=user, others=", ".join(keys)[:200]
        )
        raise invalid("ceph_user", detail)
    return user, _parse_key(key, user)


def _only_user(keys: dict[str, str]) -> str:
    if len(keys) > 1:
        detail = phrase("the keyring has several users; name one of them: {users}", users=", ".join(keys)[:200])
        raise invalid("ceph_user", detail)
    if "" in keys:
        _parse_key(keys[""], "USER")
        raise invalid("ceph_user", phrase("enter the name of the Ceph user to which this key belongs"))
    return next(iter(keys))


def _parse_key(text: str, user: str) -> str:
    if not _is_key(key := text.strip("\"'")):
        detail = phrase(
            "expected a complete Ceph key, or a keyring from `ceph auth get client.{user}`; a user and a key are "
            "needed even if Ceph does not use cephx",
            user=user,
        )
        raise invalid("key", detail)
    return key


def _is_key(text: str) -> bool:
    try:
        data = base64.b64decode(text, validate=True)
    except ValueError:
        return False
    length = int.from_bytes(data[_KEY_HEADER_BYTES - 2 : _KEY_HEADER_BYTES], "little")
    return length in _KEY_SECRET_BYTES and len(data) == _KEY_HEADER_BYTES + length


def parse_export(text: str) -> NfsSettings:
    """Return the export ``SERVER:/PATH`` or ``nfs://SERVER/PATH``."""
    text = re.sub(r"""\A(["'])(.*)\1\Z""", r"\2", text.lstrip("\ufeff").strip())
    if (end := _AFTER_EXPORT.search(text)) and _EXPORT.fullmatch(export := text[: end.start()]):
        detail = phrase(
            "give only the export, {export}, without a mount point, clients or options; the nodes mount it themselves, "
            "so it needs no line in /etc/fstab",
            export=repr(export[:100]),
        )
        raise invalid("nfs", detail)
    match = _EXPORT.fullmatch(text)
    if (
        match is None
        or "://" in text.lower().replace("nfs://", "")
        or not _host(match[1])
        or ".." in match[2].split("/")
    ):
        detail = phrase(
            "{text} is not an export: expected SERVER:/PATH without a port or options, and an IPv6 address in brackets",
            text=repr(text[:100]),
        )
        raise invalid("nfs", detail)
    if character := _NOT_IN_EXPORT.search(match[2]):
        detail = phrase(
            "the path of the export cannot have the character {character}; give SERVER:/PATH without options, or "
            "export a directory with another name",
            character=ascii(character[0]),
        )
        raise invalid("nfs", detail)
    parts = (part for part in match[2].split("/") if part not in ("", "."))
    return NfsSettings(server=_host(match[1]), export="/" + "/".join(parts))

"""Checks what an administrator has entered for a destination, and brings it into its stored form. Pure."""

from __future__ import annotations

import base64
import hashlib
import ipaddress
import posixpath
import re
from collections.abc import Callable, Mapping
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec

from girginosvm.core.backup.addresses import is_forbidden_host
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.parsing.pem import clean_pem, parse_ca_cert
from girginosvm.core.parsing.stable_text import ip_text, is_printable
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase, reason_of
from girginosvm.features.shared.timestamps import parse_time_ms

SECRETS: Final = ("password", "private_key", "secret_key", "client_secret", "drive_token", "service_account")
# The fields that each kind needs, and those that it may have.
_FIELDS: Final = {
    "local": ("path", ""),
    "ftp": ("host user password", "port path ca_cert insecure connections"),
    "sftp": ("host user", "port path password private_key host_key connections"),
    "s3": ("bucket access_key secret_key", "url bucket_in_host region path ca_cert insecure connections at"),
    "webdav": ("url", "user password path ca_cert insecure connections"),
    "rest": ("url", "user password ca_cert insecure"),
    "gdrive": ("path", "client_id client_secret drive_token service_account shared_drive"),
}
_MODES: Final = ("append_only", "read_only")
# The ways to sign in, of which a destination has one. Each has the fields that it needs.
_SIGN_INS: Final[dict[str, dict[str, tuple[str, ...]]]] = {
    "sftp": {"password": (), "private_key": ()},
    "gdrive": {"drive_token": ("client_id", "client_secret"), "service_account": ("shared_drive",)},
}
_YEAR_3000_MS: Final = 32_503_680_000_000
_HOST_NAME: Final = re.compile(r"[a-z0-9_]([a-z0-9_.-]{0,251}[a-z0-9])?")
_WORD: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]*")
_HOST_LABEL: Final = re.compile(r"[a-z0-9][a-z0-9-]{1,61}[a-z0-9]")
_FINGERPRINT: Final = re.compile(r"(?:^|\s)(?:(?i:SHA256):)?([A-Za-z0-9+/]{43})=?(?:\s|$)")

_SYSTEM_DIRECTORIES: Final = ("/bin", "/boot", "/etc", "/lib", "/lib64", "/proc", "/sbin", "/sys", "/usr")


def with_changes(spec: DestinationSpec, given: Mapping[str, Any]) -> DestinationSpec:
    """Return a destination with the given fields; an empty one is removed. Raises Invalid ``destination-invalid``.

    A new ``host_key`` is a fingerprint in the result, since only the server has the key itself.
    """
    needed, optional = (names.split() for names in _FIELDS[spec.kind])
    for name in given:
        if given[name] and name not in (*needed, *optional, *_MODES):
            raise _invalid(name, phrase("a destination of the kind {kind} does not have this setting", kind=spec.kind))
    changes = {name: _parse(name, value) for name, value in given.items() if name != "at"}
    if given.get("at"):
        changes |= {"at_ms": parse_time(given["at"]), "read_only": True}
    values: dict[str, Any] = msgspec.structs.asdict(spec) | spec.secrets
    if any(changes.get(name) for name in _SIGN_INS.get(spec.kind, ())):
        values |= dict.fromkeys(_SIGN_INS[spec.kind], "")
    values |= changes
    for name in (*needed, *_needed_to_sign_in(spec.kind, values)):
        if not values.get(name):
            raise _invalid(name, phrase("a destination of the kind {kind} needs this setting", kind=spec.kind))
    values["path"] = _path_of_kind(spec.kind, values["path"])
    if values["url"].startswith("http:") and not values["insecure"]:
        raise _invalid("url", phrase("without TLS others can read the credentials; use https, or add --insecure"))
    if values["bucket_in_host"]:
        _check_bucket_in_host(values["url"], values["bucket"])
    secrets = {name: text for name in SECRETS if (text := values.pop(name, ""))}
    return DestinationSpec(**{**values, "secrets": secrets})


def parse_time(text: str) -> int:
    """Return the time of ``--at``, in milliseconds of a whole second. Raises Invalid ``destination-invalid``."""
    try:
        time_ms = parse_time_ms(text) // 1000 * 1000
    except ValueError, OverflowError:
        time_ms = 0
    if not 0 < time_ms < _YEAR_3000_MS:
        raise _invalid("at", phrase("expected a time such as 2026-05-18T03:00:00Z"))
    return time_ms


def fingerprint_of(host_key: str) -> str:
    """Return the fingerprint of a host key, as OpenSSH shows it."""
    digest = hashlib.sha256(base64.b64decode(host_key.split()[1])).digest()
    return f"SHA256:{base64.b64encode(digest).decode().rstrip('=')}"


def _invalid(name: str, reason: Message | str) -> Invalid:
    detail = phrase("{name}: {detail}", name=_flag(name), detail=reason)
    return Invalid("destination-invalid", detail, errors=(field_error(f"/{name}", reason),))


def _flag(name: str) -> str:
    return "--endpoint" if name == "url" else f"--{name.replace('_', '-')}"


def _needed_to_sign_in(kind: str, values: Mapping[str, Any]) -> tuple[str, ...]:
    ways = _SIGN_INS.get(kind, {})
    chosen = [name for name in ways if values.get(name)]
    if ways and len(chosen) != 1:
        first, second = ways
        raise _invalid(first, phrase("give either this or {other}", other=_flag(second)))
    return ways[chosen[0]] if chosen else ()


def _check_bucket_in_host(url: str, bucket: str) -> None:
    """In these cases rclone would put the bucket into the path all the same, or the certificate would not match."""
    host = urlsplit(url).hostname or ""
    if ":" in host or host.replace(".", "").isdecimal():
        raise _invalid("bucket_in_host", phrase("the endpoint must be a host name, not an IP address"))
    if not _HOST_LABEL.fullmatch(bucket):
        reason = phrase("the name of the bucket must have 3 to 63 lowercase letters, digits and hyphens")
        raise _invalid("bucket_in_host", reason)


def _parse(name: str, value: Any) -> Any:
    if not isinstance(value, str) or not value:
        return value
    try:
        return _PARSERS.get(name, _line)(value)
    except ValueError as error:
        raise _invalid(name, reason_of(error)) from None


def _password(text: str) -> str:
    """Blanks are part of a password, but a line end is not."""
    text = text.removeprefix("\ufeff").rstrip("\r\n")
    if not is_printable(text):
        raise ValueError(phrase("it must be one line without control characters"))
    return text


def _line(text: str) -> str:
    return _password(text.strip()).strip()


def _word(text: str) -> str:
    if not _WORD.fullmatch(word := _line(text)):
        raise ValueError(phrase("it may have only letters, digits and . _ -"))
    return word


def _host(text: str) -> str:
    host = _line(text).lower().strip("[]").rstrip(".")
    if is_forbidden_host(host):
        raise ValueError(phrase("{host} is a link-local or metadata address, which nodes never connect to", host=host))
    try:
        return ip_text(ipaddress.ip_address(host))
    except ValueError:
        if not _HOST_NAME.fullmatch(host):
            raise ValueError(phrase("expected a host name or an IP address, without user, port and path")) from None
    return host


def _url(text: str) -> str:
    url = re.sub(r"^(?:rest|s3):(?=https?://)", "", _line(text))  # as restic writes a repository
    wrong = ValueError(phrase("expected an address such as https://example.com/backups, without user and password"))
    try:
        parts = urlsplit(url if "://" in url else f"https://{url}")
        port = f":{parts.port}" if parts.port else ""
    except ValueError:
        raise wrong from None
    if parts.scheme not in ("http", "https") or "@" in parts.netloc or parts.query or parts.fragment:
        raise wrong
    host = _host(parts.hostname or "")
    return f"{parts.scheme}://{f'[{host}]' if ':' in host else host}{port}{parts.path.rstrip('/')}"


def _path(text: str) -> str:
    if ".." in (path := _line(text)).split("/"):
        raise ValueError(phrase("it must not contain .."))
    path = posixpath.normpath(re.sub("/+", "/", path))
    return "" if path == "." else path


def _path_of_kind(kind: str, path: str) -> str:
    """On an FTP or SFTP server, a path without a slash in front begins in the user's home directory."""
    if kind != "local":
        return path if kind in ("ftp", "sftp") else path.lstrip("/")
    if not path.startswith("/") or path == "/" or f"/{path.split('/')[1]}" in _SYSTEM_DIRECTORIES:
        raise _invalid("path", phrase("expected an absolute path outside the directories of the system"))
    return path


def _fingerprint(text: str) -> str:
    """Accepts the whole line of ``ssh-keygen -l``, too."""
    if not (found := _FINGERPRINT.search(text)):
        raise ValueError(phrase("expected a fingerprint that begins with SHA256:"))
    return f"SHA256:{found[1]}"


def _private_key(text: str) -> str:
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives import serialization

    pem = clean_pem(text)
    load = serialization.load_ssh_private_key if "OPENSSH" in pem else serialization.load_pem_private_key
    try:
        load(pem.encode(), None, unsafe_skip_rsa_key_validation=True)
    except ValueError, TypeError, UnsupportedAlgorithm:
        raise ValueError(
            phrase("expected a private key in the format of OpenSSH or PEM, without a passphrase")
        ) from None
    return pem


def _json_fields(text: str, needed: tuple[str, ...], optional: tuple[str, ...]) -> str:
    """Return these fields of the JSON object in a text. Others could name programs to run, or addresses to ask."""
    try:
        document = msgspec.json.decode(text[text.find("{") : text.rfind("}") + 1], type=dict[str, Any])
    except msgspec.DecodeError:
        document = {}
    if not all(isinstance(document.get(name), str) and document[name] for name in needed):
        raise ValueError(phrase("expected JSON with the fields {names}", names=", ".join(needed)))
    return msgspec.json.encode({name: document[name] for name in (*needed, *optional) if name in document}).decode()


def _drive_token(text: str) -> str:
    return _json_fields(text, ("access_token", "refresh_token"), ("token_type", "expiry"))


def _service_account(text: str) -> str:
    return _json_fields(text, ("type", "client_email", "private_key"), ("private_key_id", "project_id"))


_PARSERS: Final[dict[str, Callable[[str], str]]] = {
    "path": _path,
    "host": _host,
    "url": _url,
    "password": _password,
    "private_key": _private_key,
    "host_key": _fingerprint,
    "bucket": _word,
    "region": _word,
    "shared_drive": _word,
    "drive_token": _drive_token,
    "service_account": _service_account,
    "ca_cert": parse_ca_cert,
}

"""Detects the form of cloud-init user-data and refuses what cloud-init would ignore.

Source: ``cloudinit/handlers/__init__.py`` and ``cloudinit/user_data.py``, releases 22.4 to 24.4. The first line decides
the form, whatever its letter case and the white space before it. Where several prefixes match, the longest counts.
"""

from __future__ import annotations

import base64
import binascii
import contextlib
import gzip
import io
import json
import re
import zlib
from collections.abc import Iterator
from email import message_from_bytes
from email.errors import MessageError
from email.message import Message
from email.mime.text import MIMEText
from typing import Any, Final

from girginosvm.core.errors import FieldError, Invalid
from girginosvm.hypervisor.cloud_config import (
    check_settings,
    check_ssh_keys,
    has_default_user,
    ignored_error,
    load_yaml,
    settings_for_keys,
)
from girginosvm.hypervisor.user_data_limits import MAX_BYTES, Budget, measure_mime_message, refusal

# Prefixes and their MIME subtypes, the longest first.
_SUBTYPES: Final = {
    "#cloud-config-archive": "cloud-config-archive",
    "#cloud-config-jsonp": "cloud-config-jsonp",
    "## template: jinja": "jinja2",
    "#cloud-boothook": "cloud-boothook",
    "#include-once": "x-include-once-url",
    "#cloud-config": "cloud-config",
    "#part-handler": "part-handler",
    "#upstart-job": "upstart-job",  # only older releases of cloud-init read it
    "#include": "x-include-url",
    "#!": "x-shellscript",
}
_MIME_MESSAGE: Final = "mixed"
# For parts with these declared types cloud-init detects the form from the first line.
_DETECTED_TYPES: Final = ("text/plain", "text/x-not-multipart", "text/x-shellscript")
_BASE64: Final = re.compile(r"[A-Za-z0-9+/]{8,}={0,2}")
_GZIP: Final = b"\x1f\x8b"
# Release 0.2.0 has stored user-data that expands to more than MAX_BYTES. Above this, the guest gets it unread.
_MAX_STORED_BYTES: Final = 2 * 1024 * 1024
# Parts from which the guest makes others, and the settings by which these could change who can log in.
_EXPANDED_IN_GUEST: Final = frozenset(
    {"x-include-url", "x-include-once-url", "jinja2", "part-handler", "cloud-config-jsonp"}
)
_LOGIN_SETTINGS: Final = frozenset({"user", "users", "ssh_authorized_keys"})


def normalize(data: str) -> str:
    """Return user-data as plain text: without byte-order mark and leading white space, and unpacked when it is base64
    of a text or of a gzip file, as other platforms want it. Raises Invalid ``user-data-invalid``."""
    text = data.lstrip("\ufeff \t\r\n")
    if not _detect(text) and _BASE64.fullmatch(packed := "".join(text.split())):
        with contextlib.suppress(binascii.Error, UnicodeDecodeError):  # a word that only looks like base64
            inner = _unpack(base64.b64decode(packed, validate=True), Budget()).decode("utf-8-sig").lstrip()
            text = inner if _detect(inner) else text
    prefix = _prefix(text)
    return prefix + text[len(prefix) :]  # cloud-init knows it in any letter case, but removes only the lower-case one


def _unpack(raw: bytes, budget: Budget) -> bytes:
    """Return the content of a gzip file, or ``raw`` itself. Raises Invalid ``user-data-invalid`` when it is damaged or
    exceeds ``budget``."""
    if not raw.startswith(_GZIP):
        budget.spend(len(raw), "with all its parts")
        return raw
    try:
        with gzip.GzipFile(fileobj=io.BytesIO(raw)) as file:
            data = file.read(budget.left_bytes + 1)
    except (OSError, EOFError, zlib.error) as error:
        raise ignored_error(f"the gzip file is damaged: {error}") from error
    budget.spend(len(data), "when unpacked")
    return data


def detect_subtype(text: str) -> str:
    """Return the MIME subtype of normalized user-data. Raises Invalid ``user-data-unknown``."""
    if subtype := _detect(text):
        return subtype
    first = text.partition("\n")[0]
    detail = (
        "unknown type of cloud-init user-data: the first line must be #cloud-config, #! and a program, "
        "#cloud-boothook, #include, #cloud-config-archive, #part-handler, ## template: jinja, or the header of a MIME "
        "message" + (f", not {first[:60]!r}" if first.startswith(("#", "---")) else "")  # others may be a password
    )
    raise Invalid("user-data-unknown", detail, errors=(FieldError("/user_data", detail),))


def to_mime_part(text: str) -> Message:
    """Return normalized user-data as a part of a MIME message, without changing its meaning."""
    subtype = detect_subtype(text)
    if subtype != _MIME_MESSAGE:
        return MIMEText(text, subtype, "utf-8")
    message = message_from_bytes(text.encode())
    for part in message.walk():
        if not f"{part.preamble}{part.epilogue}".isascii():  # cloud-init ignores both, and they cannot be encoded
            part.preamble = part.epilogue = None
        data = part.get_payload(decode=True)
        encoding = str(part["Content-Transfer-Encoding"]).lower()
        if isinstance(data, bytes) and not data.isascii() and encoding != "base64":
            del part["Content-Transfer-Encoding"]  # cloud-init misreads other letters that are not encoded
            part["Content-Transfer-Encoding"] = "base64"
            part.set_payload(base64.encodebytes(data).decode())
    return message


def check_size(text: str) -> None:
    """Raise Invalid ``user-data-invalid`` for a text that is too long."""
    size = len(text.encode())
    if size > MAX_BYTES:
        raise refusal(f"it has {size:,} bytes; the limit is {MAX_BYTES:,}")


def check(text: str, *, has_separate_keys: bool = False, max_values: int | None = None) -> None:
    """Raise Invalid ``user-data-unknown`` or ``user-data-invalid`` for what cloud-init would ignore, since it says so
    only in the guest's log. ``has_separate_keys``: the VM also gets SSH keys that are not in the text."""
    check_size(text)
    if detect_subtype(text) == _MIME_MESSAGE:
        _check_mime_message(text)
    has_known_part, budget = False, Budget(max_values=max_values)
    for subtype, content in _parts(text, budget):
        has_known_part = has_known_part or subtype not in ("plain", "x-not-multipart")
        if subtype == "cloud-config":
            config = load_yaml(content, dict, "keys and values", budget, strict=True) or {}
            check_settings(config)
            if not has_separate_keys:
                check_ssh_keys(config)
        elif subtype == "cloud-config-jsonp":
            _check_json_patch(content)
    if not has_known_part:
        raise ignored_error("the MIME message has no part that cloud-init supports")


def is_over_limit(text: str) -> bool:
    """Return whether stored user-data expands to more than new user-data may."""
    budget = Budget()
    with contextlib.suppress(Invalid, RecursionError):
        for subtype, content in _parts(text, budget):
            if subtype == "cloud-config" and "*" in content:  # only aliases add to its size
                load_yaml(content, dict, "", budget)
    return budget.left_bytes < 0


def _check_mime_message(text: str) -> None:
    """The VM's node has to read the message, and to write it into the seed."""
    try:
        measure_mime_message(text)
        to_mime_part(text).as_string().encode()
    except (MessageError, ValueError, TypeError, LookupError, AttributeError) as error:  # all occur in `email`
        raise refusal("its MIME message is damaged; make it with: cloud-init devel make-mime") from error


def check_login(text: str) -> None:
    """Raise Invalid ``user-data-invalid`` when no user could log in with SSH keys that are given beside ``text``."""
    config = parse_config(text) if text else {}
    if not has_default_user(config) and "users" not in settings_for_keys(config, ()):
        detail = (
            "no user could log in with the SSH keys, because `users:` in the user-data has no user who can log in: add "
            "`- default` below `users:`, or leave the keys out"
        )
        raise Invalid("user-data-invalid", detail, errors=(FieldError("/ssh_keys", detail),))


def parse_config(text: str) -> dict[str, Any]:
    """Return the settings of all its ``#cloud-config`` parts.

    Settings that occur in several parts, or that a part may change in the guest, are left out: their result is
    unknown."""
    config, unknown = _settings(text)
    return {name: value for name, value in config.items() if name not in unknown}


def login_settings(text: str) -> dict[str, Any] | None:
    """Return the settings, or None if they do not tell which users the guest has."""
    config, unknown = _settings(text)
    return None if unknown & {"user", "users", "system_info"} else config


def _settings(text: str) -> tuple[dict[str, Any], set[str]]:
    """Return the merged settings, and the names of those whose result is unknown."""
    config: dict[str, Any] = {}
    unknown: set[str] = set()
    budget = Budget(_MAX_STORED_BYTES)
    try:
        for subtype, content in _parts(text, budget):
            settings = (load_yaml(content, dict, "", budget) or {}) if subtype == "cloud-config" else {}
            unknown |= config.keys() & settings.keys() if subtype not in _EXPANDED_IN_GUEST else _LOGIN_SETTINGS
            config |= settings
    except Invalid:  # user-data of a VM that was created before these checks
        return {}, set(_LOGIN_SETTINGS)
    return config, unknown


def _prefix(text: str) -> str:
    start = text[:4096].lstrip().lower()
    return next((prefix for prefix in _SUBTYPES if start.startswith(prefix)), "")


def _subtype_by_prefix(text: str) -> str:
    return _SUBTYPES.get(_prefix(text), "")


def _detect(text: str) -> str:
    """Return the MIME subtype, or an empty string."""
    head = text[:4096].lower()
    is_message = "mime-version:" in head or head.startswith("content-type: multipart/")
    return _subtype_by_prefix(text) or (_MIME_MESSAGE if is_message and re.match(r"[a-z-]+:", head) else "")


def _parts(text: str, budget: Budget) -> Iterator[tuple[str, str]]:
    """Yield subtype and content of each part. Includes and templates are not expanded; only the guest can do that."""
    subtype = detect_subtype(text)
    if subtype != _MIME_MESSAGE:
        budget.spend(len(text.encode()), "with all its parts")
    for part_subtype, content in _mime_parts(text, budget) if subtype == _MIME_MESSAGE else [(subtype, text)]:
        if part_subtype == "cloud-config-archive":
            for item in load_yaml(content, list, "a list", budget) or []:
                entry = item if isinstance(item, dict) else {"content": item}
                inner = str(entry.get("content", ""))
                declared = str(entry.get("type") or "").removeprefix("text/")
                yield declared or _subtype_by_prefix(inner) or "cloud-config", inner
        else:
            yield part_subtype, content


def _mime_parts(text: str, budget: Budget) -> Iterator[tuple[str, str]]:
    for part in message_from_bytes(text.encode()).walk():
        raw = part.get_payload(decode=True)
        if part.get_content_maintype() == "multipart" or not isinstance(raw, bytes):  # a container
            continue
        content = _unpack(raw, budget).decode("utf-8", "replace")
        declared = part.get_content_type()
        detected = _subtype_by_prefix(content) if declared in _DETECTED_TYPES or raw.startswith(_GZIP) else ""
        yield detected or declared.removeprefix("text/"), content


def _check_json_patch(text: str) -> None:
    try:
        operations = json.loads(text.lstrip()[len("#cloud-config-jsonp") :])
    except (ValueError, RecursionError) as error:
        raise ignored_error(f"the JSON patch is not valid JSON: {error}") from error
    if not isinstance(operations, list):
        raise ignored_error("a JSON patch must be a list")

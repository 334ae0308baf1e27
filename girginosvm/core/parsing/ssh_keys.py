"""Parses public SSH keys as in an ``authorized_keys`` file, sshd(8)."""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Iterable
from typing import Final

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.parsing.stable_text import is_printable
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase

MAX_KEYS: Final = 32
_MAX_CHARS: Final = 3000
_MAX_COMMENT: Final = 200
_TYPE: Final = r"(?:ssh-(?:ed25519|rsa)|ecdsa-sha2-nistp(?:256|384|521)|sk-[a-z0-9@.-]{1,60})"
_BASE64: Final = r"(?:[A-Za-z0-9+/]{4})+(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?"
_KEY: Final = rf"{_TYPE}[ \t]+{_BASE64}"
# The text contains a public key, or a key of another kind that is rejected with an explanation.
KEY_PATTERN: Final = rf"{_TYPE}[ \t]+[A-Za-z0-9+/]|^\s*(-+ ?BEGIN |PuTTY-User-Key-File)"
KEY_HELP: Final = "a public SSH key in one line, such as `ssh-ed25519 AAAA... ada@desk`"
# Options before the key: words and quoted strings, without blanks outside the quotes.
_LINE: Final = re.compile(
    rf'(?:(?P<options>(?:[^\s"]|"(?:\\.|[^"\\])*")+)[ \t]+)?(?P<key>{_KEY})(?:[ \t]+(?P<note>.*))?'
)
# The options of sshd(8), which ignores a line with any other option.
_SSHD_OPTIONS: Final = frozenset(
    {
        "agent-forwarding",
        "cert-authority",
        "command",
        "environment",
        "expiry-time",
        "from",
        "no-agent-forwarding",
        "no-port-forwarding",
        "no-pty",
        "no-touch-required",
        "no-user-rc",
        "no-x11-forwarding",
        "permitlisten",
        "permitopen",
        "port-forwarding",
        "principals",
        "pty",
        "restrict",
        "tunnel",
        "user-rc",
        "verify-required",
        "x11-forwarding",
    }
)
_QUOTED: Final = re.compile(r'"(?:\\.|[^"\\])*"')


def parse_authorized_keys(texts: Iterable[str]) -> tuple[str, ...]:
    """Return each key once, as one line: ``[options] type key [comment]``.

    A text may be a whole file: comments and empty lines are skipped. Raises Invalid ``body-invalid`` that points to the
    text with an invalid line.
    """
    all_keys: list[str] = []
    for index, text in enumerate(texts):
        lines = [line.strip() for line in re.split(r"[\r\n]+", text.lstrip("\ufeff"))]
        keys = [_normalize_line(line, index) for line in lines if line and not line.startswith("#")]
        if not keys:
            raise _invalid_key(index, phrase("contains no SSH key"))
        all_keys = list(dict.fromkeys(all_keys + keys))
    if len(all_keys) > MAX_KEYS:
        raise _invalid_key(
            0,
            phrase(
                "too many SSH keys: {count}, at most {max_keys} are allowed", count=len(all_keys), max_keys=MAX_KEYS
            ),
        )
    return tuple(all_keys)


def has_options(key: str) -> bool:
    """Return whether a line from ``parse_authorized_keys`` has options before the key."""
    return re.match(_KEY, key) is None


def fingerprint(key: str) -> str:
    """Return the fingerprint of a line from ``parse_authorized_keys``, as `ssh-keygen -l` shows it."""
    digest = hashlib.sha256(base64.b64decode(split_key(key)[1])).digest()
    return "SHA256:" + base64.b64encode(digest).decode().rstrip("=")


def split_key(key: str) -> tuple[str, str, str]:
    """Return type, base64 text and comment of a line from ``parse_authorized_keys``."""
    match = _LINE.fullmatch(key)
    assert match is not None
    kind, text = match["key"].split()
    return kind, text, match["note"] or ""


def is_key(line: str) -> bool:
    """Return whether a line has one complete key, and nothing that sshd would reject."""
    match = _LINE.fullmatch(line)
    return match is not None and not _line_error(match["options"] or "", match["key"], match["note"] or "")


def _normalize_line(line: str, index: int) -> str:
    match = _LINE.fullmatch(line)
    if match is None:
        raise _invalid_key(index, _not_a_key_reason(line))
    if reason := _line_error(match["options"] or "", match["key"], match["note"] or ""):
        raise _invalid_key(index, reason)
    comment = "".join(char if is_printable(char) else " " for char in match["note"] or "")[:_MAX_COMMENT].strip()
    normalized = " ".join(filter(None, (match["options"], *match["key"].split(), comment)))
    if len(normalized) > _MAX_CHARS:
        raise _invalid_key(
            index,
            phrase(
                "SSH key too long: {count} characters, at most {max_chars} are allowed",
                count=f"{len(normalized):,}",
                max_chars=f"{_MAX_CHARS:,}",
            ),
        )
    return normalized


def _line_error(options: str, key: str, comment: str) -> Message | str:
    """Return why sshd would ignore a line that looks valid, or an empty string."""
    names = [option.partition("=")[0] for option in _QUOTED.sub("", options).split(",") if option]
    if unknown := next((name for name in names if name.lower() not in _SSHD_OPTIONS), ""):
        return phrase("unknown sshd option {unknown} before the SSH key", unknown=repr(unknown[:40]))
    if re.search(_KEY, comment):
        return phrase("two SSH keys in one line; put each on its own line, or give --ssh-key several times")
    if not _is_complete(*key.split()):
        return phrase("incomplete or damaged SSH key ({key}...); copy the whole line again", key=key[:30])
    return ""


def _is_complete(kind: str, text: str) -> bool:
    """Return whether the key is complete and of the type written before it.

    The key consists of fields with their lengths (RFC 4253, 6.6).
    """
    data, fields = base64.b64decode(text), []
    while data:
        length = int.from_bytes(data[:4], "big")
        fields.append(data[4 : 4 + length])
        if len(data) < 4 + length:
            return False
        data = data[4 + length :]
    return len(fields) > 1 and fields[0] == kind.encode()


def _not_a_key_reason(line: str) -> Message | str:
    wants = message("wants.key")
    if "PRIVATE KEY" in line or line.startswith("PuTTY-User-Key-File"):
        return phrase("this is a private key; use the public key instead, from the file that ends in .pub")
    if line.startswith("---- BEGIN SSH2"):
        return phrase("this public key has another format; convert it with: ssh-keygen -i -f FILE")
    if re.fullmatch(r"[A-Za-z0-9+/=]{30,}", line):  # also a line of a private key looks like this
        return phrase("the type before the key is missing; expected {wants}", wants=wants)
    return phrase("invalid value {line}; expected {wants}", line=repr(line[:40]), wants=wants)


def _invalid_key(index: int, reason: Message | str) -> Invalid:
    return Invalid(
        "body-invalid", phrase("ssh_keys: {reason}", reason=reason), errors=(field_error(f"/ssh_keys/{index}", reason),)
    )

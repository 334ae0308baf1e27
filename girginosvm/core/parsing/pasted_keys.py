"""Repairs what happens to public SSH keys when people copy them from a mail, a terminal or PuTTYgen."""

from __future__ import annotations

import base64
import re
from typing import Final

from girginosvm.core.parsing.ssh_keys import MAX_KEYS, is_key

_INVISIBLE: Final = re.compile("[\u00ad\u200b-\u200f\u2060\ufeff]")
_BLANK: Final = re.compile(r"[^\S\n]+")
_QUOTES: Final = "\"'`\u2018\u2019\u201c\u201d"
_START: Final = re.compile(r"(?:ssh|ecdsa|sk)-[a-z0-9@.-]{1,60}(?: |$)")
_NEXT_KEY: Final = re.compile(r" (?=(?:ssh|ecdsa|sk)-[a-z0-9@.-]{1,60} AAAA)")
_USER_AT_HOST: Final = re.compile(r"[\w.-]+@[\w.-]+")
_BEGIN: Final = "---- BEGIN SSH2 PUBLIC KEY ----"
_END: Final = "---- END SSH2 PUBLIC KEY ----"
# The longest key that is accepted, wrapped at 64 characters, has fewer lines.
_MAX_WRAPPED_LINES: Final = 50
_MAX_WRAPPED_CHARS: Final = 64 * _MAX_WRAPPED_LINES


def tidy_pasted_keys(text: str) -> str:
    """Return the text with each key on a line of its own, as ``parse_authorized_keys`` expects it.

    What cannot be repaired stays, so that the parser says what is wrong with it.
    """
    pasted = re.split(r"[\r\n]+", _INVISIBLE.sub("", text))
    if len(pasted) > MAX_KEYS * _MAX_WRAPPED_LINES:
        return text
    lines = [line for line in map(_tidy_line, pasted) if line]
    keys: list[str] = []
    position = 0
    while position < len(lines):
        following = lines[position : position + _MAX_WRAPPED_LINES]
        line, used = _from_rfc4716(following) or _unwrapped(following)
        if _USER_AT_HOST.fullmatch(line) and keys and is_key(keys[-1]):  # the comment was wrapped
            keys[-1] += f" {line}"
        else:
            keys += _NEXT_KEY.split(line) if _START.match(line) else [line]
        position += used
    return "\n".join(keys)


def _tidy_line(line: str) -> str:
    """A line with options stays as it is, since blanks and quotes mean something in them."""
    plain = _BLANK.sub(" ", line).strip().strip(_QUOTES).strip()
    return plain if _START.match(plain) else line.strip()


def _unwrapped(lines: list[str]) -> tuple[str, int]:
    """Return the key that begins in the first line, and the number of its lines."""
    joined = lines[0]
    if _START.match(joined) and not _is_whole(joined):
        for used, line in enumerate(lines[1:], 2):
            if _START.match(line) or len(joined) + len(line) > _MAX_WRAPPED_CHARS:
                break
            joined += line if " " in joined else f" {line}"
            if _is_whole(joined):
                return joined, used
    return lines[0], 1


def _is_whole(line: str) -> bool:
    return is_key(_NEXT_KEY.split(line, maxsplit=1)[0])


def _from_rfc4716(lines: list[str]) -> tuple[str, int] | None:
    """Return the key in the format that PuTTYgen saves, and the number of its lines; None if none begins here."""
    if lines[0] != _BEGIN or _END not in lines:
        return None
    end = lines.index(_END)
    content = "\n".join(lines[1:end]).replace("\\\n", "").split("\n")  # a header continues after a backslash
    headers = {name.lower(): value for name, colon, value in (line.partition(":") for line in content) if colon}
    body = "".join(line for line in content if ":" not in line)
    try:
        data = base64.b64decode(body, validate=True)
    except ValueError:
        return None
    kind = data[4 : 4 + int.from_bytes(data[:4], "big")].decode(errors="replace")
    comment = headers.get("comment", "").strip().strip('"')
    key = f"{kind} {body} {comment}".strip()
    return (key, end + 1) if is_key(key) else None

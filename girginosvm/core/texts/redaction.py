"""Removes secrets from text: those that this node knows, and everything that looks like one.

Logs and support bundles contain no secrets by design. This is for secrets that users have pasted into the wrong
place, such as a token in a reason or a key in a log.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from typing import Final

REDACTED: Final = "[taken out]"
_MIN_SECRET_LENGTH: Final = 8  # shorter ones occur in ordinary words
_WORD: Final = re.compile(r"[A-Za-z0-9_\-+/=.~]{16,}")
_HASH: Final = re.compile(r"\b[0-9a-f]{64}\b")
_KEY_BLOCK: Final = re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|\Z)", re.S)
_PATTERNS: Final = (
    re.compile(r"sealed:\d+:[A-Za-z0-9+/=]+"),
    re.compile(r"(?i)AGE-SECRET-KEY-1[A-Z0-9]+"),
    re.compile(r"\$(?:argon2[a-z]*|2[aby]|5|6|y)\$[^\s\"'<]+"),
    re.compile(r"\b(?:ops|gvm)-[A-Za-z0-9_\-]{40,}={0,2}"),
    re.compile(r"(?i)(?<=\bbearer )[A-Za-z0-9_\-.~+/=]{8,}"),
    re.compile(r"/#/(?:invitation|reset|sign-in)/(?P<value>[A-Za-z0-9_\-]{16,})"),  # links of the tenant portal
    re.compile(r"(?<=://)[^\s/@:\"']+:[^\s/@\"']+(?=@)"),
    # The value after a word such as "password". "(set)" stays: it only says that there is a secret.
    re.compile(
        r"(?i)(?:passw(?:or)?d|passwd|passphrase|secret|token|api[_-]?key|private[_-]?key)"
        r"\\?[\"']?\s*[=:]\s*\\?[\"']?(?!\(set\))(?P<value>[^\s\"',;&\\]{4,})"
    ),
)


class Redactor:
    """Removes the ``known`` secrets, and the words whose SHA-256 (hex) is in ``hashes``."""

    def __init__(self, known: Iterable[str] = (), hashes: Iterable[str] = ()) -> None:
        # The longest first, because one secret may contain another.
        self._known = sorted(
            {secret for secret in known if len(secret) >= _MIN_SECRET_LENGTH}, key=lambda secret: (-len(secret), secret)
        )
        self._hashes = frozenset(hashes)

    def redact(self, text: str) -> str:
        """Return the text without secrets."""
        for secret in self._known:
            text = text.replace(secret, REDACTED)
        if self._hashes:
            text = _WORD.sub(self._redact_hashed, text)
            text = _HASH.sub(lambda match: REDACTED if match[0] in self._hashes else match[0], text)
        text = _KEY_BLOCK.sub(REDACTED, text)
        for pattern in _PATTERNS:
            text = pattern.sub(_redact_match, text)
        return text

    def _redact_hashed(self, match: re.Match[str]) -> str:
        """Remove a word if its hash is known. It may follow a name and ``=``, or end with a full stop."""
        for word in (match[0], match[0].strip(".=~"), match[0].rpartition("=")[2]):
            if word and hashlib.sha256(word.encode()).hexdigest() in self._hashes:
                return match[0].replace(word, REDACTED)
        return match[0]


def _redact_match(match: re.Match[str]) -> str:
    value = match.groupdict().get("value")
    return REDACTED if value is None else match[0].replace(value, REDACTED)


def private_key_lines(pem: str) -> list[str]:
    """Return each line of the private keys in a PEM text, and each key without line breaks."""
    secrets = []
    for block in _KEY_BLOCK.findall(pem):
        lines = [line.strip() for line in block.splitlines() if not line.startswith("-----")]
        secrets += [*lines, "".join(lines)]
    return [secret for secret in secrets if secret]

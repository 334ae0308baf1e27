"""Time-based one-time codes (TOTP, RFC 6238), as every authenticator app makes them: SHA-1, 6 digits, 30 seconds.

These functions know no table, so operators and tenants share them. A secret is text in base32.
"""

from __future__ import annotations

import base64
import hmac
import unicodedata
from typing import Final
from urllib.parse import quote

from girginosvm.core.clock import RandomSource

STEP_MS: Final = 30_000
DIGITS: Final = 6
_SECRET_BYTES: Final = 20  # RFC 4226, section 4
# The codes of this many steps before and after the present one are accepted, for slow typing and inexact clocks.
_TOLERATED_STEPS: Final = 1


def new_secret(random_source: RandomSource) -> str:
    """Return a new secret. Store it encrypted."""
    return base64.b32encode(random_source.random_bytes(_SECRET_BYTES)).decode()


def otpauth_uri(secret: str, *, account: str, issuer: str) -> str:
    """Return the URI from which an app takes the secret. The app shows ``issuer`` and ``account`` beside the code."""
    # A colon separates the two names, and apps split at the first one even if it is escaped.
    issuer, account = (quote(name.replace(":", " "), safe="@") for name in (issuer, account))
    return f"otpauth://totp/{issuer}:{account}?secret={secret}&issuer={issuer}"


def qr_code_image(uri: str) -> str:
    """Return the QR code of ``uri`` as a ``data:`` URI for an ``<img>``. It is black on white in every theme."""
    import segno  # only needed while a second factor is set up

    return segno.make_qr(uri, error="m").png_data_uri(scale=5, border=4)


def normalize(typed: str) -> str:
    """Return a code without the spaces and hyphens that apps and people put into it, and with ASCII digits."""
    text = unicodedata.normalize("NFKC", typed)
    return "".join(letter for letter in text if unicodedata.category(letter) not in ("Zs", "Pd", "Cc", "Cf"))


def code_at(secret: str, step: int) -> str:
    """Return the code of a time step, which is the time since 1970 divided by ``STEP_MS``."""
    from cryptography.hazmat.primitives.hashes import SHA1  # slow to import
    from cryptography.hazmat.primitives.twofactor.hotp import HOTP

    return HOTP(base64.b32decode(secret), DIGITS, SHA1()).generate(step).decode()


def matching_step(secret: str, typed: str, *, wall_ms: int, last_step: int = 0) -> int | None:
    """Return the time step of a correct code, or None if the code is wrong or not newer than ``last_step``.

    The caller stores the step with a command whose ``apply`` compares it with the stored one again. Only that makes a
    code work once in the whole cluster.
    """
    code = normalize(typed).encode("utf-8", "replace")
    present = wall_ms // STEP_MS
    steps = range(max(last_step + 1, present - _TOLERATED_STEPS), present + _TOLERATED_STEPS + 1)
    return max((step for step in steps if hmac.compare_digest(code_at(secret, step).encode(), code)), default=None)

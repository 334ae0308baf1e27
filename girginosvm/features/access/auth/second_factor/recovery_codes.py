"""Recovery codes, each of which replaces the code of the authenticator app once.

A code has 120 random bits, so its SHA-256 can be stored without a salt (OWASP ASVS 5.0, 6.5.2). These functions know no
table, so operators and tenants share them.
"""

from __future__ import annotations

import hashlib
from typing import Final

from girginosvm.core.clock import RandomSource
from girginosvm.features.access.auth.second_factor import totp

COUNT: Final = 10
# Crockford's base32, which leaves out the letters that look like digits.
_ALPHABET: Final = "0123456789abcdefghjkmnpqrstvwxyz"
_LOOKALIKES: Final = str.maketrans("oOiIlL\N{LATIN SMALL LETTER DOTLESS I}İ", "00111111")
_LENGTH: Final = 24
_GROUP_LENGTH: Final = 6


def new_codes(random_source: RandomSource) -> tuple[str, ...]:
    """Return ten new codes. Show them once, and store only their ``digest``."""
    return tuple(_new_code(random_source) for _ in range(COUNT))


def digest(typed: str) -> str:
    """Return the hash under which a code is stored. Letter case, spaces and hyphens do not change it."""
    code = totp.normalize(typed).translate(_LOOKALIKES).lower()
    return hashlib.sha256(code.encode("utf-8", "replace")).hexdigest()


def _new_code(random_source: RandomSource) -> str:
    code = "".join(_ALPHABET[byte % len(_ALPHABET)] for byte in random_source.random_bytes(_LENGTH))
    return "-".join(code[start : start + _GROUP_LENGTH] for start in range(0, _LENGTH, _GROUP_LENGTH))

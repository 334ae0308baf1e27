"""Hashes the passwords of tenants with argon2id.

The users of several customers can have the same e-mail address. Their hashes share one salt, so that a sign-in takes
one computation however many of them there are: its duration does not reveal that another customer has the address.
"""

from __future__ import annotations

import base64
import hmac
import unicodedata
from collections.abc import Sequence
from functools import cache
from typing import TYPE_CHECKING

from girginosvm.features.tenants.tenant.records import TenantUser

if TYPE_CHECKING:
    from argon2 import PasswordHasher


@cache
def hasher() -> PasswordHasher:
    """Return the hasher for new passwords, with the costs of the second recommendation of RFC 9106.

    It uses one thread instead of four, so that sign-ins from the internet occupy at most one core of a center.
    """
    from argon2 import PasswordHasher  # slow to import

    return PasswordHasher(parallelism=1)


def hash_password(password: str, namesakes: Sequence[TenantUser]) -> str:
    """Return the hash of a password. ``namesakes`` are the users who have the same e-mail address and a password."""
    return hasher().hash(_normalize(password), salt=_salt_of(namesakes[0].password_hash) if namesakes else None)


def matching_users(password: str, users: Sequence[TenantUser]) -> list[TenantUser]:
    """Return those of the users who have this password. Without any users, it takes just as long."""
    from argon2 import PasswordHasher, extract_parameters

    if not users:
        hash_password(password, ())
    computed: dict[str, str] = {}  # by costs and salt
    matches = []
    for user in users:
        stored = user.password_hash
        settings = stored.rpartition("$")[0]
        if settings not in computed:
            same_costs = PasswordHasher.from_parameters(extract_parameters(stored))
            computed[settings] = same_costs.hash(_normalize(password), salt=_salt_of(stored))
        if hmac.compare_digest(computed[settings], stored):
            matches.append(user)
    return matches


def _salt_of(password_hash: str) -> bytes:
    return base64.b64decode(password_hash.split("$")[-2] + "==")


def _normalize(password: str) -> str:
    """Keyboards differ in whether they send a letter and its accent as one character or as two."""
    return unicodedata.normalize("NFC", password)

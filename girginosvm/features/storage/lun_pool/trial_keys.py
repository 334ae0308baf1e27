"""The keys with which nodes register at a LUN that has no pool. Their form tells them from the keys of others."""

from __future__ import annotations

import hashlib
from typing import Final

_ANY_TRIAL: Final = "0x747269"  # "tri"


def _digits(text: str, count: int) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:count]


def own_prefix(incarnation: str) -> str:
    """Return how the trial keys of this cluster begin."""
    return _ANY_TRIAL + _digits(incarnation, 4)


def trial_key(incarnation: str, node: str) -> str:
    """Return the trial key of a node."""
    return own_prefix(incarnation) + _digits(node, 6)


def is_trial_key(key: str) -> bool:
    """Return whether a key belongs to a trial of any cluster."""
    return key.startswith(_ANY_TRIAL)

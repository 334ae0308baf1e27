"""REST answers about safeguards."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.features.cluster.safeguard.catalogue import SafeguardName


class SafeguardState(msgspec.Struct, frozen=True, kw_only=True):
    """A stricter rule. ``state`` is `unavailable` until the cluster has the feature level ``level``; the rule does not
    hold then. ``rule`` says what holds while it is on, and ``risk`` what can happen while it is off."""

    name: SafeguardName
    state: Literal["on", "off", "unavailable"]
    level: int
    rule: str
    risk: str


class Safeguards(msgspec.Struct, frozen=True):
    """All safeguards of this release."""

    items: list[SafeguardState]

"""REST answers of the checklist."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.features.cluster.safeguard.catalogue import SafeguardName

LineName = Literal[
    "image",
    "network",
    "first-vm",
    "backups",
    "center-backup",
    "recovery-key",
    "restore-test",
    "alerts",
    "failover",
    "second-factor",
    "acceptance-test",
    "deletion-delay",
    "key-rotation",
    "strict-contracts",
    "default-quota",
    SafeguardName,
]
LineState = Literal["ok", "open", "running", "unknown", "not-applicable", "dismissed"]


class ChecklistDismissal(msgspec.Struct, frozen=True):
    """Who has dismissed a line, when, and why."""

    by: str
    at: str
    reason: str


class ChecklistLine(msgspec.Struct, frozen=True, kw_only=True):
    """One protection. ``state``: `ok` if it protects now, `open` if it does not, `running` while work that may end in
    `ok` is under way, `unknown`, `not-applicable`, or `dismissed`. ``says`` describes it in English; ``code`` and
    ``values`` are the same for translation. ``next`` is the command for the next step. ``step`` names that step for a
    program, and ``subject`` the object that it concerns."""

    name: LineName
    state: LineState
    says: str
    next: str = ""
    code: str
    values: dict[str, str | int] = {}
    step: str = ""
    subject: str = ""
    dismissal: ChecklistDismissal | None = None


class Checklist(msgspec.Struct, frozen=True, kw_only=True):
    """All lines, in the order in which they are best done. ``open``: how many are open, running or unknown."""

    open: int
    checklist: list[ChecklistLine]

"""The answers about updates."""

from __future__ import annotations

import msgspec

from girginosvm.core.texts.messages import Message


class NodeProgress(msgspec.Struct, frozen=True, kw_only=True):
    """A node in an update.

    ``state``: pending (it has not checked the release yet), ready (it waits for its turn), turn, done, failed or
    skipped; empty if it has no part in the last update. ``step`` says what it is doing. ``why`` is the error, and
    ``why_said`` the same for translation.
    """

    id: str
    name: str
    release: str
    state: str = ""
    step: str = ""
    reachable: bool = True
    code: str = ""
    why: str = ""
    why_said: Message | None = None
    changed_at: str | None = None


class UpdateStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The last update.

    ``state``: none, checking, installing, stopped, installed (it waits for its confirmation), confirmed, rolled-back or
    abandoned. With ``rollback`` the nodes go from ``to_release`` back to ``from_release``. ``why`` is the error with
    the code ``code``, or without a code what the next turn waits for. ``backup`` names the archive of the center.
    It confirms itself at ``held_until`` if all nodes are updated and reachable then; with ``hold`` it never does.
    """

    state: str
    id: str = ""
    rollback: bool = False
    from_release: str = ""
    to_release: str = ""
    sha256: str = ""
    code: str = ""
    why: str = ""
    why_said: Message | None = None
    backup: str = ""
    level: int
    level_held: bool = False
    held_until: str | None = None
    hold: bool = False
    can_roll_back: bool = False
    mirror: str = ""
    started_at: str | None = None
    nodes: list[NodeProgress]


class PlannedTurn(msgspec.Struct, frozen=True, kw_only=True):
    """A node that gets a turn. ``role``: observer, voter or leader."""

    name: str
    role: str
    release: str


class UpdatePlan(msgspec.Struct, frozen=True, kw_only=True):
    """What `update apply` does, with the turns in their order. ``id`` is empty after a dry run.

    ``notes`` say what users will notice, and ``notes_said`` are the same for translation.
    """

    id: str
    from_release: str
    to_release: str
    sha256: str
    size_bytes: int
    notes: list[str]
    notes_said: list[Message]
    turns: list[PlannedTurn]


class UpdateChanged(msgspec.Struct, frozen=True, kw_only=True):
    """The state of the update after a request."""

    id: str
    state: str
    from_release: str
    to_release: str


class OfferedRelease(msgspec.Struct, frozen=True, kw_only=True):
    """A release on the mirror."""

    release: str
    size_bytes: int
    sha256: str


class UpdateCheck(msgspec.Struct, frozen=True, kw_only=True):
    """``installed`` is the oldest release among the nodes. ``available`` is the one that `update apply` would install;
    it is empty without a newer one, or without a mirror."""

    installed: str
    mirror: str
    available: str = ""
    list_expires_at: str | None = None
    newer_releases: list[OfferedRelease] = []


class UploadedBundle(msgspec.Struct, frozen=True, kw_only=True):
    """A verified bundle on this node. Pass ``bundle``, its checksum, to `POST /v1/update/apply` on the same node."""

    bundle: str
    release: str
    size_bytes: int

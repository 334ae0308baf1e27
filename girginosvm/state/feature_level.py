"""The active feature level of the cluster: a value in the database that only a log entry changes.

``core.feature_levels`` describes when it may rise. It is part of every snapshot and every fingerprint. What needs a
higher level than this release supports is refused: such a database is not opened, such a snapshot not installed, such
an entry not applied.
"""

from __future__ import annotations

import apsw

from girginosvm.core.codec import Envelope
from girginosvm.core.errors import Conflict
from girginosvm.core.log_entries import UpgradeRequired
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.sqlite import fetch_all


def active_level(db: apsw.Connection) -> int:
    """The active feature level."""
    return int(fetch_all(db, "SELECT feature_level FROM machine_state")[0]["feature_level"])


def check_supported(db: apsw.Connection, supported: int) -> None:
    """Raise Conflict ``level-newer`` if the database has a higher level than this release supports."""
    active = active_level(db)
    if active > supported:
        raise Conflict(
            "level-newer",
            phrase(
                "the database has feature level {active}, but this release supports only {supported}",
                active=active,
                supported=supported,
            ),
            hint=phrase("install the newer release again"),
        )


def check_required_level(envelope: Envelope, active: int) -> None:
    """Raise Conflict ``level-low`` if a command needs a higher level than the active one.

    All nodes decide the same, whether they know the command or not.
    """
    if envelope.feature_level > active:
        raise Conflict(
            "level-low",
            phrase(
                "{command} version {version} requires feature level {feature_level}, but the cluster has level "
                "{active}",
                command=envelope.name,
                version=envelope.version,
                feature_level=envelope.feature_level,
                active=active,
            ),
        )


def raise_to(db: apsw.Connection, level: int, supported: int) -> None:
    """Set the active level. Raises UpgradeRequired if this release does not support it."""
    if level > supported:
        raise UpgradeRequired(
            f"the cluster has feature level {level}, but this release supports only {supported}: upgrade this node"
        )
    db.execute("UPDATE machine_state SET feature_level = ?", (level,))

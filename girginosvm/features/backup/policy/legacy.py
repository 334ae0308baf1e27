"""What backup policies do differently below feature level 4. Old log entries must give the same rows."""

from girginosvm.features.backup.policy.records import Settings
from girginosvm.features.backup.policy.retention import Dating, by_own_time
from girginosvm.state.tx import Tx


def datings(tx: Tx, settings: Settings) -> list[Dating]:
    """Count each backup only for the day on which it was made."""
    return [by_own_time]


def defaults(tx: Tx, settings: Settings, *, keeps_last: bool) -> Settings:
    """Store nothing about the counting of days in a new policy."""
    return settings

"""What backup policies do differently at lower feature levels. Old log entries must give the same rows."""

import msgspec

from girginosvm.features.backup.policy.fields import PolicyFields
from girginosvm.features.backup.policy.records import Policy, Selection, Settings
from girginosvm.features.backup.policy.retention import Dating, by_own_time
from girginosvm.features.shared.selector import Match
from girginosvm.state.records import Database


def datings(db: Database, settings: Settings) -> list[Dating]:
    """Count each backup only for the day on which it was made."""
    return [by_own_time]


def defaults(db: Database, settings: Settings, *, keeps_last: bool) -> Settings:
    """Store nothing about the counting of days in a new policy."""
    return settings


def without_inherited(db: Database, old: Policy, destination: str, settings: Settings, index: int) -> Settings:
    """Apply the retention to all backups of the policy at a destination that it gets."""
    return settings


def without_match(
    db: Database, request: PolicyFields, before: Selection, *, is_replaced: bool
) -> Match | msgspec.UnsetType:
    """Store nothing about how conditions combine: one of them is enough, and the letter case of tags matters."""
    return msgspec.UNSET

"""What updates do differently below feature level 4. Both releases of an update must give the same rows."""

from girginosvm.features.administration.update.records import OPEN, Update
from girginosvm.state.records import Database


def can_roll_back(db: Database, update: Update) -> bool:
    """Allow a rollback only until the update has ended, whatever the level is."""
    return update.state in OPEN

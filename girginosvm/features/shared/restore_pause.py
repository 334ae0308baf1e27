"""Tells whether the cluster was restored from a backup of the center, and whether a user has confirmed that yet.

Until then, nothing that the old database has planned may run: schedules, backup policies, and deletions of backups.
A reconciler that waits for the confirmation watches the table ``cluster_restore``.
"""

from girginosvm.state.records import Database


def is_paused(db: Database) -> bool:
    """Return whether a restore of the center waits for its confirmation."""
    return db.one("SELECT 1 FROM cluster_restore WHERE confirmed_at_ms = 0") is not None


def restored_at_ms(db: Database) -> int:
    """Return when the center was last restored, or 0 if it never was."""
    return db.value("SELECT restored_at_ms FROM cluster_restore") or 0


def restored_at_index(db: Database) -> int:
    """Return the log index of the last restore of the center, or 0 if there was none."""
    return db.value("SELECT created_index FROM cluster_restore") or 0


def present_line(db: Database) -> int:
    """Return the line of the cluster, which its backups name: the second of its last restore, or 0 for the original."""
    return restored_at_ms(db) // 1000


def is_rehearsal(db: Database) -> bool:
    """Return whether the cluster was restored for practice. It then sends nothing in the name of its original."""
    return db.has_table("rehearsal") and db.one("SELECT 1 FROM rehearsal") is not None

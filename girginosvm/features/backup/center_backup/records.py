"""The rows of the center's backups."""

from typing import Final, Literal

from girginosvm.state.records import Database, Record

# The files of a former member are out of reach, and its work never ends.
_IS_CURRENT: Final = "(node NOT IN (SELECT id FROM member_gone) OR (destination <> '' AND state <> 'running'))"


class StoredBackup(Record, frozen=True, kw_only=True):
    """An archive on a destination, or in the directory of ``node`` if ``destination`` is empty.

    ``cluster`` is empty until the node has written the archive. ``keep``: how many backups of its policy stay when it
    is complete; 0 for all. ``taken_at_ms`` is 0 for an archive that a user has named, and that may not exist.
    """

    id: str
    name: str
    cluster: str
    destination: str
    node: str
    policy: str
    keep: int
    daily: bool
    state: Literal["running", "ready", "deleting"]
    operation: str
    taken_at_ms: int
    size_bytes: int
    release: str


def select_backups(db: Database, condition: str = "true", *values: str) -> list[StoredBackup]:
    """Return the backups that meet an SQL condition, the newest first."""
    sql = f"SELECT * FROM center_backup WHERE {_IS_CURRENT} AND ({condition}) ORDER BY taken_at_ms DESC, id"
    return db.load(StoredBackup, sql, values)


def newest_backup_ms(db: Database, cluster: str) -> int | None:
    """Return when the newest complete backup of this cluster was taken, wherever it is."""
    sql = f"SELECT max(taken_at_ms) FROM center_backup WHERE {_IS_CURRENT} AND state = 'ready' AND cluster = ?"
    taken_at_ms: int | None = db.value(sql, (cluster,))
    return taken_at_ms

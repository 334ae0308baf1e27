"""Tells the backups of a cluster from those of a rehearsal, or of any other cluster that was restored from it.

A restored cluster has the ID of its original, and writes into the same repositories. So each restore of the center
begins a *line*, which is named after its time, and each backup and archive names the line that has written it.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import Final, Literal

import msgspec

from girginosvm.core.backup.archives import overlapping_lines
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.destination.state import unreadable_destinations
from girginosvm.features.shared.restore_pause import present_line
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.records import Database, Record
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx, founding_incarnation
from girginosvm.state.versions import since

# What to do with a newer backup of another line: refuse the VM, take an older backup, or take that one.
OtherLines = Literal["refuse", "skip", "use"]
# If the original of a new line still runs, it has made a backup by the end of this time.
_DOUBT_MS: Final = 2 * 86_400_000
_HAS_MISSED_SCAN: Final = "destination IN (SELECT destination FROM scan_result WHERE NOT has_answered)"


@since(level=5, before=lambda db: _HAS_MISSED_SCAN)
def _is_silent_sql(db: Database) -> str:
    """Return the condition for the backups at destinations that cannot be read. An ID has no quotation mark."""
    return "destination IN ('', '{}')".format("', '".join(unreadable_destinations(db)))


def line_name(line_s: int | None) -> str:
    """Return `original`, the time of the restore that has begun a line, or an empty text if the line is unknown."""
    return "" if line_s is None else f"{rfc3339(1000 * line_s)[:19]}Z" if line_s else "original"


def own_cluster(db: Database) -> str:
    """Return the ID that the backups of this cluster have."""
    return founding_incarnation(db.value("SELECT incarnation FROM machine_state"))


def record_ancestor(tx: Tx, line_s: int) -> None:
    """Record the line of the archive that was restored. It can be repeated."""
    tx.execute("UPDATE line_ancestor SET until_ms = ? WHERE until_ms = 0 AND line_s <> ?", (1000 * line_s, line_s))
    tx.execute("INSERT OR REPLACE INTO line_ancestor VALUES (?, 0)", (line_s,))


@since(level=4)
def record_backup(tx: Tx, cluster: str, line_s: int | None, taken_at_ms: int) -> None:
    """Record that a line of a cluster was at work at this time."""
    if line_s is not None:
        tx.execute(
            "INSERT INTO line_seen VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET last_ms = max(last_ms, excluded.last_ms)",
            (cluster, line_s, taken_at_ms),
        )


class NewestBackup(Record, frozen=True, kw_only=True):
    """An intact backup of a VM. ``line_s`` is None if release 0.3.0 has written it."""

    id: str
    cluster: str
    vm_name: str
    project: str
    taken_at_ms: int
    line_s: int | None


class Lines:
    """What one state of the database says about lines. With ``before_ms``, only older backups are chosen."""

    def __init__(self, db: Database, before_ms: int = 0) -> None:
        self._db, self.before_ms = db, before_ms
        self._cluster = own_cluster(db)
        self._own = db.mapping("SELECT line_s, until_ms FROM line_ancestor ORDER BY line_s") | {present_line(db): 0}
        seen = db.all("SELECT cluster, line_s, last_ms FROM line_seen ORDER BY cluster, line_s")
        self._doubted = overlapping_lines((row["cluster"], row["line_s"], row["last_ms"]) for row in seen) | {
            (row["cluster"], row["line_s"])
            for older, row in itertools.pairwise(seen)
            if older["cluster"] == row["cluster"] and row["last_ms"] < 1000 * row["line_s"] + _DOUBT_MS
        }

    def is_other(self, cluster: str, line_s: int | None, taken_at_ms: int) -> bool:
        """Return whether a backup may have the data of a rehearsal.

        The cluster knows which lines it comes from. Of another one it doubts a line that has run beside an older one,
        or that is too young to tell.
        """
        if line_s is None:
            return False
        if cluster != self._cluster:
            return (cluster, line_s) in self._doubted
        return line_s not in self._own or 0 < self._own[line_s] < taken_at_ms

    def newest(
        self, vm: str, destination: str = "", clusters: Sequence[str] = ()
    ) -> tuple[NewestBackup | None, NewestBackup | None]:
        """Return the newest intact backup of a VM that is of no other line, and a newer one that is.

        With ``clusters``, their backups at all destinations count, and ``destination`` is only preferred. Those at a
        destination that cannot be read come last: it may be lost with its site.
        """
        other = None
        for backup in self._backups(vm, destination, clusters, f"AND damage = '' ORDER BY {self._is_silent},"):
            if not self.is_other(backup.cluster, backup.line_s, backup.taken_at_ms):
                return backup, other
            other = other or backup
        return None, other

    @cached_property
    def _is_silent(self) -> str:
        return _is_silent_sql(self._db)

    def last_listed(self, vm: str, destination: str = "", clusters: Sequence[str] = ()) -> NewestBackup | None:
        """Return the newest backup of a VM that is of no other line, even if it cannot be read."""
        backups = self._backups(vm, destination, clusters, "ORDER BY")
        return next((each for each in backups if not self.is_other(each.cluster, each.line_s, each.taken_at_ms)), None)

    def _backups(self, vm: str, destination: str, clusters: Sequence[str], order: str) -> Iterable[NewestBackup]:
        ids = self._db.column(
            "SELECT id FROM vm_backup INDEXED BY vm_backup_vm WHERE vm = ?1 AND deleter = '' AND taken_at_ms < ?3 "
            "AND iif(?4 = '[]', ?2 IN ('', destination), cluster IN (SELECT value FROM json_each(?4))) "
            f"{order} taken_at_ms DESC, destination <> ?2, id DESC",
            (vm, destination, self.before_ms or 2**62, msgspec.json.encode(clusters).decode()),
        )
        sql = (
            "SELECT id, cluster, vm_name, project, taken_at_ms, spec ->> 'line_s' AS line_s FROM vm_backup WHERE id = ?"
        )
        return (row for backup in ids for row in self._db.load(NewestBackup, sql, (backup,)))


def other_line_text(line_s: int | None) -> Message:
    """Return the reason to doubt a backup of another line."""
    return phrase("another line of the cluster has written it ({line}), perhaps a rehearsal", line=line_name(line_s))


def with_lines(db: Database, rows: list[Row]) -> list[Row]:
    """Return rows of the list of backups with ``line`` and ``other_line``."""
    if not rows:
        return rows
    sql = "SELECT id, spec ->> 'line_s' AS line_s FROM vm_backup WHERE id IN (SELECT value FROM json_each(?))"
    found, lines = db.mapping(sql, (msgspec.json.encode([row["id"] for row in rows]).decode(),)), Lines(db)
    return [
        row | {"line": line_name(line_s), "other_line": lines.is_other(row["cluster"], line_s, row["taken_at_ms"])}
        for row in rows
        for line_s in (found.get(row["id"]),)
    ]

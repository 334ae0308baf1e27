"""Decides from the reported digests whose database differs. No command depends on this, so a release may change it."""

from __future__ import annotations

from collections import defaultdict
from typing import Final, Literal

import msgspec

from girginosvm.state.records import Database

_MIN_INTERVAL_MS: Final = 3_600_000
_INTERVAL_PER_MEMBER_MS: Final = 60_000  # so that the reports of all members add at most one log entry a minute
# A comparison counts after this time, even without all reports. The first few alone could give a wrong verdict.
REPORT_WAIT_MS: Final = 300_000
_MEMBERS: Final = "SELECT id, name FROM member WHERE state = 'member' ORDER BY name"


class Verdict(msgspec.Struct, frozen=True, kw_only=True):
    """The result for one member of the last comparison that it took part in. Other members are named by their names.

    ``state`` is ``equal`` for the copies that more than half of the compared members have, ``odd`` for the others, and
    ``undecided`` for all if there is no such majority.
    """

    name: str
    state: Literal["equal", "odd", "undecided"]
    at_ms: int
    compared: tuple[str, ...]  # with this member
    majority: tuple[str, ...]
    tables: tuple[str, ...]  # that differ from those of the majority; without one, between any two copies


def interval_ms(db: Database) -> int:
    """Return the time between two comparisons."""
    return max(_MIN_INTERVAL_MS, _INTERVAL_PER_MEMBER_MS * len(db.mapping(_MEMBERS)))


def is_due(db: Database, now_ms: int) -> bool:
    """Return whether the leader should start a comparison."""
    if not db.has_table("comparison") or len(db.mapping(_MEMBERS)) < 2:
        return False
    started_ms = db.value("SELECT at_ms FROM comparison")
    return started_ms is None or now_ms - started_ms >= interval_ms(db)


def load_verdicts(db: Database, now_ms: int) -> dict[str, Verdict]:
    """Return the verdicts by member ID. A member whose database was never compared with another one has none."""
    names = db.mapping(_MEMBERS)
    comparisons: dict[tuple[int, int], dict[str, str]] = defaultdict(dict)
    for row in db.all("SELECT * FROM comparison_report ORDER BY log_index, member"):
        if row["member"] in names:
            comparisons[row["log_index"], row["at_ms"]][row["member"]] = row["digest"]
    running = db.value("SELECT log_index FROM comparison WHERE at_ms > ?", (now_ms - REPORT_WAIT_MS,))
    verdicts: dict[str, Verdict] = {}
    for (index, at_ms), digests in comparisons.items():
        if len(digests) > 1 and (index != running or len(digests) == len(names)):
            verdicts |= _judge(db, at_ms, digests, names)
    return verdicts


def _judge(db: Database, at_ms: int, digests: dict[str, str], names: dict[str, str]) -> dict[str, Verdict]:
    groups: dict[str, list[str]] = defaultdict(list)
    for member, digest in digests.items():
        groups[digest].append(member)
    common = next((digest for digest, members in groups.items() if 2 * len(members) > len(digests)), None)
    compared = tuple(sorted(names[member] for member in digests))
    majority = tuple(sorted(names[member] for member in groups[common])) if common else ()
    undecided_tables = () if common else _differing_tables(db, *groups)
    verdicts = {}
    for digest, members in groups.items():
        state: Literal["equal", "odd", "undecided"] = "equal" if digest == common else "odd" if common else "undecided"
        tables = _differing_tables(db, digest, common) if common and digest != common else undecided_tables
        for member in members:
            verdicts[member] = Verdict(
                name=names[member], state=state, at_ms=at_ms, compared=compared, majority=majority, tables=tables
            )
    return verdicts


def _differing_tables(db: Database, *digests: str) -> tuple[str, ...]:
    sql = "SELECT tables FROM comparison_content WHERE digest = ?"
    contents = [msgspec.json.decode(db.value(sql, (digest,)) or "{}", type=dict[str, str]) for digest in digests]
    tables = {table for content in contents for table in content}
    return tuple(sorted(table for table in tables if len({content.get(table) for content in contents}) > 1))

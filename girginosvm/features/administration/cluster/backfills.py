"""Runs the backfills of schema changes, one batch for each log entry, so that other entries are applied in between."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.registry import Backfill
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


def unfinished_backfills(db: Database, backfills: dict[str, Backfill]) -> list[str]:
    """Return the schema changes that have run and whose backfill has not ended, in the order of ``backfills``."""
    sql = "SELECT room || '.' || number FROM migration EXCEPT SELECT step FROM backfill WHERE is_done ORDER BY 1"
    steps = set(db.column(sql))
    return [step for step in backfills if step in steps]


@action(
    "POST /v1/cluster/backfill",
    permission="cluster.report",
    summary="Bring the next rows into the form of the feature level",
    audit="continue a schema change",
    response=dict[str, str],
    levels=(4,),
)
class ContinueBackfill(Command, frozen=True, kw_only=True):
    """The leader repeats this after the feature level was raised, until no schema change has rows left."""

    rows: Annotated[int, field("Number of rows in this batch.", ge=1, le=1000)] = 200

    def apply(self, tx: Tx) -> dict[str, str]:
        steps = unfinished_backfills(tx, tx.backfills)
        if not steps:
            return {"step": ""}
        step, backfill = steps[0], tx.backfills[steps[0]]
        last_key = msgspec.json.decode(tx.value("SELECT last_key FROM backfill WHERE step = ?", (step,)) or "null")
        if keys := tx.next_keys(backfill.table, backfill.key, after=last_key, limit=self.rows):
            last_key = keys[-1]
            tx.execute(backfill.sql, (keys[0], last_key))
        row = (step, msgspec.json.encode(last_key).decode(), len(keys) < self.rows)
        tx.execute("INSERT OR REPLACE INTO backfill VALUES (?, ?, ?)", row)
        return {"step": step}

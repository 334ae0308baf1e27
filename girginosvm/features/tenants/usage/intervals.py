"""Keeps an open usage interval for each object, and begins a new one when a command has changed what it uses."""

from __future__ import annotations

from collections import defaultdict
from typing import Final

import msgspec

from girginosvm.core.action import Command
from girginosvm.features.access.quota import service as quotas
from girginosvm.features.access.quota.records import Owner, Resource
from girginosvm.features.tenants.usage import admission, present
from girginosvm.features.tenants.usage.billed import use_of_changed
from girginosvm.features.tenants.usage.present import Use
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

OPEN_MS: Final = present.OPEN_MS
DAY_MS: Final = 86_400_000
RETENTION_MS: Final = 400 * DAY_MS


def record_changes(tx: Tx, command: Command) -> None:
    """Bring the intervals and the quotas up to date with what a command has changed. Raises ``quota-exceeded``."""
    open_intervals = tx.load(
        Use,
        "SELECT i.*, ifnull(d.mappings, '') AS device_mappings FROM usage_change c "
        "CROSS JOIN usage_interval i ON i.object = c.object AND i.until_ms = ? "
        "LEFT JOIN usage_device d ON d.object = i.object AND d.from_ms = i.from_ms ORDER BY c.kind, c.object",
        (OPEN_MS,),
    )
    before, after = {use.object: use for use in open_intervals}, use_of_changed(tx)
    tx.execute("DELETE FROM usage_change WHERE true")
    ended = [use for use in before.values() if use != after.get(use.object)]
    begun = [use for use in after.values() if use != before.get(use.object)]
    admission.check_changes(tx, command, before, begun)
    quotas.change_use(tx, command, _differences(ended, begun))
    for use in ended:
        _end_interval(tx, use.object)
    for use in begun:
        _begin_interval(tx, use)
    if ended:
        _delete_expired(tx, 2 * len(ended))


def last_use(db: Database, object_id: str) -> Use | None:
    """Return the open interval of an object, or the last one if the object is gone."""
    return db.load_one(
        Use, "SELECT * FROM usage_interval WHERE object = ? ORDER BY until_ms DESC LIMIT 1", (object_id,)
    )


def _differences(ended: list[Use], begun: list[Use]) -> dict[tuple[Owner, Resource], int]:
    differences: defaultdict[tuple[Owner, Resource], int] = defaultdict(int)
    for sign, uses in ((-1, ended), (1, begun)):
        for use in uses:
            for owner in filter(any, (Owner(customer=use.customer), Owner(project=use.project))):
                for resource, amount in use.amounts().items():
                    differences[owner, resource] += sign * amount
    return differences


def _begin_interval(tx: Tx, use: Use) -> None:
    columns = msgspec.structs.asdict(use)
    mappings = columns.pop("device_mappings")
    tx.insert("usage_interval", from_ms=tx.log_time_ms, until_ms=OPEN_MS, **columns)
    if mappings:
        tx.insert(
            "usage_device", object=use.object, from_ms=tx.log_time_ms, devices=len(mappings.split()), mappings=mappings
        )


def _end_interval(tx: Tx, object_id: str) -> None:
    """End the open interval of an object. One that would have no length is deleted."""
    is_open = f"object = ?1 AND until_ms = {OPEN_MS}"
    sql = f"UPDATE OR REPLACE usage_interval SET until_ms = ?2 WHERE {is_open} AND from_ms < ?2"
    if not tx.execute(sql, (object_id, tx.log_time_ms)):
        tx.execute(f"DELETE FROM usage_interval WHERE {is_open}", (object_id,))


def _delete_expired(tx: Tx, limit: int) -> None:
    """Delete the oldest expired intervals. More go than have just ended, so the table needs no other pruning."""
    tx.execute(
        "DELETE FROM usage_interval WHERE (until_ms, object) IN "
        "(SELECT until_ms, object FROM usage_interval WHERE until_ms < ? ORDER BY until_ms, object LIMIT ?)",
        (tx.log_time_ms - RETENTION_MS, limit),
    )

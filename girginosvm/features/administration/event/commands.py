"""Commands that set how long events and operations are kept, and that delete old ones."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text, message
from girginosvm.features.administration.event import service
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.network.network import service as networks
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.event_chain import PRUNED
from girginosvm.state.tx import Tx


@action(
    "POST /v1/events/prune",
    permission="event.report",
    summary="Delete the oldest events and operations",
    audit="delete old events and operations",
    response=dict[str, int],
)
class PruneHistory(Command, frozen=True, kw_only=True):
    """Sent by the leader. Deletes one batch of each. Entries of the last two days are always kept."""

    events_before_ms: Annotated[int, field("Delete events before this time, in ms UTC; 0: none.", ge=0)] = 0
    operations_before_ms: Annotated[
        int, field("Delete operations that ended before this time, in ms UTC; 0: none.", ge=0)
    ] = 0

    def apply(self, tx: Tx) -> dict[str, int]:
        latest_ms = tx.log_time_ms - service.MIN_RETENTION_MS
        pruned = tx.prune_events(min(self.events_before_ms, latest_ms), service.PRUNE_BATCH)
        if pruned is not None:
            text = event_text("event.pruned", count=pruned.removed, until=rfc3339(pruned.timestamp_ms))
            tx.event(
                PRUNED,
                "event",
                "",
                text,
                entry=pruned.log_index,
                number=pruned.event_number,
                chain=pruned.hash_hex,
                events=pruned.total_removed,
            )
        networks.prune_history(tx, min(self.events_before_ms, latest_ms), service.PRUNE_BATCH)
        operation_count = operations.prune(tx, min(self.operations_before_ms, latest_ms), service.PRUNE_BATCH)
        if operation_count:
            text = event_text("operation.pruned", count=operation_count)
            tx.event("operation.pruned", "operation", "", text)
        return {"events": pruned.removed if pruned else 0, "operations": operation_count}


@action(
    "POST /v1/retention",
    cli="retention set",
    permission="event.retain",
    summary="Set how long events and operations are kept",
    audit="change the retention period",
    response=service.Retention,
    destructive=True,
    preview_path="/v1/retention",
    examples=(
        "girginosvm event retention set --event-days 730",
        "girginosvm event retention set --operation-days 30 --yes",
    ),
)
class SetRetention(Command, frozen=True, kw_only=True):
    """Older entries are deleted on all nodes and cannot be restored. Entries of the last two days are always kept. A
    value that you leave out does not change."""

    event_days: service.EventDays | None = None
    operation_days: service.OperationDays | None = None

    def apply(self, tx: Tx) -> service.Retention:
        old = service.retention(tx)
        changes = {"event_days": self.event_days, "operation_days": self.operation_days}
        new = msgspec.structs.replace(old, **{name: days for name, days in changes.items() if days is not None})
        if new != old:
            service.set_retention(tx, new)
            text = event_text(
                "event.retention",
                events=[_period(new.event_days)],
                operations=[_period(new.operation_days)],
                events_before=[_period(old.event_days)],
                operations_before=[_period(old.operation_days)],
            )
            tx.event("event.retention", "event", "", text, **msgspec.structs.asdict(new))
        return new


def _period(days: int) -> Message:
    return message("kept.days", count=days) if days else message("kept.always")

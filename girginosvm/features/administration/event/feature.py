"""The event log: what happened, who did it, and why."""

from typing import Final

from girginosvm.core.holdings import Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.administration.event import commands, queries, responses, schema

MANIFEST: Final = Feature(
    name="event",
    actions=(
        queries.ListEvents,
        queries.FollowEvents,
        queries.VerifyEvents,
        queries.ShowRetention,
        commands.PruneHistory,
        commands.SetRetention,
    ),
    schema=schema.CHANGES,
    holdings=(Holding("event", node=Keep()),),
    schema_names={responses.VerifyResult: "Verified"},
    admin_permissions=("event.retain",),
    event_messages={
        "event.retention": (
            "retention was changed: events {events}, completed operations {operations} (before: {events_before}, "
            "{operations_before})"
        ),
        "event.pruned": "{count} events until {until} were deleted at the end of their retention period",
        "command.refused": "a report was rejected: {why}",
    },
)

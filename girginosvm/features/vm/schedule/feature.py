"""The manifest of the feature ``schedule``."""

from typing import Any, Final

from girginosvm.core.holdings import BY_COMMAND, LEFT_OUT, Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.vm.schedule import commands, queries, schema
from girginosvm.features.vm.schedule.chore import SCHEDULES


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.shared.zone_data import add_zone_rules  # only the agent needs it

    return {commands.AddSchedule: add_zone_rules}


MANIFEST: Final = Feature(
    name="schedule",
    resolvers={"schedule": queries.find_id},
    object_names={"schedule": "SELECT id, id AS name FROM schedule"},
    actions=(
        queries.ListSchedules,
        queries.ListAllSchedules,
        commands.AddSchedule,
        commands.RemoveSchedule,
        commands.RunSchedule,
    ),
    handlers=_handlers,
    schema=schema.CHANGES,
    holdings=(
        Holding("schedule", vm=Delete(), clone=LEFT_OUT, join=BY_COMMAND, backup=BY_COMMAND, customer_change=Delete()),
        Holding(
            "schedule_zone",
            vm=Delete(),
            clone=LEFT_OUT,
            join=BY_COMMAND,
            backup=BY_COMMAND,
            customer_change=Delete(),
        ),
    ),
    reconcilers=SCHEDULES.reconcilers,
    event_messages={
        "schedule.added": "VM {name} got the schedule {what} at {cron}",
        "schedule.removed": "the schedule {what} at {cron} of VM {name} was deleted",
        "schedule.missed": "the scheduled {what} of VM {name} at {time} was missed",
        "schedule.failed": "the scheduled {what} of VM {name} was refused: {why}",
    },
)

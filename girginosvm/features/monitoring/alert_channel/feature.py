"""The manifest of the feature ``alert_channel``."""

from typing import Any, Final

from girginosvm.core.holdings import Call, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.monitoring.alert_channel import backup_reports, commands, deliveries, queries, requests, schema


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.monitoring.alert_channel.handlers import HANDLERS  # only the agent needs them

    return dict(HANDLERS)


MANIFEST: Final = Feature(
    name="alert_channel",
    resolvers={"channel": queries.find_id},
    object_names={"channel": "SELECT id, name FROM alert_channel"},
    actions=(
        queries.ListAlertChannels,
        queries.ShowAlertChannel,
        queries.ListAlertDeliveries,
        requests.AddAlertChannel,
        requests.SetAlertChannel,
        requests.CheckAlertChannel,
        requests.SendTestMessage,
        commands.StoreAlertChannel,
        commands.RemoveAlertChannel,
        deliveries.QueueAlertDelivery,
        deliveries.ReportAlertDelivery,
        deliveries.ReportAlertChannel,
        backup_reports.SetBackupReport,
        backup_reports.QueueBackupReport,
    ),
    schema=schema.CHANGES,
    holdings=(Holding("alert_channel", restore=Call(commands.begin_after_restore)),),
    handlers=_handlers,
    admin_permissions=("channel",),
    event_messages={
        "channel.added": "alert channel {name} was added",
        "channel.changed": "alert channel {name} was changed",
        "channel.removed": "alert channel {name} was removed",
        "channel.tested": "alert channel {name} was tested",
        "channel.report-set": "alert channel {name} gets the report on backups each day at {time} UTC",
        "channel.report-set.local": "alert channel {name} gets the report on backups each day at {time} in {zone}",
        "channel.report-ended": "alert channel {name} no longer gets the report on backups",
        "channel.failed": "alert channel {name} does not work: {why}",
        "channel.recovered": "alert channel {name} works again",
        "channel.gave-up": (
            "a message for alert channel {name} could not be delivered, and was dropped ({title}): {why}"
        ),
    },
)

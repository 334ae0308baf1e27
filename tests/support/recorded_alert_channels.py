"""The part of the recorded log in which messages for a channel are queued, refused, sent and given up."""

from __future__ import annotations

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.alert_channel import deliveries
from girginosvm.features.monitoring.alert_channel.backup_reports import QueueBackupReport, SetBackupReport
from girginosvm.features.monitoring.alert_channel.commands import RemoveAlertChannel, StoreAlertChannel
from girginosvm.features.monitoring.alert_channel.deliveries import Attempt, QueueAlertDelivery, ReportAlertDelivery
from girginosvm.features.monitoring.alert_channel.records import ChannelSettings, Topic, get_channel
from tests.support.log_recorder import LogRecorder

_ERROR = phrase("{text}", text="no route")


def record_alert_channels(log: LogRecorder) -> None:
    """The channel ``hook`` stays, with a pending message, for the restore of the center."""
    if log.engine.reader.level < 3:
        return
    settings = ChannelSettings(kind="webhook", origin="https://example.org", events=True)
    channel = log.run(StoreAlertChannel(name="new", settings=settings, secrets={"url": "one"}))["channel"]
    change = StoreAlertChannel(id=channel, revision=1, name="hook", settings=settings, secrets={"url": "two"})
    log.run(change)
    log.expect_refusal("channel-changed", change)

    def queue(topic: Topic) -> str:
        start = get_channel(log.engine.reader, channel).position(topic)
        end = start if topic == "alerts" else (start[0], start[1] + 1)
        command = QueueAlertDelivery(channel=channel, topic=topic, start=start, end=end, title="title", content="{}")
        return log.run(command)["delivery"]

    sent = queue("events")
    for attempt in (Attempt(_ERROR), Attempt(_ERROR, is_refused=True, settled=("ops@example.org",)), Attempt()):
        log.run(ReportAlertDelivery(delivery=sent, attempt=attempt))
    for _ in range(deliveries.MAX_PENDING + 1):
        queue("alerts")
    for error in (_ERROR, None):
        log.run(deliveries.ReportAlertChannel(channel=channel, error=error, is_test=True))
    if log.engine.reader.level >= 4:
        settings = ChannelSettings(kind="webhook", origin="https://api.telegram.org", format="telegram")
        log.run(SetBackupReport(channel=channel, at="off"))
        log.run(SetBackupReport(channel=channel))
        if log.engine.reader.level >= 5:
            log.run(SetBackupReport(channel=channel, schedule_zone="Europe/Berlin CET-1CEST,M3.5.0,M10.5.0/3"))
        due_ms = log.engine.reader.value("SELECT next_ms FROM backup_report")
        log.run(QueueBackupReport(channel=channel, due_ms=due_ms, until_ms=due_ms, title="title", content="{}"))
    log.run(RemoveAlertChannel(channel=log.run(StoreAlertChannel(name="gone", settings=settings))["channel"]))

"""Decides what the leader does next for a channel: send a queued message, queue a new one, or wait. Pure.

While a message cannot be sent, no further one is queued. Notices and events wait in their own tables, and come in
order and in few messages once the channel works again. Only a message that the receiver has refused is overtaken, so
that it cannot hold back the next alert.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from girginosvm.features.administration.event.queries import events_from
from girginosvm.features.backup.policy.report import HOUR_MS, MAX_HOURS, make_report
from girginosvm.features.monitoring.alert import service as alerts
from girginosvm.features.monitoring.alert.records import Notice
from girginosvm.features.monitoring.alert_channel import records, wording
from girginosvm.features.monitoring.alert_channel.backup_reports import QueueBackupReport
from girginosvm.features.monitoring.alert_channel.deliveries import QueueAlertDelivery
from girginosvm.features.monitoring.alert_channel.notification import Notification, SentNotice, describe_cluster
from girginosvm.features.monitoring.alert_channel.records import StoredChannel, StoredDelivery, Topic
from girginosvm.features.shared.timestamps import parse_time_ms, rfc3339
from girginosvm.state.reader import Reader

GROUP_MS: Final[dict[Topic, int]] = {"alerts": 30_000, "events": 5000, "reports": 0}
# A program gets every notice and event, in as many messages as that takes. People get a few, and the others counted.
MAX_JSON_ITEMS: Final = 200
MAX_ITEM_BYTES: Final = 128 * 1024
MAX_COUNTED_NOTICES: Final = 5000
MAX_LISTED_NOTICES: Final = 30
_MAX_TEXT: Final = 1000
# Events about deliveries would cause further deliveries, without end if a receiver fails now and then.
UNSENT_EVENTS: Final = ("channel.failed", "channel.recovered", "channel.gave-up")


def topics_of(channel: StoredChannel) -> tuple[Topic, ...]:
    """Return what a channel can get."""
    if channel.kind == "heartbeat":
        return ()
    return ("alerts", "events", "reports") if channel.settings.events else ("alerts", "reports")


def next_step(reader: Reader, channel: StoredChannel, topic: Topic) -> tuple[int, StoredDelivery | None] | None:
    """Return the log time of the next step, and the delivery to attempt then, or none to queue a new message.

    The result is None if there is nothing to do.
    """
    pending = records.pending_deliveries(reader, channel.id, topic)
    if waiting := [delivery for delivery in pending if not delivery.is_refused]:
        return waiting[0].next_ms, waiting[0]
    steps: list[tuple[int, StoredDelivery | None]] = [(delivery.next_ms, delivery) for delivery in pending]
    if (first_ms := _first_unqueued_ms(reader, channel, topic)) is not None:
        steps.append((first_ms + GROUP_MS[topic], None))
    return min(steps, key=lambda step: step[0], default=None)


def _first_unqueued_ms(reader: Reader, channel: StoredChannel, topic: Topic) -> int | None:
    if topic == "reports":
        schedule = records.find_report_schedule(reader, channel.id)
        return schedule.next_ms if schedule else None
    if topic == "alerts":
        return next((notice.at_ms for notice in alerts.notices_after(reader, channel.notice_position, 1)), None)
    first = events_from(reader, channel.position(topic), 1, UNSENT_EVENTS)
    return next((parse_time_ms(event.at) for _, event in first), None)


def next_message(
    reader: Reader, channel: StoredChannel, topic: Topic, cluster: str, now_ms: int
) -> QueueAlertDelivery | QueueBackupReport:
    """Return the command that queues the notices or events after the position of a channel, or its report."""
    empty = Notification(
        type="backup-report" if topic == "reports" else topic,
        timestamp=rfc3339(now_ms),
        cluster=describe_cluster(reader, cluster, channel.settings.label),
        title="",
        undelivered=records.count_undelivered(reader, channel.id, topic),
    )
    if topic == "reports":
        return _report(reader, channel, empty, now_ms)
    message, end = (_with_notices if topic == "alerts" else _with_events)(reader, channel, empty)
    content = msgspec.json.encode(message).decode() if message.title else ""
    start = channel.position(topic)
    return QueueAlertDelivery(
        channel=channel.id, topic=topic, start=start, end=end, title=message.title, content=content
    )


def _report(reader: Reader, channel: StoredChannel, empty: Notification, now_ms: int) -> QueueBackupReport:
    """It begins where the last one has ended, so that days without a leader leave no gap."""
    schedule = records.find_report_schedule(reader, channel.id)
    assert schedule is not None
    since_ms = max(schedule.reported_ms or now_ms - 24 * HOUR_MS, now_ms - MAX_HOURS * HOUR_MS)
    report = make_report(reader, since_ms, now_ms)
    message = msgspec.structs.replace(empty, title=wording.report_title(empty.cluster.label, report), backups=report)
    content = msgspec.json.encode(message).decode()
    return QueueBackupReport(
        channel=channel.id, due_ms=schedule.next_ms, until_ms=now_ms, title=message.title, content=content
    )


def _with_notices(reader: Reader, channel: StoredChannel, empty: Notification) -> tuple[Notification, tuple[int, int]]:
    settings = channel.settings
    found = alerts.notices_after(reader, channel.notice_position, MAX_COUNTED_NOTICES)
    wanted = [notice for notice in found if settings.min_severity == "warning" or notice.severity == "critical"]
    end = found[-1].position if found else channel.notice_position
    if not wanted:
        return empty, (end, 0)
    if settings.has_json:
        notices = [_to_sent(reader, notice) for notice in wanted[:MAX_JSON_ITEMS]]
        listed = notices = notices[: _count_fitting(notices)]
        end = end if len(listed) == len(wanted) else wanted[len(listed) - 1].position
    else:
        notices = wording.by_urgency([_to_sent(reader, notice) for notice in wanted])
        listed = notices[: _count_fitting(notices[:MAX_LISTED_NOTICES])]
    title, omitted = wording.title_of(empty.cluster.label, notices), wording.count_omitted(notices[len(listed) :])
    return msgspec.structs.replace(empty, title=title, notices=tuple(listed), omitted=omitted), (end, 0)


def _with_events(reader: Reader, channel: StoredChannel, empty: Notification) -> tuple[Notification, tuple[int, int]]:
    found = events_from(reader, channel.position("events"), MAX_JSON_ITEMS, UNSENT_EVENTS)
    if not found:
        return empty, channel.position("events")
    events = [msgspec.to_builtins(event) | {"text": event.text[:_MAX_TEXT]} for _, event in found]
    for event in events:
        del event["text_said"]
    count = _count_fitting(events)
    title = f"{empty.cluster.label}: {count} event{'s' if count > 1 else ''}"
    index, number = found[count - 1][0]
    return msgspec.structs.replace(empty, title=title, events=tuple(events[:count])), (index, number + 1)


def _count_fitting(items: Sequence[object]) -> int:
    """Return how many of the first items fit into a message; at least one."""
    size = 0
    for count, item in enumerate(items):
        size += len(msgspec.json.encode(item)) + 1
        if count and size > MAX_ITEM_BYTES:
            return count
    return len(items)


def _to_sent(reader: Reader, notice: Notice) -> SentNotice:
    return SentNotice(
        id=notice.id,
        alert=notice.alert,
        kind=notice.kind,
        rule=notice.rule,
        severity=notice.severity,
        resource=notice.resource,
        object=notice.object,
        object_name=notice.object_name,
        customer=alerts.customer_of(reader, notice),
        since=rfc3339(notice.since_ms),
        cleared_at=rfc3339(notice.cleared_ms) if notice.cleared_ms else None,
        at=rfc3339(notice.at_ms),
        text=notice.message.text[:_MAX_TEXT],
        advice=notice.advice.text[:_MAX_TEXT],
    )

"""Commands that let a channel get the report on backups each day, and that queue it."""

from __future__ import annotations

import re
from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import SCHEDULE_ZONE_HELP, field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.alert_channel import deliveries, records
from girginosvm.features.monitoring.alert_channel.records import ChannelRef
from girginosvm.features.shared.time_zone import parse_zone, stored_zone, zone_name
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_DAY_MS: Final = 86_400_000
_TIME: Final = re.compile(r"([01]?[0-9]|2[0-3])[:.]([0-5][0-9])")


def _next_ms(minute: int, zone_text: str, after_ms: int) -> int:
    zone = parse_zone(zone_text)
    local_ms = zone.reached_ms(after_ms)
    return zone.first_at_ms(local_ms + _DAY_MS - (local_ms - 60_000 * minute) % _DAY_MS)


@since(version=2)
def _store_zone(tx: Tx, channel: str, zone: str) -> None:
    tx.execute("UPDATE backup_report SET zone = ? WHERE channel = ?", (zone, channel))


def _invalid(pointer: str, detail: Message) -> Invalid:
    return Invalid("body-invalid", detail, errors=(field_error(pointer, detail),))


@action(
    "POST /v1/backup-report/channels/{channel}",
    cli="backup report set",
    permission="channel.change",
    summary="Send the report on backups to an alert channel each day",
    audit="set the backup report of channel {channel}",
    response=dict[str, str | None],
    levels=(4, 5),
    examples=(
        "girginosvm alert channel set ops --backup-report 07:00 --schedule-zone Europe/Berlin",
        "girginosvm alert channel set ops --backup-report off",
    ),
)
class SetBackupReport(Command, frozen=True, kw_only=True):
    """The report is sent even if all is well, or if nothing was backed up. So a day without a report means that
    something is wrong. Choose a time after the end of your backup windows.
    """

    channel: ChannelRef
    at: Annotated[str, field("The time of day, or off.", max_length=40)] = "07:00"
    schedule_zone: Annotated[str, field(SCHEDULE_ZONE_HELP, max_length=200, since=2)] = ""

    def apply(self, tx: Tx) -> dict[str, str | None]:
        channel = records.get_channel(tx, self.channel)
        if self.at.strip().lower() == "off":
            tx.execute("DELETE FROM backup_report WHERE channel = ?", (channel.id,))
            deliveries.delete(tx, "channel = ? AND topic = 'reports' AND state = 'pending'", channel.id)
            tx.event(
                "channel.report-ended", "channel", channel.id, event_text("channel.report-ended", name=channel.name)
            )
            return {"name": channel.name, "next_at": None}
        if not (match := _TIME.fullmatch(self.at.strip())):
            raise _invalid(
                "/at", phrase("{value} is neither off nor a time of day, such as 07:00", value=repr(self.at))
            )
        if channel.kind == "heartbeat":
            raise _invalid("/channel", phrase("channel {name} is a heartbeat, and gets no messages", name=channel.name))
        minute = 60 * int(match[1]) + int(match[2])
        zone = stored_zone("/schedule_zone", self.schedule_zone)
        next_ms = _next_ms(minute, zone, tx.log_time_ms)
        tx.execute(
            "INSERT INTO backup_report (channel, minute, next_ms, reported_ms) VALUES (?, ?, ?, 0) "
            "ON CONFLICT DO UPDATE SET minute = excluded.minute, next_ms = excluded.next_ms",
            (channel.id, minute, next_ms),
        )
        _store_zone(tx, channel.id, zone)
        time = f"{int(match[1]):02}:{match[2]}"
        if zone:
            text = event_text("channel.report-set.local", name=channel.name, time=time, zone=zone_name(zone))
        else:
            text = event_text("channel.report-set", name=channel.name, time=time)
        tx.event("channel.report-set", "channel", channel.id, text)
        return {"name": channel.name, "next_at": rfc3339(next_ms)}


@action(
    "POST /v1/alert-deliveries/backup-report",
    permission="channel.report",
    summary="Queue the report on backups for a channel",
    audit="queue a backup report",
    response=dict[str, str],
    levels=(4,),
)
class QueueBackupReport(Command, frozen=True, kw_only=True):
    """Sent by the leader. Nothing happens unless the channel waits for the report of `due_ms`, so it gets each once."""

    channel: Annotated[str, field("Its ID.", max_length=64)]
    due_ms: Annotated[int, field("When the report was due.", ge=0, le=2**62)]
    until_ms: Annotated[int, field("The end of the time that it covers.", ge=0, le=2**62)]
    title: Annotated[str, field("One line about the message.", max_length=1000)]
    content: Annotated[str, field("The message as JSON.")]

    def apply(self, tx: Tx) -> dict[str, str]:
        schedule = records.find_report_schedule(tx, self.channel)
        if schedule is None or schedule.next_ms != self.due_ms:
            return {}
        tx.execute(
            "UPDATE backup_report SET next_ms = ?, reported_ms = ? WHERE channel = ?",
            (_next_ms(schedule.minute, schedule.zone, max(tx.log_time_ms, self.due_ms)), self.until_ms, self.channel),
        )
        channel = records.get_channel(tx, self.channel)
        return {"delivery": deliveries.add(tx, channel, "reports", self.title, self.content)}

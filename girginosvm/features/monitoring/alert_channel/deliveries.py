"""Commands that queue a message for a channel, and record each attempt to send it.

A message enters the log before it is sent, and its success afterwards. So a new leader finds what the old one may not
have sent, and sends the same content with the same ID.
"""

from __future__ import annotations

from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.stored_messages import decode_value, encode_message
from girginosvm.features.monitoring.alert_channel import records
from girginosvm.features.monitoring.alert_channel.records import DeliveryState, StoredChannel, StoredDelivery, Topic
from girginosvm.state.tx import Tx

RETRY_PERIOD_MS: Final = 24 * 3600 * 1000
_FIRST_RETRY_MS: Final = 10_000
_MAX_RETRY_MS: Final = 300_000
# For each channel and topic: the refused messages that are still tried, and the ended deliveries that are kept.
MAX_PENDING: Final = 20
MAX_ENDED: Final = 100
_MAX_ERROR_LENGTH: Final = 300
_Id = Annotated[str, field("Its ID.", max_length=64)]
_Number = Annotated[int, field("", ge=0, le=2**63 - 1)]


class Attempt(msgspec.Struct, frozen=True):
    """The result of an attempt to send a message; without ``error`` it was sent to all.

    ``is_refused``: the receiver works, but has not taken this message, or not for all recipients. ``settled``: the
    recipients that have it now, or have refused it for good. ``is_final``: no recipient is left to try.
    """

    error: Message | None = None
    is_refused: bool = False
    settled: tuple[str, ...] = ()
    is_final: bool = False


@action(
    "POST /v1/alert-deliveries",
    permission="channel.report",
    summary="Queue a message for a channel",
    audit="queue a message",
    response=dict[str, str],
    levels=(3,),
)
class QueueAlertDelivery(Command, frozen=True, kw_only=True):
    """Sent by the leader. Nothing happens unless the channel is at the position `start`, so no notice is in two
    messages."""

    channel: _Id
    topic: Annotated[Literal["alerts", "events"], field("What the message has.")]
    start: Annotated[tuple[_Number, _Number], field("Position of the channel before the message.")]
    end: Annotated[tuple[_Number, _Number], field("Its position afterwards.")]
    title: Annotated[str, field("One line about the message.", max_length=1000)] = ""
    content: Annotated[str, field("The message as JSON; empty: the channel wants none of this.")] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        channel = records.find_channel(tx, self.channel)
        if channel is None or channel.position(self.topic) != self.start:
            return {}
        if self.topic == "alerts":
            tx.execute("UPDATE alert_channel SET notice_position = ? WHERE id = ?", (self.end[0], channel.id))
        else:
            sql = "UPDATE alert_channel SET event_index = ?, event_number = ? WHERE id = ?"
            tx.execute(sql, (*self.end, channel.id))
        if not self.content:
            return {}
        return {"delivery": add(tx, channel, self.topic, self.title, self.content)}


@action(
    "POST /v1/alert-deliveries/attempts",
    permission="channel.report",
    summary="Report an attempt to send a message",
    audit="report an attempt to send a message",
    response=dict[str, str],
    levels=(3,),
)
class ReportAlertDelivery(Command, frozen=True, kw_only=True):
    """Sent by the node that has made the attempt. A message is given up after 24 hours."""

    delivery: _Id
    attempt: Annotated[Attempt, field("Its result.")]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = tx.load_one(StoredDelivery, "SELECT * FROM alert_delivery WHERE id = ?", (self.delivery,))
        if row is None or row.state != "pending":
            return {}
        channel, attempt = records.get_channel(tx, row.channel), self.attempt
        error = _record_result(tx, channel, attempt.error)
        next_ms = tx.log_time_ms + min(_FIRST_RETRY_MS << min(row.attempts, 10), _MAX_RETRY_MS)
        settled = " ".join(sorted({*row.settled.split(), *attempt.settled}))
        tx.execute(
            "UPDATE alert_delivery SET attempts = ?, next_ms = ?, is_refused = ?, settled = ?, error = ? WHERE id = ?",
            (row.attempts + 1, next_ms, attempt.is_refused, settled, error, row.id),
        )
        if not error or attempt.is_final:
            _end(tx, row, "sent")
        elif tx.log_time_ms - row.created_at_ms >= RETRY_PERIOD_MS:
            _give_up(tx, channel, row, error)
        return {"delivery": row.id}


@action(
    "POST /v1/alert-channels/results",
    permission="channel.report",
    summary="Report whether a channel works",
    audit="report whether a channel works",
    response=dict[str, str],
    levels=(3,),
)
class ReportAlertChannel(Command, frozen=True, kw_only=True):
    """Records the result of a test or of a heartbeat, which have no deliveries."""

    channel: _Id
    error: Annotated[Message | None, field("Why it has failed; null: it works.")] = None
    is_test: Annotated[bool, field("A user has asked for it.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        channel = records.find_channel(tx, self.channel)
        if channel is None:
            return {}
        if self.is_test:
            tx.event("channel.tested", "channel", channel.id, event_text("channel.tested", name=channel.name))
        if not _record_result(tx, channel, self.error):
            retry_now(tx, channel.id)
        return {"channel": channel.id}


def add(tx: Tx, channel: StoredChannel, topic: Topic, title: str, content: str) -> str:
    """Queue a message, and return the ID of its delivery."""
    delivery = tx.new_id()
    tx.insert(
        "alert_delivery",
        id=delivery,
        created_index=tx.index,
        channel=channel.id,
        topic=topic,
        title=title,
        state="pending",
        created_at_ms=tx.log_time_ms,
        next_ms=0,
    )
    tx.insert("alert_delivery_content", id=delivery, content=content)
    for oldest in records.pending_deliveries(tx, channel.id, topic)[:-MAX_PENDING]:
        _give_up(tx, channel, oldest, oldest.error)
    return delivery


def retry_now(tx: Tx, channel: str) -> None:
    """End the pause of all messages that wait for a channel."""
    tx.execute("UPDATE alert_delivery SET next_ms = 0 WHERE channel = ? AND state = 'pending'", (channel,))


def delete(tx: Tx, condition: str, *params: str | int) -> None:
    """Delete the deliveries for which an SQL condition holds, with their messages."""
    tx.execute(f"DELETE FROM alert_delivery WHERE {condition}", params)
    tx.execute("DELETE FROM alert_delivery_content WHERE id NOT IN (SELECT id FROM alert_delivery)")


def _record_result(tx: Tx, channel: StoredChannel, error: Message | None) -> str:
    """Store the result in the row of the channel, and return the error as it is stored."""
    if error is None:
        sql = "UPDATE alert_channel SET delivered_at_ms = ?, failing_since_ms = 0 WHERE id = ?"
        tx.execute(sql, (tx.log_time_ms, channel.id))
        if channel.failing_since_ms:
            tx.event("channel.recovered", "channel", channel.id, event_text("channel.recovered", name=channel.name))
        return ""
    stored = encode_message(error, max_length=_MAX_ERROR_LENGTH)
    sql = "UPDATE alert_channel SET error = ?, error_at_ms = ?, failing_since_ms = ? WHERE id = ?"
    tx.execute(sql, (stored, tx.log_time_ms, channel.failing_since_ms or tx.log_time_ms, channel.id))
    if not channel.failing_since_ms:
        text = event_text("channel.failed", name=channel.name, why=decode_value(stored, ""))
        tx.event("channel.failed", "channel", channel.id, text)
    return stored


def _give_up(tx: Tx, channel: StoredChannel, row: StoredDelivery, error: str) -> None:
    _end(tx, row, "failed")
    text = event_text("channel.gave-up", name=channel.name, title=row.title, why=decode_value(error, ""))
    tx.event("channel.gave-up", "channel", channel.id, text)


def _end(tx: Tx, row: StoredDelivery, state: DeliveryState) -> None:
    tx.execute("UPDATE alert_delivery SET state = ?, ended_at_ms = ? WHERE id = ?", (state, tx.log_time_ms, row.id))
    tx.execute("DELETE FROM alert_delivery_content WHERE id = ?", (row.id,))
    ended = "SELECT id FROM alert_delivery WHERE channel = ? AND topic = ? AND state != 'pending'"
    oldest = f"id IN ({ended} ORDER BY ended_at_ms DESC, id LIMIT -1 OFFSET ?)"
    delete(tx, oldest, row.channel, row.topic, MAX_ENDED)

"""As leader, queues and sends the messages of all channels, and calls the heartbeats."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import msgspec

from girginosvm.features.monitoring.alert_channel import plan, records
from girginosvm.features.monitoring.alert_channel.deliveries import ReportAlertChannel, ReportAlertDelivery
from girginosvm.features.monitoring.alert_channel.notification import Notification
from girginosvm.features.monitoring.alert_channel.records import StoredChannel, Topic
from girginosvm.features.monitoring.alert_channel.sending.sender import Sender
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

# No table changes when this node becomes the leader, and the event log changes too often to be watched.
_POLL_S: Final = 5.0
HEARTBEAT_MS: Final = 60_000
# A heartbeat enters the log only when its result changes, and after this time.
_RECORD_HEARTBEAT_MS: Final = 3600 * 1000


class DeliveryReconciler:
    """Runs one task for each channel and topic, so that none waits for another.

    ``is_leading`` returns whether this node is the leader, and can commit changes.
    """

    name = "alert-deliveries"
    watched_tables = ("alert_channel", "alert_delivery", "alert_notice")
    resync_s = 600.0

    def __init__(self, context: NodeContext, sender: Sender, is_leading: Callable[[], Awaitable[bool]]) -> None:
        self._context = context
        self._sender = sender
        self._is_leading = is_leading
        # The result that is not in the log yet, for each subject. Without this, a leader whose reports fail would send
        # the message again each time.
        self._unreported: dict[str, ReportAlertDelivery] = {}
        self._next_heartbeat_ms: dict[str, int] = {}

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Start what is due. Returns the seconds until the next step."""
        channels = await self._context.read(records.channels_in_use)
        if not channels:
            return None
        if not await self._is_leading():
            return _POLL_S
        waits_ms = await self._context.read(partial(self._delivery_waits_ms, channels))
        for (channel, topic), wait_ms in waits_ms.items():
            if wait_ms <= 0:
                queue.keep_running(f"{channel} {topic}", partial(self._deliver, channel, topic))
        all_waits_ms = (*waits_ms.values(), *self._start_heartbeats(channels, queue))
        return min([_POLL_S, *(wait_ms / 1000 for wait_ms in all_waits_ms if wait_ms > 0)])

    def _delivery_waits_ms(self, channels: list[StoredChannel], reader: Reader) -> dict[tuple[str, Topic], int]:
        now_ms = self._context.log_clock.now_ms(reader.log_time_ms)
        return {
            (channel.id, topic): step[0] - now_ms
            for channel in channels
            for topic in plan.topics_of(channel)
            if (step := plan.next_step(reader, channel, topic))
        }

    async def _deliver(self, channel_id: str, topic: Topic) -> None:
        """Take one step. It reads the database again: the task before it may have ended after the round had read it."""
        context, subject = self._context, f"{channel_id} {topic}"

        def load(reader: Reader) -> Callable[[], Awaitable[object]] | None:
            channel, now_ms = records.find_channel(reader, channel_id), context.log_clock.now_ms(reader.log_time_ms)
            if channel is None or (step := plan.next_step(reader, channel, topic)) is None or step[0] > now_ms:
                return None
            if (delivery := step[1]) is None:
                return partial(context.propose, plan.next_message(reader, channel, topic, context.cluster, now_ms))
            return partial(attempt, channel, delivery, records.content_of(reader, delivery.id))

        async def attempt(channel: StoredChannel, delivery: records.StoredDelivery, content: str) -> None:
            report = self._unreported.get(subject)
            if report is None or report.delivery != delivery.id:
                message = msgspec.json.decode(content, type=Notification)
                result = await self._sender.send(channel, delivery.id, message, delivery.settled.split())
                report = self._unreported[subject] = ReportAlertDelivery(delivery=delivery.id, attempt=result)
            await context.propose(report)
            del self._unreported[subject]

        if work := await context.read(load):
            await work()

    def _start_heartbeats(self, channels: list[StoredChannel], queue: WorkQueue) -> list[int]:
        """Start the heartbeats that are due. Returns the time until the next one of each channel."""
        now_ms, before = self._context.clock.monotonic_ms(), self._next_heartbeat_ms
        self._next_heartbeat_ms = {}
        for channel in (channel for channel in channels if channel.kind == "heartbeat"):
            key = f"{channel.id} {channel.revision}"  # new settings are tried at once
            self._next_heartbeat_ms[key] = before.get(key, now_ms)
            if self._next_heartbeat_ms[key] <= now_ms:
                self._next_heartbeat_ms[key] = now_ms + HEARTBEAT_MS
                queue.keep_running(key, partial(self._beat, channel))
        return [next_ms - now_ms for next_ms in self._next_heartbeat_ms.values()]

    async def _beat(self, channel: StoredChannel) -> None:
        if await self._context.read(is_paused):  # a restore for practice must not hide the loss of the real cluster
            return
        error = (await self._sender.send(channel, "", None)).error
        recorded_ms = channel.error_at_ms if error else channel.delivered_at_ms
        is_new = bool(error) != bool(channel.failing_since_ms)
        if is_new or self._context.log_clock.now_ms() - recorded_ms >= _RECORD_HEARTBEAT_MS:
            await self._context.propose(ReportAlertChannel(channel=channel.id, error=error))

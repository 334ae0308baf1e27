"""On each voter, tells the channels when this node has had no leader for a minute, and when it has one again."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.system.durable_files import replace_file
from girginosvm.features.monitoring.alert import service as alerts
from girginosvm.features.monitoring.alert_channel import records
from girginosvm.features.monitoring.alert_channel.notification import describe_cluster
from girginosvm.features.monitoring.alert_channel.outage import DELAY_MS, RULE, Outage
from girginosvm.features.monitoring.alert_channel.records import StoredChannel
from girginosvm.features.monitoring.alert_channel.sending.sender import Sender
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_POLL_S: Final = 5.0
_FIRST_RETRY_S: Final = 10.0
_MAX_RETRY_S: Final = 300.0


class Contact(msgspec.Struct, frozen=True, kw_only=True):
    """Whether this node votes and has a leader. ``unreachable`` has the names of the voters that it cannot reach.

    Without a leader, ``frozen`` has the IDs of the frozen VMs of its host, and ``vms_say`` describes all its VMs.
    """

    is_voter: bool
    has_leader: bool
    unreachable: tuple[str, ...] = ()
    frozen: tuple[str, ...] = ()
    vms_say: tuple[str, ...] = ()


class QuorumWatch:
    """Sends from this node's own copy of the channels. It begins before the node has a quorum."""

    name = "alert-no-quorum"
    watched_tables = ("alert_channel",)
    resync_s = 600.0

    def __init__(self, context: NodeContext, sender: Sender, contact: Callable[[], Awaitable[Contact]]) -> None:
        self._context = context
        self._sender = sender
        self._contact = contact
        self._path = context.settings.path("no-quorum.json")
        self._outage = self._saved = self._load()
        # When this process has first seen no leader. Raft's figure would include a suspension of the host.
        self._leaderless_since_ms: int | None = None
        # For each message ID: the number of failures, and the time of the next attempt.
        self._retries: dict[str, tuple[int, int]] = {}

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Begin, repeat or end the outage, and send its latest message to the channels that lack it."""
        channels, is_silenced = await self._context.read(self._read)
        if not channels and self._outage is None:
            self._leaderless_since_ms = None
            return None
        contact, before = await self._contact(), self._outage
        outage = self._outage = self._next_outage(contact, is_silenced)
        if outage is not before:
            # A new message is saved first, so that it keeps its ID after a crash. The next round sends it, also if the
            # disk is full or hangs: that may be the very cause.
            self._retries = {}
            queue.keep_running("file", self._save)
            return _POLL_S
        lacking = [channel for channel in channels if outage and channel.id not in outage.sent]
        if outage and outage.has_ended and (not lacking or outage.is_given_up(self._context.clock.wall_ms())):
            outage = self._outage = None
        now_ms = self._context.clock.monotonic_ms()
        for channel in lacking:
            if outage and self._retries.get(outage.message_id(channel.id), (0, now_ms))[1] <= now_ms:
                queue.keep_running(channel.id, partial(self._send, outage, channel))
        if self._outage != self._saved:
            queue.keep_running("file", self._save)
        return _POLL_S

    def _read(self, reader: Reader) -> tuple[list[StoredChannel], bool]:
        channels = [channel for channel in records.channels_in_use(reader) if channel.kind != "heartbeat"]
        now_ms = self._context.log_clock.now_ms(reader.log_time_ms)
        return channels, bool(channels) and alerts.is_silenced(reader, RULE, self._context.node, now_ms)

    def _next_outage(self, contact: Contact, is_silenced: bool) -> Outage | None:
        context, outage = self._context, self._outage
        now_ms, wall_ms = context.clock.monotonic_ms(), context.clock.wall_ms()
        if contact.has_leader or not contact.is_voter:
            self._leaderless_since_ms = None
            is_over = outage and contact.has_leader and not outage.has_ended
            return outage.followed(wall_ms, (), has_ended=True) if outage and is_over else outage
        if self._leaderless_since_ms is None:
            self._leaderless_since_ms = now_ms
        leaderless_ms = now_ms - self._leaderless_since_ms
        if leaderless_ms < DELAY_MS or is_silenced:
            return outage
        if outage is None or outage.has_ended:
            context.log.warning("alert.no-quorum", unreachable=", ".join(contact.unreachable))
            return Outage(
                node=context.node,
                node_name=context.node_name,
                since_ms=wall_ms - leaderless_ms,
                at_ms=wall_ms,
                unreachable=contact.unreachable,
                frozen=contact.frozen,
                vms_say=contact.vms_say,
            )
        # VMs that freeze later are told after a minute at most, so that a link that comes and goes floods no channel.
        has_news = not set(contact.frozen) <= set(outage.frozen) and wall_ms - outage.at_ms >= DELAY_MS
        if not (has_news or outage.is_reminder_due(wall_ms)):
            return outage
        followed = outage.followed(wall_ms, contact.unreachable, has_ended=False)
        return msgspec.structs.replace(followed, frozen=contact.frozen, vms_say=contact.vms_say)

    async def _send(self, outage: Outage, channel: StoredChannel) -> None:
        context, message_id = self._context, outage.message_id(channel.id)
        cluster = await context.read(lambda reader: describe_cluster(reader, context.cluster, channel.settings.label))
        settled = outage.settled.get(channel.id, ())
        attempt = await self._sender.send(channel, message_id, outage.message(cluster), settled)
        if attempt.error:
            context.log.warning("alert.not-sent", channel=channel.name, detail=attempt.error.text)
        latest = self._outage
        if latest is None or latest.message_id(channel.id) != message_id:
            return
        if attempt.error is None or attempt.is_final:
            self._outage = msgspec.structs.replace(latest, sent=(*latest.sent, channel.id))
            return
        self._outage = msgspec.structs.replace(latest, settled=latest.settled | {channel.id: settled + attempt.settled})
        failures = self._retries.get(message_id, (0, 0))[0] + 1
        pause_s = retry_delay_s(failures, first_s=_FIRST_RETRY_S, max_s=_MAX_RETRY_S)
        self._retries[message_id] = failures, context.clock.monotonic_ms() + round(pause_s * 1000)

    def _load(self) -> Outage | None:
        """Return the outage that an earlier process has left. One from before a join or a restore does not count."""
        try:
            outage = msgspec.json.decode(self._path.read_bytes(), type=Outage)
        except OSError, msgspec.DecodeError:
            return None
        return outage if outage.node == self._context.node else None

    async def _save(self) -> None:
        outage = self._outage
        await asyncio.to_thread(self._write, outage)
        self._saved = outage

    def _write(self, outage: Outage | None) -> None:
        if outage is None:
            self._path.unlink(missing_ok=True)
        else:
            replace_file(self._path, msgspec.json.encode(outage), failpoint_name="outage.rename")

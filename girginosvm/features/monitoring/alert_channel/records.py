"""The rows of channels and deliveries as records."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Literal, NamedTuple

import msgspec

from girginosvm.core.errors import NotFound
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.alert.records import Severity
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.state.records import Database, Record

ChannelKind = Literal["email", "webhook", "heartbeat"]
MailTls = Literal["starttls", "implicit", "none"]
WebhookFormat = Literal["json", "slack", "mattermost", "discord", "teams", "text", "telegram", "google-chat"]
Topic = Literal["alerts", "events", "reports"]
DeliveryState = Literal["pending", "sent", "failed"]
ChannelRef = Annotated[str, field("Channel, by name or ID.", resource="channel", min_length=1, max_length=63)]


class ChannelSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of a channel that are not secrets. ``origin`` and ``proxy_origin`` are scheme, host and port of URLs
    whose other parts are secret."""

    kind: ChannelKind
    min_severity: Severity = "warning"
    label: str = ""
    ca_cert: str = ""
    host: str = ""
    port: int = 0
    tls: MailTls = "starttls"
    user: str = ""
    sender: str = ""
    to: tuple[str, ...] = ()
    origin: str = ""
    proxy_origin: str = ""
    format: WebhookFormat = "json"
    events: bool = False
    insecure: bool = False

    @property
    def target(self) -> str:
        """Where its messages go, as far as that is not secret."""
        return ", ".join(self.to) or self.origin

    @property
    def has_json(self) -> bool:
        """Whether a program reads its messages, and not a person."""
        return self.kind == "webhook" and self.format == "json"


class OpenChannel(msgspec.Struct, frozen=True):
    """The settings of a channel, with its secrets in plain text by the names of their fields."""

    settings: ChannelSettings
    secrets: dict[str, str] = {}

    def __repr__(self) -> str:
        return f"OpenChannel({self.settings!r})"


class StoredChannel(Record, frozen=True, kw_only=True, rename={"settings_json": "settings", "secrets_json": "secrets"}):
    """A channel. Each of its secrets is encrypted with the cluster key.

    Notices up to ``notice_position``, and events before ``event_index`` and ``event_number``, are in deliveries.
    """

    id: str
    name: str
    kind: ChannelKind
    settings_json: str
    secrets_json: str
    revision: int
    created_at_ms: int
    notice_position: int
    event_index: int
    event_number: int
    delivered_at_ms: int
    failing_since_ms: int
    error: str
    error_at_ms: int

    @property
    def settings(self) -> ChannelSettings:
        """What is not secret."""
        return msgspec.json.decode(self.settings_json, type=ChannelSettings)

    @property
    def sealed_secrets(self) -> dict[str, str]:
        """The encrypted secrets by their names."""
        return msgspec.json.decode(self.secrets_json, type=dict[str, str])

    def open(self, decrypt: Callable[[str], str]) -> OpenChannel:
        """Return the channel with its secrets in plain text."""
        return OpenChannel(self.settings, {name: decrypt(text) for name, text in self.sealed_secrets.items()})

    def position(self, topic: Topic) -> tuple[int, int]:
        """Return how far the notices or the events are in deliveries."""
        return (self.notice_position, 0) if topic == "alerts" else (self.event_index, self.event_number)


class StoredDelivery(Record, frozen=True, kw_only=True):
    """One message for one channel.

    ``is_refused``: the receiver has refused this message, and may well accept others. ``settled``: the recipients that
    need no further attempt, separated by blanks.
    """

    id: str
    created_index: int
    channel: str
    topic: Topic
    title: str
    state: DeliveryState
    created_at_ms: int
    next_ms: int
    ended_at_ms: int
    attempts: int
    is_refused: bool
    settled: str
    error: str


class ReportSchedule(Record, frozen=True, kw_only=True):
    """When a channel gets the report on backups: at this ``minute`` of each day in ``zone``.

    ``reported_ms`` is the end of the time that its last report has covered, or 0.
    """

    channel: str
    minute: int
    next_ms: int
    reported_ms: int
    zone: str = ""


def find_report_schedule(db: Database, channel: str) -> ReportSchedule | None:
    """Return when a channel gets the report on backups, or None if it does not."""
    return db.load_one(ReportSchedule, "SELECT * FROM backup_report WHERE channel = ?", (channel,))


def find_channel(db: Database, text: str) -> StoredChannel | None:
    """Return the channel with this ID or name, or None."""
    sql = "SELECT * FROM alert_channel WHERE id = ?1 OR name = ?1 ORDER BY id != ?1, id"
    return db.load_one(StoredChannel, sql, (text,))


def get_channel(db: Database, channel: str) -> StoredChannel:
    """Return a channel. Raises NotFound if there is none."""
    row = find_channel(db, channel)
    if row is None:
        detail = phrase("there is no channel {channel}", channel=channel)
        raise NotFound("channel-missing", detail, hint="girginosvm alert channel list")
    return row


def all_channels(db: Database) -> list[StoredChannel]:
    """Return all channels, by name."""
    return db.load(StoredChannel, "SELECT * FROM alert_channel ORDER BY name")


def channels_in_use(db: Database) -> list[StoredChannel]:
    """Return the channels that get messages: none in a rehearsal, whose receivers would take it for its original."""
    return [] if is_rehearsal(db) else all_channels(db)


def pending_deliveries(db: Database, channel: str, topic: Topic) -> list[StoredDelivery]:
    """Return the deliveries that are still to be made, the oldest first."""
    sql = (
        "SELECT * FROM alert_delivery WHERE channel = ? AND topic = ? AND state = 'pending' ORDER BY created_index, id"
    )
    return db.load(StoredDelivery, sql, (channel, topic))


def content_of(db: Database, delivery: str) -> str:
    """Return the message of a pending delivery as JSON."""
    return str(db.value("SELECT content FROM alert_delivery_content WHERE id = ?", (delivery,)))


def count_undelivered(db: Database, channel: str, topic: Topic) -> int:
    """Return how many messages have reached nobody since the last one that was sent."""
    sql = """SELECT count(*) FROM alert_delivery WHERE channel = ?1 AND topic = ?2 AND state = 'failed' AND settled = ''
    AND ended_at_ms > (
      SELECT ifnull(max(created_at_ms), 0) FROM alert_delivery WHERE channel = ?1 AND topic = ?2 AND state = 'sent')"""
    return int(db.value(sql, (channel, topic)))


class ChannelHealth(NamedTuple):
    """What `doctor` needs to know about a channel."""

    name: str
    gets_alerts: bool
    failing_minutes: int


def channel_health(db: Database, now_ms: int) -> tuple[ChannelHealth, ...] | None:
    """Return the health of all channels, or None at a feature level without channels."""
    if not db.has_table("alert_channel"):
        return None
    return tuple(
        ChannelHealth(row.name, row.kind != "heartbeat", max(0, now_ms - (row.failing_since_ms or now_ms)) // 60_000)
        for row in all_channels(db)
    )

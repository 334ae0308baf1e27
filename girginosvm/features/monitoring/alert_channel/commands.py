"""Commands that store and remove channels."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.alert import service as alerts
from girginosvm.features.monitoring.alert_channel import deliveries, records
from girginosvm.features.monitoring.alert_channel.records import ChannelRef, ChannelSettings
from girginosvm.state.tx import Tx

MAX_CHANNELS: Final = 32


@action(
    "POST /v1/alert-channels/store",
    permission="channel.report",
    summary="Store a channel",
    audit="store channel {name}",
    response=dict[str, str | int],
    levels=(3, 4),
)
class StoreAlertChannel(Command, frozen=True, kw_only=True):
    """Sent by the node that has checked the settings."""

    id: Annotated[str, field("ID of the channel to change; empty: a new one.", max_length=64)] = ""
    revision: Annotated[int, field("The revision that the change is based on.", ge=0, le=2**63 - 2)] = 0
    name: Name
    settings: Annotated[ChannelSettings, field("What is not secret.")]
    secrets: Annotated[dict[str, str], field("URLs, passwords and keys.", secret="seal")] = {}

    def needs_version(self) -> int:
        return 2 if self.settings.format in ("telegram", "google-chat") else 1

    def apply(self, tx: Tx) -> dict[str, str | int]:
        if tx.one("SELECT 1 FROM alert_channel WHERE name = ? AND id != ?", (self.name, self.id)):
            detail = phrase("there is already a channel {name}", name=self.name)
            raise Conflict("name-taken", detail, errors=(field_error("/name", detail),))
        channel = self.id or self._insert(tx)
        old = records.get_channel(tx, channel)
        if old.revision != self.revision:
            detail = phrase("channel {name} was changed meanwhile", name=old.name)
            raise Conflict("channel-changed", detail, hint=phrase("run the command again"))
        tx.execute(
            "UPDATE alert_channel SET name = ?, settings = ?, secrets = ?, revision = revision + 1 WHERE id = ?",
            (self.name, self._settings_json, msgspec.json.encode(self.secrets, order="sorted").decode(), channel),
        )
        if not (old.settings.events and self.settings.events):
            tx.execute("UPDATE alert_channel SET event_index = ?, event_number = 0 WHERE id = ?", (tx.index, channel))
            deliveries.delete(tx, "channel = ? AND topic = 'events' AND state = 'pending'", channel)
        deliveries.retry_now(tx, channel)
        kind = "channel.changed" if self.id else "channel.added"
        tx.event(kind, "channel", channel, event_text(kind, name=self.name))
        return {"channel": channel, "revision": self.revision + 1}

    @property
    def _settings_json(self) -> str:
        return msgspec.json.encode(self.settings).decode()

    def _insert(self, tx: Tx) -> str:
        if tx.value("SELECT count(*) FROM alert_channel") >= MAX_CHANNELS:
            detail = phrase("a cluster has at most {count} channels", count=MAX_CHANNELS)
            raise Conflict("channel-limit", detail, hint="girginosvm alert channel list")
        channel = tx.new_id()
        tx.insert(
            "alert_channel",
            id=channel,
            created_index=tx.index,
            name=self.name,
            kind=self.settings.kind,
            settings=self._settings_json,
            secrets="{}",
            revision=0,
            created_at_ms=tx.log_time_ms,
            notice_position=alerts.last_position(tx),
            event_index=tx.index,
            event_number=0,
        )
        return channel


@action(
    "DELETE /v1/alert-channels/{channel}",
    cli="alert channel rm",
    permission="channel.delete",
    summary="Remove a channel",
    audit="remove channel {channel}",
    response=dict[str, str],
    destructive=True,
    levels=(3,),
)
class RemoveAlertChannel(Command, frozen=True, kw_only=True):
    """Messages that are still queued for the channel are not sent."""

    channel: ChannelRef

    def apply(self, tx: Tx) -> dict[str, str]:
        row = records.get_channel(tx, self.channel)
        deliveries.delete(tx, "channel = ?", row.id)
        tx.execute("DELETE FROM backup_report WHERE channel = ?", (row.id,))
        tx.execute("DELETE FROM alert_channel WHERE id = ?", (row.id,))
        tx.event("channel.removed", "channel", row.id, event_text("channel.removed", name=row.name))
        return {"channel": row.id}


def begin_after_restore(tx: Tx, _: str) -> None:
    """Let all channels begin at the present. The old cluster has probably sent what was waiting in the backup."""
    deliveries.delete(tx, "state = ?", "pending")
    sql = "UPDATE alert_channel SET notice_position = ?, event_index = ?, event_number = 0, failing_since_ms = 0"
    tx.execute(sql, (alerts.last_position(tx), tx.index))

"""Lists channels and their deliveries, without secrets."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.parsing.text import fold_case
from girginosvm.core.texts.stored_messages import decode_message, decode_text
from girginosvm.features.monitoring.alert_channel import records
from girginosvm.features.monitoring.alert_channel.records import ChannelRef, StoredChannel, StoredDelivery
from girginosvm.features.monitoring.alert_channel.responses import (
    AlertChannel,
    AlertChannels,
    AlertDeliveries,
    AlertDelivery,
)
from girginosvm.features.monitoring.alert_channel.validation import FIELDS
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader

_CHANNEL_COLUMNS: Final = {
    "name": "name",
    "kind": "kind",
    "state": "iif(failing_since_ms, 'failing', iif(delivered_at_ms, 'ok', 'unused'))",
}
_DELIVERY_COLUMNS: Final = {name: name for name in ("topic", "title", "state", "attempts")} | {
    "created_at": "created_at_ms"
}


def find_id(reader: Reader, text: str) -> str | None:
    """Find a channel by ID or name, in any letter case."""
    row = records.find_channel(reader, fold_case(text))
    return row.id if row else None


def _time(at_ms: int) -> str | None:
    return rfc3339(at_ms) if at_ms else None


def _to_channel(reader: Reader, row: StoredChannel) -> AlertChannel:
    settings = row.settings
    values: dict[str, Any] = msgspec.structs.asdict(settings) | {"proxy": settings.proxy_origin}
    return AlertChannel(
        id=row.id,
        name=row.name,
        kind=row.kind,
        target=settings.target,
        state="failing" if row.failing_since_ms else "ok" if row.delivered_at_ms else "unused",
        has_ca_cert=bool(settings.ca_cert),
        credentials=sorted(row.sealed_secrets),
        pending=reader.value("SELECT count(*) FROM alert_delivery WHERE channel = ? AND state = 'pending'", (row.id,)),
        last_delivery_at=_time(row.delivered_at_ms),
        last_error=decode_text(row.error, ""),
        last_error_said=decode_message(row.error, ""),
        last_error_at=_time(row.error_at_ms),
        failing_since=_time(row.failing_since_ms),
        created_at=rfc3339(row.created_at_ms),
        **{name: values[name] for name in FIELDS[row.kind] if name in AlertChannel.__struct_fields__},
    )


def _to_delivery(row: StoredDelivery) -> AlertDelivery:
    return AlertDelivery(
        id=row.id,
        topic=row.topic,
        title=row.title,
        state=row.state,
        attempts=row.attempts,
        created_at=rfc3339(row.created_at_ms),
        next_attempt_at=_time(row.next_ms) if row.state == "pending" else None,
        ended_at=_time(row.ended_at_ms),
        error=decode_text(row.error, ""),
        error_said=decode_message(row.error, ""),
    )


@action(
    "GET /v1/alert-channels",
    cli="alert channel list",
    permission="channel.read",
    summary="List the channels that alerts are sent to",
    response=AlertChannels,
)
class ListAlertChannels(ListQuery, frozen=True, kw_only=True):
    """Shows the last delivery and the last error of each channel."""

    def fetch(self, reader: Reader) -> AlertChannels:
        request = msgspec.structs.replace(self, sort=self.sort or "name")
        rows, cursor = load_page(StoredChannel, reader, "SELECT * FROM alert_channel", _CHANNEL_COLUMNS, request)
        return AlertChannels([_to_channel(reader, row) for row in rows], cursor, reader.applied_index)


@action(
    "GET /v1/alert-channels/{channel}",
    cli="alert channel show",
    permission="channel.read",
    summary="Show the settings and the state of a channel",
    response=AlertChannel,
)
class ShowAlertChannel(Query, frozen=True, kw_only=True):
    """Passwords, keys and the path of a URL are never shown."""

    etag_rows = (("alert_channel", "id"),)
    channel: ChannelRef

    def fetch(self, reader: Reader) -> AlertChannel:
        return _to_channel(reader, records.get_channel(reader, self.channel))


@action(
    "GET /v1/alert-channels/{channel}/deliveries",
    cli="alert channel deliveries",
    permission="channel.read",
    summary="List the latest messages of a channel, newest first",
    response=AlertDeliveries,
)
class ListAlertDeliveries(ListQuery, frozen=True, kw_only=True):
    """Lists the queued messages, and the last 100 that were delivered or dropped. Tests, heartbeats and messages about
    a lost quorum are not listed.
    """

    channel: ChannelRef

    def fetch(self, reader: Reader) -> AlertDeliveries:
        request = msgspec.structs.replace(self, sort=self.sort or "-created_at")
        sql, channel = "SELECT * FROM alert_delivery WHERE channel = ?", records.get_channel(reader, self.channel)
        rows, cursor = load_page(StoredDelivery, reader, sql, _DELIVERY_COLUMNS, request, sql_params=(channel.id,))
        return AlertDeliveries([_to_delivery(row) for row in rows], cursor, reader.applied_index)

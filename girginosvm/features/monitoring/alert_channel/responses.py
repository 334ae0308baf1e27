"""REST answers about channels. They have no secrets, except a signing secret that has just been made."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.features.monitoring.alert.records import Severity
from girginosvm.features.monitoring.alert_channel.records import (
    ChannelKind,
    DeliveryState,
    MailTls,
    Topic,
    WebhookFormat,
)


class AlertChannel(msgspec.Struct, frozen=True, kw_only=True):
    """Where alerts are sent. ``target``: the recipients, or scheme and host of the URL, whose path is secret.
    ``state``: `unused` until the first attempt, `failing` while the last one has failed. ``last_error`` stays after a
    later success; ``last_error_said`` is the same text for translation. ``pending``: the number of messages that wait
    for a further attempt. ``credentials``: the names of the secrets that it has. Settings of other kinds are null."""

    id: str
    name: str
    kind: ChannelKind
    target: str
    state: Literal["unused", "ok", "failing"]
    min_severity: Severity | None = None
    label: str | None = None
    host: str | None = None
    port: int | None = None
    tls: MailTls | None = None
    user: str | None = None
    sender: str | None = None
    to: tuple[str, ...] | None = None
    format: WebhookFormat | None = None
    events: bool | None = None
    proxy: str | None = None
    insecure: bool | None = None
    has_ca_cert: bool
    credentials: list[str]
    pending: int
    last_delivery_at: str | None
    last_error: str
    last_error_said: Message | None
    last_error_at: str | None
    failing_since: str | None
    created_at: str


class AlertChannels(msgspec.Struct, frozen=True):
    """A page of channels."""

    items: list[AlertChannel]
    next: str
    applied_index: int


class SavedAlertChannel(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A channel that was added or changed. ``signing_secret`` is there only if this request has made one: give it to
    the receiver of the webhook, since it is not shown again."""

    id: str
    name: str
    kind: ChannelKind
    target: str
    format: WebhookFormat | None = None
    signing_secret: str | None = None


class ChannelAccess(msgspec.Struct, frozen=True, kw_only=True):
    """Whether a node could send a test message. ``problem_said`` is ``problem`` for translation."""

    node: str
    ok: bool
    problem: str = ""
    problem_said: Message | None = None


class CheckedAlertChannel(msgspec.Struct, frozen=True, kw_only=True):
    """A channel that has accepted a test message from each voting node that could be asked. ``sent_by``: their names.
    ``not_asked``: the voting nodes that are unreachable."""

    name: str
    target: str
    sent_by: list[str]
    not_asked: list[str]


class AlertDelivery(msgspec.Struct, frozen=True, kw_only=True):
    """One message for a channel. ``id`` is its `webhook-id`, or the first part of its Message-ID. ``state``: `failed`
    if it was given up. ``error``: why the last attempt has failed; ``error_said`` is the same text for translation."""

    id: str
    topic: Topic
    title: str
    state: DeliveryState
    attempts: int
    created_at: str
    next_attempt_at: str | None
    ended_at: str | None
    error: str
    error_said: Message | None


class AlertDeliveries(msgspec.Struct, frozen=True):
    """A page of deliveries."""

    items: list[AlertDelivery]
    next: str
    applied_index: int

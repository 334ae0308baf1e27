"""Adds channels, and begins and ends alerts, by the real commands."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.alert.lifecycle import Cause, RuleSettings
from girginosvm.features.monitoring.alert.reports import MAX_CHANGES, ReportCauses
from girginosvm.features.monitoring.alert_channel.commands import StoreAlertChannel
from girginosvm.features.monitoring.alert_channel.records import (
    ChannelSettings,
    OpenChannel,
    StoredChannel,
    get_channel,
)
from girginosvm.features.monitoring.alert_channel.validation import with_changes
from tests.support.feature_engine import Engine

WEBHOOK = {"kind": "webhook", "url": "https://receiver.example.org/alerts"}
EMAIL = {"kind": "email", "host": "mail.example.org", "sender": "cluster@example.org", "to": ("ops@example.org",)}
HEARTBEAT = {"kind": "heartbeat", "url": "https://monitor.example.org/ping"}


def open_channel(*, kind: Any, **fields: Any) -> OpenChannel:
    """Return a channel with the fields of a request."""
    return with_changes(OpenChannel(ChannelSettings(kind=kind)), fields)


def add_channel(engine: Engine, name: str, **fields: Any) -> StoredChannel:
    """Add a channel with the fields of a request. The engine stores its secrets in plain text."""
    channel = open_channel(**fields)
    engine.run(StoreAlertChannel(name=name, settings=channel.settings, secrets=channel.secrets))
    return get_channel(engine.reader, name)


def start_alerts(
    engine: Engine, names: Sequence[str], *, rule: str = "vm-down", severity: Any = "critical", text: str = "is down"
) -> None:
    """Begin an alert for each of these objects, without a delay."""
    causes = [
        Cause(
            resource="vm",
            object=name,
            name=name,
            message=phrase("{text}", text=f"VM {name} {text}"),
            advice=phrase("{text}", text=f"girginosvm vm show {name}"),
        )
        for name in names
    ]
    settings = RuleSettings(enabled=True, delay_ms=0, severity=severity)
    for first in range(0, len(causes), MAX_CHANGES):
        batch = tuple(causes[first : first + MAX_CHANGES])
        engine.run(ReportCauses(rule=rule, settings=settings, read_index=engine.reader.applied_index, causes=batch))


def end_alerts(engine: Engine, names: Sequence[str], *, rule: str = "vm-down") -> None:
    """End the alerts of these objects at once, as when their rule is switched off."""
    settings = RuleSettings(enabled=False, delay_ms=0, severity="critical")
    engine.run(ReportCauses(rule=rule, settings=settings, read_index=engine.reader.applied_index, gone=tuple(names)))

"""The check of the channels that alerts are sent to."""

from __future__ import annotations

from typing import Final

from girginosvm.features.monitoring.alert_channel.records import channel_health
from girginosvm.features.monitoring.diagnostics.facts import Situation
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check

_TOLERATED_MINUTES: Final = 10


def check_alert_channels(situation: Situation) -> list[Check]:
    """No channel keeps failing. Having none is a choice, for example with Prometheus, so it is only pointed out."""
    channels = channel_health(situation.db, situation.now_ms)
    if channels is None:
        return []
    results = [
        check_result("alert channels", "warn", "channels.failing", "channels.failing", name=name, minutes=minutes)
        for name, _, minutes in channels
        if minutes >= _TOLERATED_MINUTES
    ]
    if count := sum(gets_alerts for _, gets_alerts, _ in channels):
        return results or [check_result("alert channels", "ok", "channels.ok", count=count)]
    return [*results, check_result("alert channels", "ok", "channels.none", "channels.none")]

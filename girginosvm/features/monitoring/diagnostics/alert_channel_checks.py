"""The check of the channels that alerts are sent to. Pure."""

from __future__ import annotations

from typing import Final

from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check

_TOLERATED_MINUTES: Final = 10


def check_alert_channels(facts: Facts) -> list[Check]:
    """No channel keeps failing. Having none is a choice, for example with Prometheus, so it is only pointed out."""
    if facts.alert_channels is None:
        return []
    results = [
        check_result("alert channels", "warn", "channels.failing", "channels.failing", name=name, minutes=minutes)
        for name, _, minutes in facts.alert_channels
        if minutes >= _TOLERATED_MINUTES
    ]
    if count := sum(gets_alerts for _, gets_alerts, _ in facts.alert_channels):
        return results or [check_result("alert channels", "ok", "channels.ok", count=count)]
    return [*results, check_result("alert channels", "ok", "channels.none", "channels.none")]

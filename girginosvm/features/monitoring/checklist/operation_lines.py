"""The lines about alerts, the second factor of administrators, and the acceptance test."""

from __future__ import annotations

from typing import Final

from girginosvm.features.administration.cluster_selftest.queries import ShowClusterSelftest
from girginosvm.features.administration.host_run import closing_test
from girginosvm.features.monitoring.alert.rules import RULES, settings_of
from girginosvm.features.monitoring.alert_channel.records import StoredChannel, all_channels
from girginosvm.features.monitoring.checklist.responses import ChecklistLine
from girginosvm.features.monitoring.checklist.texts import line
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.state.reader import Reader

_NEEDED_RULE: Final = "node-unreachable"
_SILENCE_OF_ALL: Final = """SELECT id FROM alert_silence WHERE rule = '' AND object = '' AND node = '' AND until_ms > ?
ORDER BY until_ms DESC, id LIMIT 1"""
_LAST_CHANGE: Final = """SELECT at_ms FROM event WHERE noun = 'channel' AND subject_id = ? AND kind = 'channel.changed'
ORDER BY log_index DESC, n DESC LIMIT 1"""
# Users of OpenID Connect have no login name here, and give their second factor to their provider.
_WITHOUT_FACTOR: Final = """SELECT count(*) AS count,
  count(*) FILTER (WHERE id IN (SELECT user FROM external_user WHERE login = '')) AS at_provider
FROM user WHERE role = 'admin' AND NOT disabled AND id NOT IN (SELECT user FROM second_factor WHERE confirmed)
  AND NOT EXISTS (SELECT 1 FROM passkey WHERE passkey.user = user.id)"""


def alerts_line(reader: Reader) -> ChecklistLine:
    """Return whether an alert that began now would reach somebody. A heartbeat gets no alerts, so it does not count."""
    channels = [channel for channel in all_channels(reader) if channel.kind != "heartbeat"]
    if is_rehearsal(reader):
        return line("alerts", "not-applicable", "alerts.rehearsal")
    if not channels:
        return line("alerts", "open", "alerts.none", "add-channel")
    working = next((channel for channel in channels if _is_proven(reader, channel)), None)
    if working is None:
        channel = max(channels, key=lambda channel: channel.failing_since_ms)
        code = "alerts.failing" if channel.failing_since_ms else "alerts.untested"
        return line("alerts", "open", code, "test-channel", channel.name, name=channel.name)
    if not settings_of(reader, RULES[_NEEDED_RULE]).enabled:
        return line("alerts", "open", "alerts.rule-off", "enable-rule", _NEEDED_RULE, name=_NEEDED_RULE)
    if silence := reader.value(_SILENCE_OF_ALL, (reader.log_time_ms,)):
        return line("alerts", "open", "alerts.silenced", "end-silence", silence)
    return line("alerts", "ok", "alerts.ok", name=working.name)


def _is_proven(reader: Reader, channel: StoredChannel) -> bool:
    changed_ms = reader.value(_LAST_CHANGE, (channel.id,)) or 0
    return not channel.failing_since_ms and channel.delivered_at_ms > changed_ms


def second_factor_line(reader: Reader) -> ChecklistLine:
    """Return whether a password alone makes somebody an administrator. It names nobody, since viewers read it."""
    row = reader.all(_WITHOUT_FACTOR)[0]
    if count := row["count"] - row["at_provider"]:
        return line("second-factor", "open", "second-factor.missing", "add-second-factor", count=count)
    if row["at_provider"]:
        return line("second-factor", "unknown", "second-factor.provider", count=row["at_provider"])
    return line("second-factor", "ok", "second-factor.ok")


def acceptance_line(reader: Reader) -> ChecklistLine:
    """Return whether the last acceptance test has passed, on the hosts as they are now."""
    result = ShowClusterSelftest(brief=True).fetch(reader)
    if result.state in ("running", "cleaning"):
        return line("acceptance-test", "running", "acceptance-test.running", "show-acceptance-test")
    if result.state == "never":
        return line("acceptance-test", "open", "acceptance-test.never", "run-acceptance-test")
    if result.state != "passed":
        return line("acceptance-test", "open", f"acceptance-test.{result.state}", "show-acceptance-test")
    if names := {change.node for change in result.changes}:
        if closing_test.is_ahead(reader):
            return line("acceptance-test", "running", "acceptance-test.after-run")
        values: dict[str, str | int] = {"count": len(names), "name": min(names)}
        return line("acceptance-test", "open", "acceptance-test.changed", "run-acceptance-test", **values)
    return line("acceptance-test", "ok", "acceptance-test.ok")

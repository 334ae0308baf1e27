"""The rule about the channels that deliver alerts. The channels that work then tell of the one that does not."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command


def _failing(situation: Situation) -> Iterator[Cause]:
    sql = "SELECT id, name, failing_since_ms, error FROM alert_channel WHERE failing_since_ms > 0 ORDER BY name"
    for row in situation.db.all(sql):
        why = decode_message(row["error"], "channel") or row["error"]
        yield Cause(
            resource="channel",
            object=row["id"],
            name=row["name"],
            message=phrase("channel {name} cannot deliver its messages: {why}", name=row["name"], why=why),
            advice=command(f"girginosvm alert channel test {row['name']}"),
            since_ms=row["failing_since_ms"],
        )


RULES: Final = (
    Rule(
        name="channel-failing",
        description=phrase("a channel cannot deliver its messages"),
        severity="warning",
        delay_s=600,
        find=_failing,
        overview="girginosvm alert channel list",
        interval_s=60,
    ),
)

"""The rule about updates."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.update.service import STATUS_HINT, find_stoppage
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command


def _stopped(situation: Situation) -> Iterator[Cause]:
    if (stoppage := find_stoppage(situation.db)) is not None:
        yield Cause(
            resource="update",
            object=stoppage.update,
            name=stoppage.release,
            message=phrase("the update to {release} has stopped: {why}", release=stoppage.release, why=stoppage.why),
            advice=command(STATUS_HINT),
            since_ms=stoppage.since_ms,
        )


RULES: Final = (
    Rule(
        name="update-stopped",
        description=phrase("an update has stopped, and waits for a decision"),
        severity="critical",
        delay_s=30,
        find=_stopped,
        overview=STATUS_HINT,
    ),
)

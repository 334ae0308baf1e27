"""The rule about the licences of modules."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.licences import MODULE_NAMES
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.licence.service import status_of
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import DAY_MS, Rule, Situation, command

_NOTICE_MS: Final = 30 * DAY_MS


def _ending(situation: Situation) -> Iterator[Cause]:
    for name in MODULE_NAMES:
        state, terms, lapse = status_of(situation.db, name, situation.now_ms)
        if state in ("grace", "unlicensed") and lapse:
            message = phrase("no licence covers the module {name}: {reason}", name=name, reason=lapse.reason)
            since_ms = lapse.since_ms
        elif state == "licensed" and terms and (since_ms := terms.ends_ms - _NOTICE_MS) <= situation.now_ms:
            message = phrase("the licence of the module {name} expires on {day}", name=name, day=terms.expires)
        else:
            continue
        advice = command(f"girginosvm cluster module set --license {name} --file FILE")
        yield Cause(resource="module", object=name, name=name, message=message, advice=advice, since_ms=since_ms)


RULES: Final = (
    Rule(
        name="licence-expiring",
        description=phrase("the licence of an enabled module is missing, or expires within 30 days"),
        severity="warning",
        delay_s=0,
        find=_ending,
        overview="girginosvm cluster module list",
        interval_s=60,
    ),
)

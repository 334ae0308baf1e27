"""The alert about placement rules that do not hold."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command
from girginosvm.features.vm.placement_rule.loading import whole_book
from girginosvm.features.vm.placement_rule.queries import state_of
from girginosvm.features.vm.placement_rule.records import RESOURCE


def _broken(situation: Situation) -> Iterator[Cause]:
    book = whole_book(situation.db)
    for rule in book.rules:
        state, why = state_of(book, rule)
        if why and (state == "broken" or not rule.is_soft):
            yield Cause(
                resource=RESOURCE,
                object=rule.id,
                name=rule.name,
                message=phrase("placement rule {name}: {why}", name=rule.name, why=why),
                advice=command(f"girginosvm vm placement rule show {rule.name}"),
                is_hidden=rule.is_soft and bool(situation.planned_nodes),  # it gives way to a maintenance
            )


RULES: Final = (
    Rule(
        name="placement-rule-broken",
        description=phrase("a placement rule is violated, or the standby node of a VM would violate a hard rule"),
        severity="warning",
        delay_s=600,
        find=_broken,
        overview="girginosvm vm placement rule list",
        interval_s=60,
    ),
)

"""The rule about nodes whose copies of the database differ."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster.verdicts import load_verdicts
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, first_names


def _differing(situation: Situation) -> Iterator[Cause]:
    verdicts = load_verdicts(situation.db, situation.now_ms)
    for member, verdict in sorted(verdicts.items(), key=lambda pair: -pair[1].at_ms):
        name, tables = verdict.name, first_names(verdict.tables)
        if verdict.state == "odd":
            yield Cause(
                resource="node",
                object=member,
                name=name,
                node=member,
                message=phrase(
                    "the database of node {name} differs from that of the majority; tables: {tables}",
                    name=name,
                    tables=tables,
                ),
                advice=phrase("on {name}: {advice}", name=name, advice="girginosvm cluster replace-database"),
            )
        elif verdict.state == "undecided":
            yield Cause(
                resource="cluster",
                object="database",
                name="database",
                message=phrase(
                    "the databases of {names} differ, and no majority shows which is right; tables: {tables}",
                    names=first_names(verdict.compared),
                    tables=tables,
                ),
                advice=phrase(
                    "decide which node has the correct database; then run on each other node: girginosvm "
                    "cluster replace-database --from-node NODE"
                ),
            )


RULES: Final = (
    Rule(
        name="database-differs",
        description=phrase("the nodes' copies of the database are not equal"),
        severity="critical",
        delay_s=0,
        find=_differing,
        overview="girginosvm doctor",
        interval_s=10,
    ),
)

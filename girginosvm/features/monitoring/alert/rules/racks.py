"""The rule about racks."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, first_names

_WITHOUT_REACHABLE_NODE: Final = """SELECT rack.id, site.name || '/' || rack.name AS name, max(since_ms) AS since_ms,
  group_concat(node.id, ' ') AS nodes
FROM node JOIN device ON device.node = node.name JOIN rack ON rack.id = device.rack JOIN site ON site.id = rack.site
  LEFT JOIN node_away away ON away.node = node.id
GROUP BY rack.id HAVING count(*) > 1 AND count(since_ms) = count(*) ORDER BY rack.id"""


def _unreachable(situation: Situation) -> Iterator[Cause]:
    for row in situation.db.all(_WITHOUT_REACHABLE_NODE):
        nodes = set(row["nodes"].split())
        names = first_names(sorted(situation.node_names[node] for node in nodes))
        yield Cause(
            resource="rack",
            object=row["id"],
            name=row["name"],
            message=phrase("all nodes in rack {name} are unreachable: {names}", name=row["name"], names=names),
            advice=phrase("check the power and the switches of the rack"),
            since_ms=row["since_ms"],
            is_hidden=len(nodes - situation.planned_nodes) <= 1,  # one node that has failed has an alert of its own
        )


RULES: Final = (
    Rule(
        name="rack-unreachable",
        description=phrase("all nodes of a rack with several nodes are unreachable"),
        severity="critical",
        delay_s=30,
        find=_unreachable,
        overview="girginosvm dcim device list --filter state=unreachable",
    ),
)

"""Rules about nodes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation

_NODES: Final = """SELECT id, name, reported_at_ms, away.since_ms, ifnull(vms, 0) AS vms FROM node
LEFT JOIN node_away away ON away.node = id LEFT JOIN node_load load ON load.node = id"""


def _unreachable(situation: Situation) -> Iterator[Cause]:
    for row in situation.db.all(f"{_NODES} WHERE away.since_ms IS NOT NULL ORDER BY name, id"):
        yield Cause(
            resource="node",
            object=row["id"],
            name=row["name"],
            node=row["id"],
            message=phrase("node {name} is unreachable; VMs on it: {count}", name=row["name"], count=row["vms"]),
            advice=phrase("check the power and the network of its host: girginosvm node show {name}", name=row["name"]),
            since_ms=row["since_ms"],
            is_hidden=row["id"] in situation.planned_nodes,
        )


def _silent(situation: Situation) -> Iterator[Cause]:
    for row in situation.db.all(f"{_NODES} WHERE {nodes.UNRESPONSIVE_SQL} ORDER BY name, id"):
        yield Cause(
            resource="node",
            object=row["id"],
            name=row["name"],
            node=row["id"],
            message=phrase("node {name} is reachable, but has stopped reporting its state", name=row["name"]),
            advice=phrase("on {name}: systemctl status girginosvm; girginosvm doctor", name=row["name"]),
            since_ms=row["reported_at_ms"],
            is_hidden=row["since_ms"] is not None or row["id"] in situation.planned_nodes,
        )


RULES: Final = (
    Rule(
        name="node-unreachable",
        description=phrase("the leader cannot reach a node"),
        severity="critical",
        delay_s=30,
        find=_unreachable,
        overview="girginosvm node list",
    ),
    Rule(
        name="node-silent",
        description=phrase("a reachable node has not reported for three minutes"),
        severity="critical",
        delay_s=90,
        find=_silent,
        overview="girginosvm node list",
    ),
)

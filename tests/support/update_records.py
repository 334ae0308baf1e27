"""Takes an engine through an update, by the commands that its nodes and its leader would send."""

from __future__ import annotations

from typing import Any

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.update.records import NodeUpdate, Update, find_node_update, node_updates
from girginosvm.features.administration.update.reports import AdvanceUpdate, ReportNodeUpdate, StartUpdate
from girginosvm.features.administration.update.service import require_last_update
from tests.support.feature_engine import Engine

OLD, NEW = "1.0.0", "1.1.0"
START = StartUpdate(from_release=OLD, to_release=NEW, sha256="a" * 64, size_bytes=1000)


def update_of(engine: Engine) -> Update:
    return require_last_update(engine.reader)


def row_of(engine: Engine, node: str) -> NodeUpdate:
    row = find_node_update(engine.reader, node)
    assert row is not None
    return row


def advance(engine: Engine, step: Any, *nodes: str, **fields: Any) -> bool:
    """Record a step of the leader, and return whether it had an effect."""
    update = update_of(engine)
    fields = {"revision": update.revision, **fields}
    return bool(engine.run(AdvanceUpdate(update=update.id, step=step, nodes=nodes, **fields))["recorded"])


def report(engine: Engine, node: str, result: Any, **fields: Any) -> bool:
    """Let a node report about its present request, and return whether that had an effect."""
    fields = {"request": row_of(engine, node).request, "release": OLD, **fields}
    if result == "failed":
        fields |= {"code": "update-returned", "why": phrase("{text}", text="the agent fails")}
    return bool(engine.run(ReportNodeUpdate(node=node, result=result, **fields), node=node)["recorded"])


def pass_checks(engine: Engine) -> None:
    """Let all nodes be ready for their turns."""
    for row in node_updates(engine.reader):
        if row.state == "pending":
            report(engine, row.node, "ready")
    advance(engine, "begin")


def take_turns(engine: Engine, release: str = NEW) -> None:
    """Let all nodes that are ready install a release, which ends the update."""
    for row in node_updates(engine.reader):
        if row.state == "ready":
            advance(engine, "turn", row.node)
            report(engine, row.node, "done", release=release)
    advance(engine, "finish")

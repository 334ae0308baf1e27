"""The command with which a node reports the health of its storage."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.storage.health.findings import describe, rule_of, title_of
from girginosvm.features.storage.health.records import StoragePart, reported_parts
from girginosvm.state.tx import Tx

MAX_PARTS: Final = 250  # so that a report fits into a log entry
_BAD: Final = ("warn", "fail")


@action(
    "POST /v1/nodes/{node}/storage-health",
    permission="node.report",
    summary="Report the health of a node's storage",
    audit="report the health of the storage of node {node}",
    response=dict[str, int],
    levels=(3,),
)
class ReportStorageHealth(Command, frozen=True, kw_only=True):
    """Replaces the node's last report. It is sent when a state has changed, and repeated until the database has it."""

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    parts: Annotated[
        tuple[StoragePart, ...],
        field("All disks, and the other parts of the storage that have a problem.", max_length=MAX_PARTS),
    ]

    def apply(self, tx: Tx) -> dict[str, int]:
        nodes.require_own_node(tx, self.node)
        name = tx.value("SELECT name FROM member WHERE id = ?", (self.node,)) or nodes.get_node(tx, self.node).name
        before = {(part.kind, part.key): part for part in reported_parts(tx, self.node)}
        after = {(part.kind, part.key): part for part in self.parts}
        for key in sorted(before.keys() | after.keys()):
            old, new = before.get(key), after.get(key)
            if old != new:
                self._store(tx, key, old, new)
                self._write_event(tx, name, old, new)
        return {"parts": len(after)}

    def _store(self, tx: Tx, key: tuple[str, str], old: StoragePart | None, new: StoragePart | None) -> None:
        params = (self.node, *key)
        kept = tx.one(
            "SELECT created_index, since_ms FROM storage_health WHERE node = ? AND kind = ? AND key = ?", params
        ) or {"created_index": tx.index}
        if not (old and new and old.state == new.state):
            kept["since_ms"] = tx.log_time_ms
        tx.execute("DELETE FROM storage_health WHERE node = ? AND kind = ? AND key = ?", params)
        if new:
            tx.insert("storage_health", node=self.node, **kept, **msgspec.structs.asdict(new))

    def _write_event(self, tx: Tx, name: str, old: StoragePart | None, new: StoragePart | None) -> None:
        if new and new.state in _BAD:
            added = set(new.findings.split()) - set(old.findings.split() if old else ())
            if any(rule_of(code).state in _BAD for code in added):
                text = event_text("storage.problem", name=name, why=[describe(new)])
                tx.event("storage.problem", "node", self.node, text)
        elif old and old.state in _BAD:
            text = event_text("storage.problem-ended", name=name, part=[title_of(old)])
            tx.event("storage.problem-ended", "node", self.node, text)

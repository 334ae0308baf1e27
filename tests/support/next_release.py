"""Runs a later release for upgrade tests: ``python -m tests.support.next_release raft|agent ...``.

It is the present release with one more feature level, which adds

* a table of notes (a migration of the feature "node");
* version 2 of the command ``SetDomain``, which has a new field and stores a note;
* the command ``CountNotes``, which the present release does not know.
"""

from __future__ import annotations

import sys
from typing import Annotated, Final

import msgspec

import girginosvm
from girginosvm.core.action import Command, Request, action
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.core.fields import field
from girginosvm.core.registry import Feature, Registry, SchemaChange
from girginosvm.features import registry
from girginosvm.features.cluster.node import commands
from girginosvm.state.tx import Tx
from tests.support import short_absence_release

RELEASE: Final = "99.0.0"
LEVEL: Final = HIGHEST_SUPPORTED + 1
NOTE_TABLE: Final = "CREATE TABLE node_note (node TEXT PRIMARY KEY, note TEXT NOT NULL) STRICT, WITHOUT ROWID;\n"
_original: Final = commands.SetFailureDomain.action


@action(
    f"{_original.method} {_original.path}",
    cli=_original.cli,
    permission=_original.permission,
    summary=_original.summary,
    audit=_original.audit,
    response=_original.response,
    levels=(1, LEVEL),
)
class SetDomain(commands.SetFailureDomain, frozen=True, kw_only=True):
    """Version 2 of ``SetFailureDomain``. The class name is the name of the command in the log."""

    note: Annotated[str, field("The reason for this failure domain.", since=2, max_length=100)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        result = super().apply(tx)
        if tx.version == 1:
            return result
        tx.execute("INSERT OR REPLACE INTO node_note VALUES (?, ?)", (self.node, self.note or "no reason given"))
        return {**result, "note": self.note}


@action(
    "POST /v1/notes",
    cli="note count",
    permission="node.locate",
    summary="Count the notes",
    audit="count notes",
    response=dict[str, int],
    levels=(LEVEL,),
)
class CountNotes(Command, frozen=True, kw_only=True):
    """Returns the number of notes."""

    def apply(self, tx: Tx) -> dict[str, int]:
        row = tx.one("SELECT count(*) AS notes FROM node_note")
        tx.event("note.counted", "node", "", "counted the notes")
        return {"notes": row["notes"] if row else 0}


def _upgrade_feature(feature: Feature) -> Feature:
    if feature.name != "node":
        return feature
    actions: list[type[Request]] = [
        SetDomain if request is commands.SetFailureDomain else request for request in feature.actions
    ]
    migration = SchemaChange(feature.schema[-1].number + 1, NOTE_TABLE, level=LEVEL)
    return msgspec.structs.replace(feature, actions=(*actions, CountNotes), schema=(*feature.schema, migration))


REGISTRY: Final = Registry(map(_upgrade_feature, registry.REGISTRY.features), level=LEVEL)


def main() -> int:
    """Replace version and registry, then run the process."""
    girginosvm.__version__ = RELEASE
    registry.REGISTRY = REGISTRY  # type: ignore[misc]
    return short_absence_release.main()


if __name__ == "__main__":
    sys.exit(main())

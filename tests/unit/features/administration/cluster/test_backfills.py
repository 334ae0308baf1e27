"""A schema change leaves the work for existing rows to later log entries, between which other commands run."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import msgspec
import pytest

from girginosvm.core.errors import InternalError
from girginosvm.core.registry import Backfill, Feature, Registry, SchemaChange
from girginosvm.features.administration.cluster.backfills import ContinueBackfill, unfinished_backfills
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.cluster.node.commands import ReportNode, ReportRelease
from girginosvm.features.registry import REGISTRY
from girginosvm.state.schema_changes import checksum
from tests.support.feature_engine import FACTS, NODE, Engine

LEVEL = REGISTRY.level + 1
NOTES = SchemaChange(
    1,
    """
CREATE TABLE note (node TEXT PRIMARY KEY, name TEXT NOT NULL CHECK (name <> 'bad')) STRICT;
CREATE TRIGGER note_added AFTER INSERT ON node BEGIN INSERT OR REPLACE INTO note VALUES (new.id, new.name); END;
""",
    level=LEVEL,
    backfill=Backfill("node", "id", "INSERT OR REPLACE INTO note SELECT id, name FROM node WHERE id BETWEEN ?1 AND ?2"),
)
WITH_NOTES = Registry((*REGISTRY.features, Feature(name="note", schema=(NOTES,))), level=LEVEL, is_tested=True)
BATCH = ContinueBackfill(rows=2)


@pytest.fixture
def engine() -> Iterator[Engine]:
    with contextlib.closing(Engine(WITH_NOTES, level=REGISTRY.level)) as engine:
        while engine.run(BATCH)["step"]:  # those of the product
            pass
        yield engine


def add_nodes(engine: Engine, *names: str) -> None:
    for name in names:
        engine.run(ReportNode(node=name, name=name, facts=FACTS), node=name)


def raise_level(engine: Engine) -> None:
    engine.run(ReportRelease(node=NODE, release="99.0.0", level=LEVEL))
    steps = engine.machine.pending_schema_steps(LEVEL)
    engine.run(RaiseFeatureLevel(level=LEVEL, voters=(NODE,), reached=(NODE,), steps=steps))


def notes(engine: Engine) -> str:
    return " ".join(engine.reader.column("SELECT name FROM note ORDER BY name"))


def test_rows_are_filled_in_batches_between_other_commands(engine: Engine) -> None:
    add_nodes(engine, "b", "c", "d", "e")
    assert engine.run(BATCH) == {"step": ""}  # the schema change has not run
    raise_level(engine)
    assert (notes(engine), unfinished_backfills(engine.reader, WITH_NOTES.backfills)) == ("", ["note.1"])
    assert (engine.run(BATCH), notes(engine)) == ({"step": "note.1"}, "b c")
    add_nodes(engine, "a")
    assert (engine.run(BATCH), notes(engine)) == ({"step": "note.1"}, "a b c d e")
    assert [engine.run(BATCH)["step"] for _ in range(2)] == ["note.1", ""]
    assert unfinished_backfills(engine.reader, WITH_NOTES.backfills) == []


def test_failing_batch_changes_nothing_and_blocks_no_other_command(engine: Engine) -> None:
    add_nodes(engine, "a", "bad")
    raise_level(engine)
    with pytest.raises(InternalError):
        engine.run(BATCH)
    add_nodes(engine, "c")
    assert (notes(engine), unfinished_backfills(engine.reader, WITH_NOTES.backfills)) == ("c", ["note.1"])


def test_checksum_covers_the_backfill() -> None:
    others = (None, Backfill("node", "id", "SELECT ?1, ?2"))
    assert len({checksum(NOTES), *(checksum(msgspec.structs.replace(NOTES, backfill=each)) for each in others)}) == 3

"""The release of each node, and the feature level that the cluster may raise by them."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.errors import Conflict, Forbidden, PreconditionFailed
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED as OLD
from girginosvm.core.feature_levels import INACTIVE_AFTER_MS
from girginosvm.core.logger import Logger
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.administration.join.admission import AdmitMember
from girginosvm.features.administration.join.conflicts import find_conflicts
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.cluster.membership.join_tokens import RecordJoinToken
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.membership.responses import NodeInventory
from girginosvm.features.cluster.node import service
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.cluster.node.queries import ListNodes, ShowNode
from girginosvm.state import sqlite
from girginosvm.state.fingerprint import fingerprint
from girginosvm.state.state_machine import SqliteStateMachine
from tests.support.feature_engine import NODE, Engine
from tests.support.next_release import LEVEL as NEW
from tests.support.next_release import REGISTRY as NEXT_REGISTRY
from tests.support.next_release import CountNotes, SetDomain
from tests.support.node_records import add_node

FIRST, SECOND = (f"{digit * 8}-2222-7333-8444-555555555555" for digit in "12")
TOKEN_HASH = "e" * 64


@pytest.fixture
def engine() -> Iterator[Engine]:
    """The next release, in a cluster of one node that is still at the level of this one."""
    engine = Engine(NEXT_REGISTRY, level=OLD)
    engine.furnish()
    engine.run(ReportRelease(node=NODE, release="0.3.0", level=NEW))
    yield engine
    engine.close()


def raise_level(engine: Engine, *, voters: tuple[str, ...] = (NODE,), reached: tuple[str, ...] = (NODE,)) -> Any:
    """Propose the level of the next release."""
    steps = engine.machine.pending_schema_steps(NEW)
    return engine.run(RaiseFeatureLevel(level=NEW, voters=voters, reached=reached, steps=steps))


def releases(engine: Engine) -> dict[str, tuple[str, int]]:
    return {node.name: (node.release, node.level) for node in service.node_releases(engine.reader)}


def test_release_is_shown_and_its_change_is_logged(engine: Engine) -> None:
    add_node(engine, "n2")
    nodes = {node.name: (node.release, node.level) for node in ListNodes(sort="name").fetch(engine.reader).items}
    assert nodes == {"h1": ("0.3.0", NEW), "n2": ("", 0)}
    for release, level in (("0.2.0", OLD), ("0.2.0", OLD), ("0.3.0", NEW)):
        engine.run(ReportRelease(node="n2", release=release, level=level), node="n2")
    assert ShowNode(node="n2").fetch(engine.reader).release == "0.3.0"
    _, *texts = engine.event_texts("node.release")
    assert texts == [f"node n2 changed from release 0.2.0 to 0.3.0, which supports feature level {NEW}"]


def test_level_is_raised_once_every_counted_node_supports_it(engine: Engine) -> None:
    add_node(engine, "n2")
    engine.run(ReportRelease(node="n2", release="0.2.0", level=OLD), node="n2")
    with pytest.raises(Conflict, match=rf"feature level {NEW} waits for n2 \(release 0\.2\.0 supports {OLD}\)") as held:
        raise_level(engine)
    assert held.value.code == "level-held"
    assert engine.reader.level == OLD
    engine.run(ReportRelease(node="n2", release="0.3.0", level=NEW), node="n2")
    (step,) = engine.machine.pending_schema_steps(NEW)
    assert raise_level(engine) == {"level": NEW, "migrations": [str(step)]}
    assert engine.reader.level == NEW
    with pytest.raises(PreconditionFailed, match=f"already has feature level {NEW}") as passed:
        raise_level(engine)
    assert passed.value.code == "level-passed"
    _, text = engine.event_texts("cluster.level-raised")
    assert (
        text == f"the cluster's feature level was raised to {NEW}: "
        f"all reachable and voting nodes support feature level {NEW}"
    )


def test_level_ignores_inactive_node_unless_it_votes_or_is_reachable(engine: Engine) -> None:
    add_node(engine, "n2")
    engine.run(ReportRelease(node="n2", release="0.2.0", level=OLD), node="n2")
    engine.ahead_ms = INACTIVE_AFTER_MS + 1000
    with pytest.raises(Conflict, match="a voting node, unreachable for 24 h"):
        raise_level(engine, voters=(NODE, "n2"))
    with pytest.raises(Conflict, match="waits for n2"):
        raise_level(engine, reached=(NODE, "n2"))
    add_node(engine, "n2")  # any report counts as activity
    with pytest.raises(Conflict, match="waits for n2"):
        raise_level(engine)
    engine.ahead_ms += INACTIVE_AFTER_MS
    raise_level(engine)
    assert engine.reader.level == NEW


def test_commands_and_tables_change_with_the_level_also_in_a_replay(engine: Engine, tmp_path: Path) -> None:
    assert engine.run(SetDomain(node=NODE, domain="rack1")) == {"node": NODE, "domain": "rack1"}
    with pytest.raises(Conflict, match=f"note requires feature level {NEW}"):
        engine.run(SetDomain(node=NODE, domain="rack1", note="moved"))
    raise_level(engine)
    assert engine.run(SetDomain(node=NODE, domain="rack1", note="moved"))["note"] == "moved"
    assert engine.run(CountNotes()) == {"notes": 1}
    replica = SqliteStateMachine(tmp_path / "replica.db", NEXT_REGISTRY, Logger(), incarnation="test")
    for entry in engine.log:
        replica.apply(entry)
    reader = sqlite.open_reader(tmp_path / "replica.db")
    assert fingerprint(reader) == fingerprint(engine.reader_db)
    reader.close()
    replica.close()


def test_admitted_node_counts_by_its_release_and_an_outdated_one_is_refused(engine: Engine) -> None:
    engine.run(ReportMember(member=FIRST, name="m1", address="192.0.2.10:1995", api="192.0.2.10:1996"), node=FIRST)
    engine.run(ReportRelease(node=FIRST, release="0.3.0", level=NEW), node=FIRST)
    engine.run(RecordJoinToken(token_hash=TOKEN_HASH))
    engine.run(
        AdmitMember(
            token_hash=TOKEN_HASH,
            member=SECOND,
            name="m2",
            address="192.0.2.11:1995",
            api="192.0.2.11:1996",
            release="0.2.0",
            level=OLD,
        )
    )
    assert releases(engine) == {"h1": ("0.3.0", NEW), "m1": ("0.3.0", NEW), "m2": ("0.2.0", OLD)}
    with pytest.raises(Conflict, match="waits for m2"):  # also before it has started
        raise_level(engine)
    engine.run(RemoveMember(member=SECOND))
    assert "m2" not in releases(engine)
    with pytest.raises(Forbidden, match="was removed"):  # a report that arrives late
        engine.run(ReportRelease(node=SECOND, release="0.2.0", level=OLD), node=SECOND)
    raise_level(engine)

    def conflicts(release: str, level: int) -> tuple[str, ...]:
        return find_conflicts(engine.reader, "m3", "192.0.2.12:1995", NodeInventory(), release=release, level=level)

    assert conflicts("0.2.0", OLD) == (
        (
            f"release 0.2.0 of node m3 is too old: it supports feature level {OLD}, and the "
            f"cluster uses {NEW}; upgrade the node first"
        ),
    )
    assert conflicts("0.4.0", NEW + 1) == ()

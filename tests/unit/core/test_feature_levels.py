"""The feature level of a cluster, and the encoding of commands for it."""

from __future__ import annotations

from typing import Annotated, Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from girginosvm.core import feature_levels
from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.feature_levels import (
    INACTIVE_AFTER_MS,
    LevelDecision,
    NodeRelease,
    decide_level,
    encode_for_level,
    newest_version,
)
from girginosvm.core.fields import field
from girginosvm.core.registry import Feature, Registry, SchemaChange

NOW_MS = 100 * INACTIVE_AFTER_MS


def node(name: str, level: int, *, release: str = "", silent_hours: float = 0) -> NodeRelease:
    return NodeRelease(name, name, release or f"0.{level}.0", level, NOW_MS - int(silent_hours * 3_600_000))


def decide(current: int, *nodes: NodeRelease, voters: str = "", reached: str = "") -> LevelDecision:
    return decide_level(current, nodes, frozenset(voters.split()), NOW_MS, reached=frozenset(reached.split()))


@pytest.mark.parametrize(
    ("current", "nodes", "voters", "level", "reason"),
    [
        (1, (), "", 1, "no node supports more than feature level 1"),
        (1, (node("n1", 1), node("n2", 1)), "n1", 1, "no node supports more than feature level 1"),
        (1, (node("n1", 2),), "n1", 2, "all reachable and voting nodes support feature level 2"),
        (1, (node("n1", 2), node("n2", 1)), "n1", 1, "feature level 2 waits for n2 (release 0.1.0 supports 1)"),
        (
            1,
            (node("n1", 3), node("n2", 2), node("n3", 1)),
            "n1",
            1,
            "feature level 2 waits for n3 (release 0.1.0 supports 1)",
        ),
        (
            1,
            (node("n1", 3), node("n2", 2)),
            "n1",
            2,
            (
                "all reachable and voting nodes support feature level 2; feature level 3 "
                "waits for n2 (release 0.2.0 supports 2)"
            ),
        ),
        (
            1,
            (node("n1", 2), node("n2", 1, silent_hours=25)),
            "n1",
            2,
            (
                "all reachable and voting nodes support feature level 2; ignored, since they "
                "have been unreachable for long: n2 (25 h)"
            ),
        ),
        (
            1,
            (node("n1", 2), node("n2", 1, silent_hours=23.9)),
            "n1",
            1,
            "feature level 2 waits for n2 (release 0.1.0 supports 1)",
        ),
        (
            1,
            (node("n1", 2), node("n2", 1, silent_hours=100)),
            "n1 n2",
            1,
            "feature level 2 waits for n2 (a voting node, unreachable for 4 days; its release 0.1.0 "
            "supports 1: upgrade or drain it)",
        ),
        (
            1,
            (node("n1", 2),),
            "n1 n9",
            1,
            "feature level 2 waits for n9 (a voting node that has not reported its release)",
        ),
        (1, (node("n1", 2), node("n2", 0)), "n1", 1, "feature level 2 waits for n2 (has not reported its release)"),
        (
            2,
            (node("n1", 3), node("n2", 3), node("n3", 1)),
            "n1 n3",
            3,
            (
                "all reachable and voting nodes support feature level 3; too old to "
                "apply changes until they are upgraded: n3"
            ),
        ),
        (
            1,
            (node("n1", 2), *(node(f"o{n}", 1) for n in range(5))),
            "n1",
            1,
            "feature level 2 waits for o0 (release 0.1.0 supports 1), o1 (release 0.1.0 supports 1), "
            "o2 (release 0.1.0 supports 1) and 2 more",
        ),
    ],
)
def test_decide_level_returns_level_and_blocking_nodes(
    current: int, nodes: tuple[NodeRelease, ...], voters: str, level: int, reason: str
) -> None:
    decision = decide(current, *nodes, voters=voters)
    assert (decision.level, decision.reason) == (level, reason)


def test_reached_node_counts_despite_old_report() -> None:
    """After a long power failure, the last reports of all nodes are old."""
    nodes = (node("n1", 2, silent_hours=30), node("n2", 1, silent_hours=30))
    assert decide(1, *nodes, voters="n1", reached="n1").level == 2
    decision = decide(1, *nodes, voters="n1", reached="n1 n2")
    assert (decision.level, decision.reason) == (1, "feature level 2 waits for n2 (release 0.1.0 supports 1)")


NODES = st.lists(
    st.builds(
        NodeRelease,
        id=st.sampled_from("abcdef"),
        name=st.sampled_from("uvw"),
        release=st.just("x"),
        level=st.integers(0, 4),
        seen_ms=st.integers(NOW_MS - 2 * INACTIVE_AFTER_MS, NOW_MS),
    ),
    unique_by=lambda node: node.id,
    max_size=6,
)
NODE_IDS = st.frozensets(st.sampled_from("abcdefg"))


@given(st.integers(1, 4), NODES, NODE_IDS, NODE_IDS)
def test_new_level_is_supported_by_all_counted_nodes(
    current: int, nodes: list[NodeRelease], voters: frozenset[str], reached: frozenset[str]
) -> None:
    decision = decide_level(current, nodes, voters, NOW_MS, reached=reached)
    assert decision.level >= current
    assert decision.reason
    for node in nodes:
        counts = node.id in voters | reached or NOW_MS - node.seen_ms < INACTIVE_AFTER_MS
        if decision.level > current and counts and not 0 < node.level < current:
            assert node.level >= decision.level
    if decision.level > current:
        assert voters <= {node.id for node in nodes}


@given(st.integers(1, 4), NODES, NODE_IDS, NODE_IDS)
def test_inactive_nodes_do_not_affect_level(
    current: int, nodes: list[NodeRelease], voters: frozenset[str], reached: frozenset[str]
) -> None:
    active = [node for node in nodes if node.id in voters | reached or NOW_MS - node.seen_ms < INACTIVE_AFTER_MS]
    decision = decide_level(current, nodes, voters, NOW_MS, reached=reached)
    assert decision.level == decide_level(current, active, voters, NOW_MS, reached=reached).level
    reversed_decision = decide_level(current, reversed(nodes), voters, NOW_MS, reached=reached)
    assert reversed_decision == decision


@given(NODES, NODE_IDS, NODE_IDS)
def test_level_rises_when_last_node_is_upgraded(
    nodes: list[NodeRelease], voters: frozenset[str], reached: frozenset[str]
) -> None:
    """Upgrading the nodes one by one, in any order, raises the level with the last node that counts."""
    counted = [node for node in nodes if node.id in voters | reached or NOW_MS - node.seen_ms < INACTIVE_AFTER_MS]
    releases = {node.id: msgspec.structs.replace(node, level=1) for node in nodes}
    missing = voters - releases.keys()
    for upgraded, node in enumerate(counted, 1):
        releases[node.id] = msgspec.structs.replace(node, level=2)
        decision = decide_level(1, releases.values(), voters, NOW_MS, reached=reached)
        assert (decision.level == 2) == (upgraded == len(counted) and not missing)


@action(
    "POST /v1/boats/{boat}", permission="boat.paint", summary="Paint a boat", audit="paint {boat}", levels=(1, 3, 4)
)
class PaintBoat(Command, frozen=True, kw_only=True):
    """A command with three versions."""

    boat: Annotated[str, field("Boat.")]
    colour: Annotated[str, field("Colour.", since=2)] = "white"
    marks: Annotated[list[str], field("Marks.", since=3)] = msgspec.field(default_factory=list)


@action("POST /v1/boats/report", permission="boat.report", summary="Report", audit="report", levels=(2, 3))
class ReportBoat(Command, frozen=True, kw_only=True):
    """A report."""

    boat: Annotated[str, field("Boat.")]
    depth: Annotated[int, field("Depth.", since=2)] = 0


def body(command: feature_levels.VersionedCommand) -> dict[str, Any]:
    return dict(msgspec.msgpack.decode(command.body))


def test_command_is_encoded_in_newest_allowed_version() -> None:
    assert [newest_version((1, 3, 4), level) for level in range(6)] == [0, 1, 1, 2, 3, 3]
    boat = PaintBoat(boat="b")
    encoded = [encode_for_level(boat, level) for level in (1, 2, 3, 4, 9)]
    assert [(command.version, command.required_level) for command in encoded] == [
        (1, 1),
        (1, 1),
        (2, 3),
        (3, 4),
        (3, 4),
    ]
    assert [sorted(body(command)) for command in encoded] == [
        ["boat"],
        ["boat"],
        ["boat", "colour"],
        ["boat", "colour", "marks"],
        ["boat", "colour", "marks"],
    ]


def test_newer_field_is_rejected_in_commands_and_dropped_in_reports() -> None:
    with pytest.raises(Conflict, match="colour requires feature level 3, but the cluster has level 2") as caught:
        encode_for_level(PaintBoat(boat="b", colour="red"), 2)
    assert caught.value.code == "level-low"
    with pytest.raises(Conflict, match="marks requires feature level 4"):
        encode_for_level(PaintBoat(boat="b", marks=["x"]), 3)
    assert body(encode_for_level(PaintBoat(boat="b", colour="red"), 3)) == {"boat": "b", "colour": "red"}
    assert body(encode_for_level(ReportBoat(boat="b", depth=7), 2)) == {"boat": "b"}
    assert body(encode_for_level(ReportBoat(boat="b", depth=7), 3)) == {"boat": "b", "depth": 7}


def test_newer_command_is_rejected() -> None:
    with pytest.raises(Conflict, match="'Report' requires feature level 2, but the cluster has level 1"):
        encode_for_level(ReportBoat(boat="b"), 1)


def test_registry_rejects_invalid_levels() -> None:
    @action("POST /v1/x", permission="boat.x", summary="x", audit="x", levels=(2, 1, 5))
    class Odd(Command, frozen=True, kw_only=True):
        size: Annotated[int, field("Size.", since=2)]
        late: Annotated[int, field("Late.", since=9)] = 0

    with pytest.raises(TypeError) as caught:
        Registry((Feature(name="boat", actions=(Odd,)),), level=2)
    assert str(caught.value).split("; ") == [
        "Odd: levels must not decrease",
        "Odd needs level 5, this release has 2",
        "Odd.size was added in version 2 and needs a default",
        "Odd.late: there is no version 9",
    ]
    steps = (SchemaChange(1, "", level=2), SchemaChange(2, "", level=1), SchemaChange(3, "", level=3))
    with pytest.raises(TypeError) as caught:
        Registry((Feature(name="boat", schema=steps),), level=2)
    assert str(caught.value).split("; ") == [
        "boat: the levels of migrations only ever grow",
        "migration boat.3 needs level 3, this release has 2",
    ]


def test_levels_are_consecutive_and_described() -> None:
    assert list(feature_levels.LEVELS) == list(range(1, feature_levels.HIGHEST_SUPPORTED + 1))
    assert all(feature_levels.LEVELS.values())

"""The order of turns, and what they wait for."""

from __future__ import annotations

import random
from typing import Any

import pytest
from msgspec.structs import replace

from girginosvm.features.administration.update import plan
from girginosvm.features.administration.update.copying import MIRROR, choose_sources
from girginosvm.features.administration.update.plan import Facts, NodeFacts, Step, next_step
from girginosvm.features.administration.update.records import HOLD_MS, NodeUpdate, Update


def record(kind: Any, **values: Any) -> Any:
    return kind(**dict.fromkeys(kind.__struct_fields__, 0) | values)


INSTALLING = record(Update, state="installing", origin="v0", url="")
INSTALLED = replace(INSTALLING, state="installed", held_until_ms=HOLD_MS)


def cluster(voters: int, observers: int = 0, **changes: dict[str, Any]) -> Facts:
    names = [*(f"v{number}" for number in range(voters)), *(f"o{number:02}" for number in range(observers))]
    nodes = (NodeFacts(id=name, name=name, state="ready", is_voter=name[0] == "v") for name in names)
    return Facts(nodes=tuple(replace(node, **changes.get(node.id, {})) for node in nodes), leader="v0", now_ms=1)


def after_a_day(observer: dict[str, Any]) -> Facts:
    done = {"state": "done"}
    return replace(cluster(3, 1, v0=done, v1=done, v2=done, o00=observer), now_ms=HOLD_MS)


def reason(step: Step) -> str:
    assert step.kind == "wait"
    return str(step.why)


def test_one_observer_goes_first_and_then_a_tenth_at_once() -> None:
    assert next_step(INSTALLING, cluster(5, 30)).nodes == ("o00",)
    assert next_step(INSTALLING, cluster(5, 30, o00={"state": "done"})).nodes == ("o01",)  # it had the release before
    assert next_step(INSTALLING, cluster(5, 30, o00={"state": "done", "turn_at_ms": 1})).nodes == ("o01", "o02", "o03")


def test_witness_is_the_first_voter() -> None:
    assert next_step(INSTALLING, cluster(3, v2={"is_witness": True})).nodes == ("v2",)


def test_busy_node_lets_another_one_go_first_but_not_the_leader() -> None:
    assert next_step(INSTALLING, cluster(3, v1={"busy_vm": "web"})).nodes == ("v2",)
    assert "web" in reason(next_step(INSTALLING, cluster(3, v1={"busy_vm": "web"}, v2={"state": "done"})))


def test_backup_delays_a_turn_only_for_a_while() -> None:
    facts = cluster(1, v0={"backed_up_vm": "web"})
    assert "backing up" in reason(next_step(INSTALLING, facts))
    assert next_step(INSTALLING, replace(facts, now_ms=plan.BACKUP_PATIENCE_MS)).kind == "turn"


@pytest.mark.parametrize("cause", ["unprotected_vm", "failing_over_vm"])
def test_no_turn_begins_while_failover_is_not_ready(cause: str) -> None:
    facts = replace(cluster(3, 1), **{cause: "web"})
    assert "web" in reason(next_step(INSTALLING, facts))
    assert next_step(INSTALLING, replace(facts, now_ms=plan.WAIT_LIMIT_MS)).code == "update-stalled"


def test_update_ends_without_a_node_only_when_that_stays_away() -> None:
    facts = cluster(1, 1, v0={"state": "done"}, o00={"is_reachable": False})
    assert next_step(INSTALLING, facts) == Step("wait")
    assert next_step(INSTALLING, replace(facts, now_ms=plan.RETURN_PATIENCE_MS)) == Step("finish")


def test_rollback_does_not_wait_long_for_a_protection() -> None:
    rollback, facts = replace(INSTALLING, is_rollback=True), replace(cluster(3), unprotected_vm="web")
    assert "web" in reason(next_step(rollback, facts))
    assert next_step(rollback, replace(facts, now_ms=plan.PROTECTION_PATIENCE_MS)).kind == "turn"


@pytest.mark.parametrize(
    "node",
    [
        pytest.param({"state": "failed"}, id="a late node has returned to the old release"),
        pytest.param({"state": "done", "turn_at_ms": 1, "is_reachable": False}, id="an updated node is down"),
        pytest.param({"state": "pending", "is_reachable": False}, id="a node has been away all the time"),
        pytest.param({"state": "ready"}, id="a late node waits for its turn"),
        pytest.param({"state": ""}, id="a node has just joined"),
    ],
)
def test_update_keeps_its_rollback_while_a_node_does_not_work_with_the_release(node: dict[str, Any]) -> None:
    assert next_step(INSTALLED, after_a_day(node)).kind != "confirm"


def test_update_confirms_itself_a_day_after_its_last_turn_unless_it_is_held() -> None:
    facts = after_a_day({"state": "skipped", "is_reachable": False})
    assert next_step(INSTALLED, facts) == Step("confirm")
    assert next_step(replace(INSTALLED, is_held=True), facts) == Step("wait")
    assert next_step(replace(INSTALLED, changed_at_ms=1), facts) == Step("wait")
    assert next_step(INSTALLED, replace(facts, watched_since_ms=HOLD_MS - 1000)) == Step("wait")
    assert "o00" in reason(next_step(INSTALLED, after_a_day({"state": "done", "is_reachable": False})))


def test_time_without_a_leader_counts_for_no_limit() -> None:
    facts = replace(cluster(3, v1={"state": "turn"}), now_ms=2 * plan.TURN_LIMIT_MS)
    assert next_step(INSTALLING, facts).kind == "give-up"
    assert next_step(INSTALLING, replace(facts, watched_since_ms=facts.now_ms - 1000)) == Step("wait")


def test_center_is_backed_up_by_the_leader_if_the_first_node_is_away() -> None:
    checking = replace(INSTALLING, state="checking", origin="o00")
    assert next_step(checking, cluster(3, 1)) == Step("back-up", ("o00",))
    assert next_step(checking, cluster(3, 1, o00={"is_reachable": False})) == Step("back-up", ("v0",))


@pytest.mark.parametrize("seed", range(40))
def test_turns_keep_their_invariants_while_nodes_come_and_go_and_all_are_updated_in_the_end(seed: int) -> None:
    chance = random.Random(seed)
    facts = cluster(chance.choice((1, 2, 3, 5)), chance.choice((0, 1, 25, 40)))
    nodes = {node.id: node for node in facts.nodes}
    for _ in range(3 * (len(nodes) - 1)):
        one, other = chance.sample(list(nodes), 2)
        nodes[one] = replace(nodes[one], partners=nodes[one].partners | {other})
        nodes[other] = replace(nodes[other], partners=nodes[other].partners | {one})
    voters = [name for name, node in nodes.items() if node.is_voter]
    for number in range(200):
        risk = 0.2 if number < 100 else 0
        leader = chance.choice(voters)
        for name, node in nodes.items():
            is_reachable = name == leader or chance.random() >= risk
            nodes[name] = replace(node, is_reachable=is_reachable, busy_vm="web" * (chance.random() < risk))
        facts = Facts(
            nodes=tuple(nodes.values()), leader=leader, now_ms=1, unprotected_vm="web" * (chance.random() < risk)
        )
        step = next_step(INSTALLING, facts)
        group = [nodes[name] for name in step.nodes]
        waiting = [node for node in facts.nodes if node.state == "ready" and node.is_reachable]
        assert (step.kind == "finish") == all(node.state == "done" for node in facts.nodes)
        for node in group:
            present = sum(nodes[voter].is_reachable and voter != node.id for voter in voters)
            assert node in waiting
            assert (node.busy_vm, facts.unprotected_vm, node.partners & set(step.nodes)) == ("", "", set())
            if node.is_voter:
                assert 2 * present > len(voters) or present + 1 == len(voters) < 3
                assert (len(group), [other for other in waiting if not other.is_voter]) == (1, [])
                assert node.id != leader or waiting == [node]
            nodes[node.id] = replace(node, state="turn", turn_at_ms=1)
        assert len(group) <= max(1, (len(nodes) - len(voters)) // 10)
        if group:
            assert next_step(INSTALLING, replace(facts, nodes=tuple(nodes.values()))) == Step("wait")
        nodes |= {name: replace(nodes[name], state="done") for name in step.nodes}
    assert {node.state for node in nodes.values()} == {"done"}


def test_mirror_is_asked_by_one_node_and_each_copy_serves_two_more() -> None:
    update = replace(INSTALLING, origin="n100", url="https://mirror.example.net/bundle")
    rows = {f"n{number}": record(NodeUpdate, node=f"n{number}", state="pending") for number in range(256)}
    rounds = []
    while missing := [name for name, row in rows.items() if not row.has_bundle]:
        chosen = {name: choose_sources(name, update, list(rows.values())) for name in missing}
        rounds.append({name: sources[0] for name, sources in chosen.items() if sources})
        assert max(map(list(rounds[-1].values()).count, rounds[-1].values())) <= 2
        rows |= {name: replace(rows[name], has_bundle=True) for name in rounds[-1]}
    assert rounds[0] == {"n100": MIRROR}
    assert [len(copies) for copies in rounds] == [1, 2, 6, 18, 54, 162, 13]

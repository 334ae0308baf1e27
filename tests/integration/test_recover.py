"""Recovery after most voters are lost: one survivor continues alone with its data. Real processes on fake hosts."""

from __future__ import annotations

import contextlib
import json

import pytest

from tests.support.comparisons import compare
from tests.support.crash_cases import create_running_vm
from tests.support.node_cluster import StartNode, join, membership, wait_for_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.ports import free_port
from tests.support.recovery_cluster import (
    PROOF,
    create_token,
    first_stream_lines,
    last_event_id,
    recover,
    recovery_events,
    recovery_preview,
    request_recovery,
    start_voting_nodes,
    stop_others,
    token_names,
)

# Failpoints at each step of a recovery: in the process that accepts it, and in the next one, which carries it out.
RECOVERY_FAILPOINTS = tuple(
    f"raft/recover.{step}:{side}" for step in ("written", "journal", "recorded") for side in ("before", "after")
)


def test_recovery_of_two_keeps_writes_and_vms(start_node: StartNode) -> None:
    first, second = start_node("n1").ready(), start_node("n2").ready()
    second.upload_image("tiny", create_qcow2(second.root / "tiny.qcow2"))
    vm = create_running_vm(second)
    join(second, first, "n2", confirm=True)
    wait_for_voters(second, 2)
    first.wait_for(f"/v1/vms/{vm}", lambda answer: answer.get("state") == "running")
    names = {f"before-{n}" for n in range(20)}
    for name in sorted(names):
        create_token(first, name)
    center = {"node": "n1", "bind": f"127.0.0.1:{free_port()}", "public_url": "https://center.example.net"}
    first.call("POST", "/v1/center/promote", center)
    second.wait_for("/v1/centers", lambda answer: [item["name"] for item in answer["items"]] == ["n1"])
    before = second.call("GET", f"/v1/vms/{vm}")
    vm_events = [event for event in second.host_state()["happened"]["events"] if event[1] == vm]
    stop_others(second, first)
    _check_lost_quorum_advice(second, center)
    recover(second, "n1")
    assert token_names(second) >= names
    create_token(second, "after")
    after = second.call("GET", f"/v1/vms/{vm}")
    assert {key: before[key] for key in ("name", "generation", "state", "node")} == {
        key: after[key] for key in ("name", "generation", "state", "node")
    }
    assert [event for event in second.host_state()["happened"]["events"] if event[1] == vm] == vm_events
    second.call("POST", f"/v1/vms/{vm}/stop", {"force": True})
    second.wait_for(f"/v1/vms/{vm}", lambda answer: answer["state"] == "stopped")


def _check_lost_quorum_advice(node: Node, center: dict[str, str]) -> None:
    status, problem = node.request("POST", "/v1/pools", {"name": "late", "path": "/srv/late"})
    assert (status, problem["code"], problem["family"]) == (503, "no-leader", "NoQuorum")
    assert "girginosvm cluster recover" in problem["hint"]
    assert any("girginosvm cluster recover" in text for text in membership(node)["problems"])
    preview = recovery_preview(node)
    assert (preview["possible"], preview["gone"], preview["rejoin"], preview["machines_there"]) == (
        True,
        ["n1"],
        [],
        [],
    )
    assert preview["voters"] == ["n1 (unreachable)", "n2 (this node)"]
    assert "as one of two voting nodes, it does not wait for a quorum" in preview["may_run_twice"]
    assert preview["may_be_lost"] == [
        "no completed change, if these 2 were the voting nodes until the end: each change was stored on 2 of them"
    ]
    assert preview["command"] == 'girginosvm cluster recover --lost-node n1 --proof "HOW YOU KNOW IT"'
    assert preview["centers"] == [
        f"n1 serves {center['public_url']} again after it has joined again; to use this node instead: girginosvm "
        f"cluster center promote --bind {center['bind']} --public-url {center['public_url']}"
    ]
    assert not recovery_events(node)


def test_recovery_is_recorded_in_event_log(start_node: StartNode) -> None:
    first, second = start_voting_nodes(start_node, 2)
    cluster_id, applied_index = membership(second)["cluster"], membership(second)["applied_index"]
    stream = second.call("GET", "/v1/events?limit=1")
    assert stream["items"]
    stop_others(second, first)
    last_index = membership(second)["last_index"]
    recover(second, "n1")
    (event,) = recovery_events(second)
    assert event["text"].startswith(f"the cluster was recovered without n1, from log entry {last_index} of term ")
    assert event["text"].endswith(f"Reason: {PROOF}")
    assert (event["actor"], event["why"]) == ("root", PROOF)
    assert event["index"] == last_index + 2 > applied_index  # the entry before it holds the new members
    assert membership(second)["cluster"] == cluster_id
    assert second.call("GET", "/v1/events/verify")["next"] == ""


def test_event_stream_restarts_after_recovery(start_node: StartNode) -> None:
    first, second = start_voting_nodes(start_node, 2)
    event_id = last_event_id(second)
    stop_others(second, first)
    recover(second, "n1")
    create_token(second, "after")
    assert last_event_id(second).partition(".")[0] != event_id.partition(".")[0]
    assert first_stream_lines(second, event_id)[1] == "event: reset"


def test_recovery_of_three_warns_of_lost_writes(start_node: StartNode) -> None:
    first, second, third = start_voting_nodes(start_node, 3)
    for n in range(5):
        create_token(first, f"before-{n}")
    third.wait_for("/v1/tokens", lambda answer: "before-4" in {item["name"] for item in answer["items"]})
    first.stop()
    assert request_recovery(third, "n1", proof=PROOF)[1]["code"] == "recover-needless"
    stop_others(third, second)
    assert request_recovery(third, "n1", proof=PROOF)[1]["code"] == "recover-unaccounted"
    preview = recovery_preview(third)
    assert preview["gone"] == ["n1", "n2"]
    assert preview["may_be_lost"][0].startswith("the latest changes")
    recover(third, "n1", "n2")
    assert token_names(third) >= {f"before-{n}" for n in range(5)}
    create_token(third, "after")


def test_node_joins_recovered_cluster_by_snapshot(start_node: StartNode) -> None:
    """The log does not reach back to the recovery any more."""
    small_log = {"GIRGINOSVM_JOURNAL_COMPACT_ENTRIES": "20", "GIRGINOSVM_JOURNAL_SEGMENT_BYTES": "16384"}
    first, second = start_node("n1", **small_log).ready(), start_node("n2", **small_log).ready()
    join(second, first, "n2")
    wait_for_voters(second, 2)
    for n in range(30):
        create_token(first, f"before-{n}")
    stop_others(second, first)
    recover(second, "n1")
    for n in range(60):
        create_token(second, f"after-{n}")
    third = start_node("n3", **small_log).ready()
    join(third, second, "n3")
    names = {f"before-{n}" for n in range(30)} | {f"after-{n}" for n in range(60)}
    third.wait_until(lambda: token_names(third) >= names, "every acknowledged write")
    assert "raft.snapshot-installed" in (third.root / "log").read_text()
    assert last_event_id(third).partition(".")[0] == last_event_id(second).partition(".")[0]
    assert compare([second, third]) == ["equal"] * 2


def test_recovery_commits_unacknowledged_entries(start_node: StartNode) -> None:
    """An entry that only the leader has on disk was never acknowledged, but the recovery keeps it."""
    first, second = start_voting_nodes(start_node, 2)
    leader, other = (first, second) if membership(first)["leader"] == "n1" else (second, first)
    name = membership(other)["node"]
    last_index = membership(leader)["last_index"]
    other.pause()
    with contextlib.suppress(OSError):
        leader.request("POST", "/v1/tokens", {"name": "unacknowledged", "role": "viewer"})
    assert membership(leader)["last_index"] > last_index
    assert "unacknowledged" not in token_names(leader)
    # The other node is paused, but its connection is still open.
    status, problem = request_recovery(leader, name, proof=PROOF)
    assert (status, problem["code"]) == (409, "recover-needless")
    assert "a node may hang" in problem["detail"]
    other._stopping = True  # killed while paused: if it resumed, it would store the entry first
    for process in other._processes.values():
        process.kill()
    leader.wait_until(lambda: recovery_preview(leader)["possible"], "the connection to be closed")
    assert any("take effect" in loss for loss in recovery_preview(leader)["may_be_lost"])
    recover(leader, name)
    assert "unacknowledged" in token_names(leader)


@pytest.mark.parametrize("point", RECOVERY_FAILPOINTS)
def test_recovery_survives_kill_at_every_step(start_node: StartNode, point: str) -> None:
    first, second = start_voting_nodes(start_node, 2)
    create_token(first, "before")
    stop_others(second, first)
    (second.root / "fuse").write_text(point)
    with contextlib.suppress(OSError, json.JSONDecodeError):
        request_recovery(second, "n1", proof=PROOF)
    second.wait_until(lambda: second.killed, f"{point} to be reached")
    assert not (second.root / "fuse").exists()
    if point == "raft/recover.written:before":
        second.wait_for("/v1/membership", lambda answer: len(answer["members"]) == 2 and not answer["quorum"])
        assert not recovery_events(second)
        recover(second, "n1")
    second.wait_for("/v1/membership", lambda answer: len(answer["members"]) == 1 and answer["leader"])
    create_token(second, "after")
    assert token_names(second) >= {"before", "after"}
    assert len(recovery_events(second)) == 1
    assert not list((second.root / "var/lib/girginosvm/raft").glob("recover*"))

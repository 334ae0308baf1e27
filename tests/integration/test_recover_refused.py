"""Recovery is refused without a proof, to remote users, and while other nodes may still be reachable."""

from __future__ import annotations

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

from tests.support.node_cluster import (
    StartNode,
    drain_to_one_voter,
    is_member,
    join,
    membership,
    start_voters,
    wait_for_voters,
)
from tests.support.node_processes import REPO
from tests.support.recovery_cluster import (
    PROOF,
    recover,
    recovery_events,
    request_recovery,
    start_voting_nodes,
    stop_others,
)


def test_concurrent_recoveries_allow_one(start_node: StartNode) -> None:
    """Two survivors with equal logs reach each other. If both recovered, there would be two clusters with one id."""
    nodes = {name: start_node(name).ready() for name in ("n1", "n2", "n3", "n4")}
    for name in ("n2", "n3", "n4"):
        join(nodes[name], nodes["n1"], name)
    wait_for_voters(nodes["n4"], 3)
    observer = next(member["name"] for member in membership(nodes["n1"])["members"] if member["role"] == "observer")
    voter, *lost = (name for name in nodes if name != observer)
    survivors = [nodes[voter], nodes[observer]]
    for name in lost:
        nodes[name].stop()
    for node in survivors:
        node.wait_for("/v1/membership", lambda answer: not answer["quorum"])
    for _ in range(20):  # until the two requests no longer refuse each other
        with ThreadPoolExecutor() as pool:
            answers = list(pool.map(lambda node: request_recovery(node, *lost, proof=PROOF), survivors))
        accepted = [status for status, _ in answers].count(202)
        assert accepted < 2, answers
        if accepted:
            return
        assert {answer["code"] for _, answer in answers} <= {"recover-elsewhere"}, answers


def test_observer_cannot_recover_while_voter_is_reachable(start_node: StartNode) -> None:
    nodes = start_voters(start_node, 3)
    drain_to_one_voter(nodes)
    _, second, third = nodes.values()
    third._stopping = True  # keeps the supervisor from starting it again
    third._processes["agent"].kill()
    stop_others(second, nodes["n1"])
    assert request_recovery(second, "n1", "n3", proof=PROOF)[1]["code"] == "recover-answers"
    third.stop()
    assert recover(second, "n1", "n3")["gone"] == ["n1", "n3"]


def test_recover_requires_proof_and_confirmation(start_node: StartNode) -> None:
    first, second = start_voting_nodes(start_node, 2)
    raft_folder = second.root / "var/lib/girginosvm/raft"
    stop_others(second, first)
    for body, code in (
        ({"without": ["n1"]}, "proof-missing"),
        ({"without": ["n1"], "proof": "sure"}, "proof-missing"),
        ({"without": ["n1"], "i_am_sure": "yes"}, "proof-missing"),
        ({"without": ["n1"], "i_am_sure": "yes", "proof": PROOF}, "proof-missing"),
        ({"proof": PROOF}, "without-missing"),
        ({"without": ["n2"], "proof": PROOF}, "recover-itself"),
        ({"without": ["n9"], "proof": PROOF}, "member-missing"),
    ):
        assert second.call("POST", "/v1/cluster/recover", body)["code"] == code
        assert not (raft_folder / "recover").exists()
    assert len(membership(second)["members"]) == 2
    assert request_recovery(second, "n1", i_am_sure="I know that n1 will never run again with this identity")[0] == 202


def test_command_line_recovers_after_confirmation(start_node: StartNode) -> None:
    first, second = start_voting_nodes(start_node, 2)
    stop_others(second, first)

    def run_cli(*arguments: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "girginosvm", *arguments, "--root", str(second.root)]
        return subprocess.run(command, cwd=REPO, capture_output=True, text=True, check=False, timeout=60)

    result = run_cli("cluster", "recover")
    assert result.returncode == 0, result.stderr
    assert "n1 (unreachable)" in result.stdout
    assert "--lost-node n1 --proof" in result.stdout
    result = run_cli("cluster", "recover", "--without", "n1")
    assert (result.returncode, "(proof-missing)" in result.stderr) == (10, True)
    assert "--lost-node n1 --proof" in result.stderr
    result = run_cli("cluster", "recover", "--without", "n1", "--proof", PROOF, "--dry-run")
    assert result.returncode == 0
    assert not recovery_events(second)
    result = run_cli("cluster", "recover", "--without", "n1", "--proof", PROOF)
    assert result.returncode == 0, result.stderr
    second.wait_for("/v1/membership", lambda answer: answer["leader"])
    assert len(recovery_events(second)) == 1


def test_recover_is_for_local_root_only(start_node: StartNode) -> None:
    first, second = start_voting_nodes(start_node, 2)
    admin = second.call("POST", "/v1/tokens", {"name": "all", "role": "admin"})["token"]
    stop_others(second, first)
    command = [
        sys.executable,
        "-m",
        "girginosvm",
        "cluster",
        "recover",
        "--without",
        "n1",
        "--proof",
        PROOF,
        "--url",
        f"https://127.0.0.1:{second.port}",
        "--root",
        str(second.root),
    ]
    environment = os.environ | {"GIRGINOSVM_API_TOKEN": admin}
    result = subprocess.run(command, cwd=REPO, capture_output=True, text=True, check=False, timeout=60, env=environment)
    assert (result.returncode, "(local-only)" in result.stderr) == (3, True), result.stderr
    assert len(membership(second)["members"]) == 2
    assert is_member(second, "n2")

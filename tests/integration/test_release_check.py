"""What the update service relies on in real processes: the trial of a release, and a leader that hands over."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from tempfile import mkdtemp

import apsw

from tests.support.lab.later_release import TABLE
from tests.support.node_cluster import StartNode, membership, start_voters
from tests.support.node_processes import REPO

LATER = ("tests.support.lab.later_release", "98.0.0")


def try_release(root: Path, *module: str) -> tuple[int, str]:
    command = [sys.executable, "-m", *module, "__check-release", mkdtemp(dir=root)]
    environment = os.environ | {"GIRGINOSVM_ROOT": str(root)}
    result = subprocess.run(command, cwd=REPO, env=environment, capture_output=True, text=True, check=False)
    return result.returncode, result.stdout + result.stderr


def test_trial_finds_what_would_keep_a_release_from_starting(start_node: StartNode) -> None:
    node = start_node("n1").ready()
    assert try_release(node.root, *LATER) == (0, "")
    node.stop()

    database = apsw.Connection(str(node.root / "var/lib/girginosvm/db/state.db"))
    database.execute(f"CREATE TABLE {TABLE} (other TEXT)")  # the trial has not created it here
    code, output = try_release(node.root, *LATER)
    assert (code, f"{TABLE} already exists" in output) == (5, True), output

    database.execute("UPDATE machine_state SET feature_level = feature_level + 1")
    database.close()
    code, output = try_release(node.root, "girginosvm")
    assert (code, "the database has feature level" in output) == (5, True), output

    (node.root / "etc/girginosvm").mkdir(parents=True, exist_ok=True)
    (node.root / "etc/girginosvm/girginosvm.toml").write_text("of_a_later_release = 1\n")
    code, output = try_release(node.root, "girginosvm")
    assert (code, "unknown setting of_a_later_release" in output) == (2, True), output


def test_leader_hands_over_before_it_stops_unless_the_others_have_no_quorum(start_node: StartNode) -> None:
    nodes = start_voters(start_node, 3)
    first = nodes.pop(membership(nodes["n1"])["leader"])
    first.stop()
    assert '"reason":"this node stops","succeeded":true' in first.log_tail()
    other = next(iter(nodes.values()))
    status = other.wait_for("/v1/membership", lambda status: status["leader"] in nodes and status["quorum"])
    assert other.call("GET", "/v1/tokens?fresh=1")["items"] == []

    second = nodes[status["leader"]]
    second.stop()
    assert "raft.hands-over" not in second.log_tail()

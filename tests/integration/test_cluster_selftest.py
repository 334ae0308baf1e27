"""`selftest --cluster` on three nodes with fake hosts: its output, and what a kill of the command or leader leaves."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from girginosvm.hypervisor.fake.state import FakeHostState
from tests.integration.test_replicas import failpoints
from tests.support.lab.namespaces import wait_until
from tests.support.node_cluster import StartNode, membership, start_voters
from tests.support.node_processes import REPO, Node

PATH = "/v1/selftest/cluster"
_TRIALS = ("ask_guest", "is_echoed", "closed_ports", "measure", "denials")
TRIAL_FAILPOINTS = failpoints(*(f"trials.{name}" for name in _TRIALS))


def start_command(node: Node, *words: str) -> subprocess.Popen[str]:
    argv = [sys.executable, "-m", "girginosvm", *words, "--root", str(node.root)]
    return subprocess.Popen(argv, cwd=REPO, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)


def run_command(node: Node, *words: str) -> tuple[int, str]:
    process = start_command(node, *words)
    output = process.communicate(timeout=400)[0]
    return process.returncode, output


def host_of(node: Node) -> FakeHostState:
    return FakeHostState(node.root / "var/lib/girginosvm/fake-host.json")


def remains(nodes: dict[str, Node], destination: Path) -> list[str]:
    found = [str(path) for path in destination.glob("*/vm/*")]
    for node in nodes.values():
        for name in ("domains", "volumes", "replicas"):
            found += node.host_state().get(name, ())
        found += [name for name in node.host_state()["bridges"] if name.startswith("vpc")]
        found += [str(path) for name in ("images", "seeds") for path in node.root.glob(f"var/lib/girginosvm/{name}/*")]
    return found


@pytest.fixture
def destination(tmp_path: Path) -> Path:
    return tmp_path / "nas"


@pytest.fixture
def nodes(start_node: StartNode, destination: Path) -> dict[str, Node]:
    nodes = start_voters(start_node, 3)
    nodes["n1"].call("POST", "/v1/backup-destinations", {"name": "nas", "kind": "local", "path": str(destination)})
    return nodes


def test_command_prints_each_step_and_the_result_is_kept(nodes: dict[str, Node], destination: Path) -> None:
    code, output = run_command(nodes["n2"], "selftest", "--cluster")
    assert (code, "left out:" in output) == (0, False), output
    assert output.count("n3 -> n1: handover default: passed: the guest reads its marker\n") == 1
    assert "The cluster has passed the acceptance test" in run_command(nodes["n3"], "cluster", "selftest", "show")[1]
    report = run_command(nodes["n1"], "cluster", "selftest", "report")[1]
    assert [host["name"] for host in json.loads(report)["hosts"]] == ["node-1", "node-2", "node-3"]
    assert remains(nodes, destination) == []


def test_failed_step_has_its_cause_and_the_exit_code_1(start_node: StartNode) -> None:
    node = start_voters(start_node, 1)["n1"]
    with host_of(node).edit("trials") as trials:
        trials["denials"] = ["qemu-kvm (svirt_t) may not { read } file disk (var_t)"]
    node.call("POST", "/v1/networks", {"name": "lan", "bridge": "br-lan", "cidr": "10.9.0.0/24", "gateway": "10.9.0.1"})
    code, output = run_command(node, "selftest", "--cluster")
    assert code == 1, output
    assert "n1: migration default: left out: no other node both has this pool and accepts new VMs\n" in output
    assert (
        "n1: network lan: FAILED: bridge br-lan has no network card, so its VMs reach only each other\n"
        "    SELinux denied: qemu-kvm (svirt_t) may not { read } file disk (var_t)\n    next: make a card"
    ) in output


@pytest.mark.parametrize("step", ["migration", "backup"])
def test_killed_command_and_leader_leave_nothing_behind(nodes: dict[str, Node], destination: Path, step: str) -> None:
    leader = nodes[membership(nodes["n1"])["leader"]]
    other = next(node for node in nodes.values() if node is not leader)
    with start_command(other, "selftest", "--cluster") as command:
        try:
            for awaited in dict.fromkeys(("migration", step)):
                other.wait_for(PATH, lambda result, kind=awaited: any(each["step"] == kind for each in result["steps"]))
        finally:
            command.kill()
    leader.kill("raft")
    leader.kill("agent")
    code, output = run_command(other, "cluster", "selftest", "run")
    assert (code, "selftest-running" in output) == (5, True), output
    result = wait_until(lambda: (found := other.call("GET", PATH))["ended_at"] and found, 600, "the result")
    assert (result["state"], result["leftovers"]) == ("failed", [])
    assert any("the node was interrupted" in each["says"] for each in result["steps"])
    assert remains(nodes, destination) == []


@pytest.mark.parametrize("point", TRIAL_FAILPOINTS)
def test_agent_killed_at_a_trial_leaves_nothing_behind(start_node: StartNode, destination: Path, point: str) -> None:
    nodes = start_voters(start_node, 2)
    node, fuse = nodes["n1"], nodes["n1"].root / "fuse"
    fuse.write_text(point)
    assert "run" in nodes["n2"].call("POST", PATH, {})
    node.wait_until(lambda: not fuse.exists(), "the kill")
    result = wait_until(lambda: (found := nodes["n2"].call("GET", PATH))["ended_at"] and found, 600, "the result")
    assert (result["state"], result["leftovers"], remains(nodes, destination)) == ("failed", [], [])

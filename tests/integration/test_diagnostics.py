"""Tests `quorum` and `doctor` with real processes on fake hosts, with and without a majority."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import msgspec
import pytest

from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.hypervisor.fake.host import FakeHost
from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import REPO, Node, UnixConnection, create_qcow2


def run_cli(node: Node, *arguments: str) -> tuple[int, Any, str]:
    """Run a CLI command on this node. Returns the exit code, the JSON output and the text of stderr."""
    result = subprocess.run(
        [sys.executable, "-m", "girginosvm", *arguments, "--root", str(node.root), "-f", "json"],
        cwd=REPO,
        check=False,
        capture_output=True,
        text=True,
        timeout=60,
    )
    return result.returncode, json.loads(result.stdout or "null"), result.stderr


def read_age_ms(node: Node, path: str = "/v1/nodes") -> int:
    """Read from this node and return how old the answer may be."""
    connection = UnixConnection(node.root / "run/girginosvm/agent.sock")
    try:
        connection.request("GET", path)
        answer = connection.getresponse()
        assert answer.status == 200, answer.read()
        assert answer.read()
        return int(answer.headers["X-Leader-Age-Ms"])
    finally:
        connection.close()


def find_check(diagnosis: Any, name: str) -> dict[str, str]:
    """Return the worst check with this name."""
    return next(check for check in diagnosis["checks"] if check["name"] == name)


def test_quorum_reports_two_paused_nodes(start_node: StartNode) -> None:
    nodes = start_voters(start_node, 3)
    for node in nodes.values():
        exit_code, quorum, _ = run_cli(node, "quorum")
        assert (exit_code, quorum["quorum"], quorum["voters"], quorum["voters_reached"], quorum["may_fail"]) == (
            0,
            True,
            3,
            3,
            1,
        )
        assert read_age_ms(node) < 2_000
    leader = nodes[quorum["leader"]]
    exit_code, quorum, _ = run_cli(leader, "quorum")
    assert sorted(member["role"] for member in quorum["members"]) == ["leader", "voter", "voter"]
    assert all(
        member["lag"] is not None and member["heard_ms"] < 2_000 and member["panel"] for member in quorum["members"]
    )

    nodes["n1"].pause()
    nodes["n2"].pause()
    try:
        third = nodes["n3"]
        third.wait_until(lambda: run_cli(third, "quorum")[0] == 7, "n3 to lose its quorum")
        third.wait_until(lambda: "unreachable: n1, n2" in run_cli(third, "quorum")[1]["says"], "both to be unreachable")
        exit_code, quorum, stderr = run_cli(third, "quorum")
        assert (exit_code, stderr, quorum["leader"], quorum["voters_reached"]) == (7, "", "", 1)
        assert quorum["says"] == (
            "no quorum, so no changes are possible: 1 of 3 voting nodes are reachable, and 2 are needed; "
            "unreachable: n1, n2"
        )
        commands = [command["command"] for command in quorum["by_hand"]]
        assert "systemctl start girginosvm-raft girginosvm" in commands
        assert "girginosvm cluster recover" in commands
        assert third.call("GET", "/v1/membership")["quorum"] is False  # the panel shows its warning bar by this field
        # Reads are still answered, with an upper limit of their age.
        age_before = read_age_ms(third)
        third.wait_until(lambda: read_age_ms(third) > age_before + 1_000, "the age to grow")
        assert read_age_ms(third) >= 2_000
        exit_code, diagnosis, _ = run_cli(third, "doctor")
        assert (exit_code, diagnosis["verdict"], find_check(diagnosis, "raft")["says"]) == (2, "fail", quorum["says"])
        assert find_check(diagnosis, "raft")["next"] == "girginosvm status --quorum"
    finally:
        nodes["n1"].resume()
        nodes["n2"].resume()
    third.wait_until(lambda: run_cli(third, "quorum")[0] == 0, "quorum")
    third.wait_until(lambda: read_age_ms(third) < 1_000, "a new message of the leader")


def test_agent_reports_stopped_raft_process(start_node: StartNode) -> None:
    node = start_node("n1").ready()
    os.kill(node.pid("raft"), signal.SIGSTOP)
    try:
        exit_code, quorum, _ = run_cli(node, "quorum")
        assert (exit_code, quorum["quorum"]) == (7, False)
        assert quorum["says"].startswith("the Raft service did not respond within 5 s: no changes are possible")
        assert "systemctl restart girginosvm-raft" in [command["command"] for command in quorum["by_hand"]]
        exit_code, diagnosis, _ = run_cli(node, "doctor")
        assert (exit_code, find_check(diagnosis, "raft")["state"]) == (2, "fail")
        assert "journal" not in {check["name"] for check in diagnosis["checks"]}  # only the raft process can report it
        assert read_age_ms(node) > 3_000
    finally:
        os.kill(node.pid("raft"), signal.SIGCONT)
    node.wait_until(lambda: run_cli(node, "quorum")[0] == 0, "the raft process to answer again")


def test_command_line_names_next_command_for_stopped_node(start_node: StartNode) -> None:
    node = start_node("n1").ready()
    node.stop()
    exit_code, quorum, stderr = run_cli(node, "quorum")
    assert (exit_code, quorum) == (7, None)
    assert "no agent answers at" in stderr
    assert "systemctl status girginosvm girginosvm-raft" in stderr


def test_doctor_finds_damage_on_running_node(start_node: StartNode) -> None:
    node = start_node("n1").ready()
    node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))

    def is_healthy() -> bool:
        """Return whether all checks pass except libvirt: a fake host has no hardware acceleration."""
        exit_code, diagnosis, _ = run_cli(node, "doctor")
        return (exit_code, [check["name"] for check in diagnosis["checks"] if check["state"] != "ok"]) == (
            1,
            ["libvirt"],
        )

    node.wait_until(is_healthy, "all checks to pass")
    _, diagnosis, _ = run_cli(node, "doctor")
    assert {check["name"] for check in diagnosis["checks"]} >= {
        "raft",
        "journal",
        "database",
        "history",
        "disk",
        "certificate",
        "cluster key",
        "pool",
        "images",
        "ports",
        "operations",
        "nodes",
        "releases",
        "tokens",
        "work",
        "settings",
    }
    with ThreadPoolExecutor(12) as executor:
        answers = list(executor.map(lambda _: node.request("GET", "/v1/doctor"), range(12)))
    assert {status for status, _ in answers} == {200}
    assert len({diagnosis["at"] for _, diagnosis in answers}) < 12  # concurrent requests share one run of the checks
    (image,) = (node.root / "var/lib/girginosvm/images").glob("*.qcow2")
    image.unlink()
    toml = node.root / "etc/girginosvm/girginosvm.toml"
    toml.parent.mkdir(parents=True, exist_ok=True)
    toml.write_text("reserve_memory_mb = 700\n")
    (node.root / "var/lib/girginosvm/pki/ca.crt").rename(node.root / "ca.moved")
    exit_code, diagnosis, _ = run_cli(node, "doctor")
    assert exit_code == 2
    failed = {
        check["name"]: (check["state"], check["says"])
        for check in reversed(diagnosis["checks"])
        if check["state"] != "ok"
    }
    assert failed["images"] == ("fail", "the file of 1 image is missing on this node: tiny")
    assert failed["certificate"][0] == "fail"
    assert failed["settings"] == ("warn", "changed since the service started: reserve_memory_mb")
    (node.root / "ca.moved").rename(node.root / "var/lib/girginosvm/pki/ca.crt")


@pytest.mark.soak
def test_doctor_reports_returned_domain_that_can_be_adopted(start_node: StartNode) -> None:
    node = start_node("n1").ready()
    assert find_check(run_cli(node, "doctor")[1], "machines")["state"] == "ok"
    vm = "11111111-2222-4333-8444-555555555555"
    domain = ObservedDomain(id=vm, name="web-11111111", managed=True, generation=7, power=PowerState.STOPPED)
    with FakeHost(node.root / "var/lib/girginosvm/fake-host.json").state.edit("domains") as domains:
        domains[vm] = msgspec.to_builtins({"defined": domain, "live": domain, "power": "running", "reason": "booted"})
    _, diagnosis, _ = run_cli(node, "doctor")
    assert (diagnosis["verdict"], find_check(diagnosis, "machines")["state"]) == ("fail", "fail")
    assert (
        f"web-11111111 ({vm}) is running on this host, but the cluster does not know it"
        in (find_check(diagnosis, "machines")["says"])
    )
    command = f"girginosvm vm adopt {vm}"
    assert find_check(diagnosis, "machines")["next"].startswith(command)
    node.wait_until(lambda: run_cli(node, "vm", "list", "--foreign")[1], "the list to show it")
    exit_code, adopted, stderr = run_cli(node, *command.split()[1:], "--name", "web")
    assert (exit_code, adopted["state"]) == (0, "done"), stderr
    assert find_check(run_cli(node, "doctor")[1], "machines")["state"] == "ok"
    assert node.host_state()["domains"][vm]["power"] == "running"


def test_removal_preview_lists_affected_objects(start_node: StartNode) -> None:
    nodes = start_voters(start_node, 3)
    n1, n2 = nodes["n1"], nodes["n2"]
    exit_code, quorum, stderr = run_cli(n1, "membership", "remove", "n2", "--dry-run")
    assert (exit_code, quorum["name"], quorum["refused"]) == (0, "n2", "")
    assert quorum["vote"] == "2 of 3 voting nodes remain, 2 of them reachable: the cluster keeps its quorum"
    assert quorum["keys"].startswith("the cluster replaces its CA")
    assert "nothing was changed" in stderr
    exit_code, quorum, _ = run_cli(n2, "membership", "leave", "--dry-run")
    assert (exit_code, quorum["name"], quorum["refused"]) == (0, "n2", "")
    for arguments in (("membership", "remove", "n2"), ("membership", "leave")):
        exit_code, _, stderr = run_cli(n2, *arguments)
        assert exit_code == 10
        assert "confirm-missing" in stderr
    assert len(n1.call("GET", "/v1/membership")["members"]) == 3
    exit_code, quorum, _ = run_cli(start_node("n9").ready(), "membership", "leave", "--dry-run")
    assert (exit_code, quorum["refused"]) == (0, "this node is not in a cluster with other nodes (alone)")

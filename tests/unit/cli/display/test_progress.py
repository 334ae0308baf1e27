"""Waiting for operations and membership changes."""

import io
import json
import signal
from collections.abc import Callable
from typing import Any

import pytest

from girginosvm.cli.client import Client
from girginosvm.cli.display.progress import (
    ProgressPrinter,
    evacuation_summary,
    membership_progress,
    wait_for_membership,
    wait_for_operation,
)
from girginosvm.cli.errors import StillRunning
from tests.support.cli_process import start_cli

MEMBERSHIP_PATH = "/v1/membership"
DRAINED = {"node": "h3", "machines": ["a", "b"]}


def membership(role: str = "voter", **fields: Any) -> dict[str, Any]:
    """Return the membership as node h1 shows it. ``role`` is the role of h3."""
    members = [
        {"id": "m1", "name": "h1", "drained": False, "role": "leader", "here": False},
        {"id": "m", "name": "h3", "drained": True, "role": role, "here": True},
    ]
    return {"cluster": "c1", "node": "h1", "leader": "h1", "quorum": True, "members": members, **fields}


def test_command_waits_for_operation(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/vms/web01/start", (202, {"vm": "0190", "operation": "op1", "node": "01a2"}))
    running = {"id": "op1", "kind": "vm.start", "subject_name": "web01", "node": "n1", "state": "running"}
    running["step"] = "starting"
    agent.on("GET", "/v1/operations/op1", (200, running), (200, {**running, "state": "done", "step": "ready"}))
    result = run_cli("vm start web01 -f json")
    expected = {"name": "web01", "vm": "0190", "operation": "op1", "node": "n1", "state": "done"}
    assert json.loads(result.stdout) == expected
    assert result.stderr.splitlines() == ["vm.start web01 starting", "vm.start web01 ready"]
    assert len(agent.requests[0].headers["Idempotency-Key"]) == 36


def test_command_in_script_lets_server_wait(agent: Any, run_cli: Callable[..., Any]) -> None:
    ended = {"id": "op1", "kind": "vm.start", "subject_name": "web01", "node": "n1", "state": "done", "step": "done"}
    agent.on(
        "POST",
        "/v1/vms/web01/start",
        (200, ended, {"Content-Location": "/v1/operations/op1"}),
        (202, {"vm": "0190", "operation": "op1", "node": "01a2"}),
    )
    result = run_cli("vm start web01 -f json")
    expected = {"name": "web01", "vm": "0190", "operation": "op1", "node": "n1", "state": "done"}
    assert (result.code, json.loads(result.stdout), result.stderr) == (0, expected, "vm.start web01 done\n")
    first, second = agent.requests
    assert (first.headers["Prefer"], "Prefer" in second.headers) == ("wait=2", False)
    assert first.headers["Idempotency-Key"] == second.headers["Idempotency-Key"]


def test_operation_that_fails_while_server_waits_exits_with_9(agent: Any, run_cli: Callable[..., Any]) -> None:
    problem = {"code": "domain-start-failed", "detail": "cannot open /dev/kvm"}
    failed = {"id": "op1", "state": "failed", "step": "failed", "problem": problem}
    answer = {"vm": "0190", "operation": "op1"}
    agent.on("POST", "/v1/vms/web01/start", (200, failed, {"Content-Location": "/v1/operations/op1"}), (202, answer))
    result = run_cli("vm start web01")
    assert (result.code, result.stdout) == (9, "")
    assert "cannot open /dev/kvm (domain-start-failed)" in result.stderr


@pytest.mark.parametrize(("options", "terminal"), [("", True), ("--timeout 5", False), ("--no-wait", False)])
def test_server_does_not_wait(agent: Any, run_cli: Callable[..., Any], options: str, terminal: bool) -> None:
    """A terminal shows the progress from the beginning, and the other options limit how long the command takes."""
    agent.on("POST", "/v1/vms/web01/start", (202, {"vm": "0190", "operation": "op1"}))
    agent.on("GET", "/v1/operations/op1", (200, {"id": "op1", "state": "done"}))
    assert run_cli(f"vm start web01 {options}", terminal=terminal).code == 0
    assert "Prefer" not in agent.requests[0].headers


def test_no_wait_returns_running_operation(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/vms/web01/start", (202, {"vm": "0190", "operation": "op1", "node": "01a2"}))
    running = {"id": "op1", "subject_name": "web01", "node": "n1", "state": "running"}
    agent.on("GET", "/v1/operations/op1", (200, running))
    result = run_cli("vm start web01 --no-wait -f json")
    expected = {"name": "web01", "vm": "0190", "operation": "op1", "node": "n1", "state": "running"}
    assert json.loads(result.stdout) == expected
    assert [request.method for request in agent.requests] == ["POST", "GET"]


def test_no_wait_prints_answer_when_operation_is_unreadable(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/vms/web01/start", (202, {"vm": "0190", "operation": "op1"}))
    agent.on("GET", "/v1/operations/op1", (403, {"code": "permission-missing", "detail": "no"}))
    result = run_cli("vm start web01 --no-wait -f json")
    assert (result.code, json.loads(result.stdout)) == (0, {"vm": "0190", "operation": "op1"})


def test_timeout_exits_with_11_and_names_operation(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/vms/web01/start", (202, {"vm": "0190", "operation": "op1"}))
    agent.on("GET", "/v1/operations/op1", (200, {"id": "op1", "state": "running"}))
    result = run_cli("vm start web01 --timeout 0")
    assert result.code == 11
    assert "operation show op1" in result.stderr


def test_failed_operation_shows_host_error(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/vms/web01/start", (202, {"vm": "0190", "operation": "op1"}))
    problem = {"code": "domain-start-failed", "detail": "cannot open /dev/kvm"}
    agent.on("GET", "/v1/operations/op1", (200, {"id": "op1", "state": "failed", "problem": problem}))
    result = run_cli("vm start web01")
    assert result.code == 9
    assert "cannot open /dev/kvm (domain-start-failed)" in result.stderr
    assert result.stdout == ""


def test_stalled_stop_prints_force_hint_once(agent: Any) -> None:
    running = {"id": "op1", "kind": "vm.stop", "subject_name": "web01", "state": "running", "step": "it is asked"}
    agent.on("GET", "/v1/operations/op1", *[(200, running)] * 5, (200, {**running, "state": "done"}))
    stderr, times = io.StringIO(), iter(range(0, 600, 6))
    wait_for_operation(
        Client(agent.socket_path), "op1", ProgressPrinter(stderr, False), now=lambda: next(times), sleep=lambda _: None
    )
    assert stderr.getvalue().splitlines() == [
        "vm.stop web01 it is asked",
        "the guest has not responded yet; to power it off: girginosvm vm stop web01 --force",
    ]


def test_waiting_survives_agent_restart(agent: Any) -> None:
    unavailable = (503, {"family": "Busy", "code": "starting", "detail": "wait"})
    agent.on("GET", "/v1/operations/op1", unavailable, unavailable, (200, {"state": "done"}))
    operation = wait_for_operation(
        Client(agent.socket_path), "op1", ProgressPrinter(io.StringIO(), False), sleep=lambda _: None
    )
    assert operation["state"] == "done"


def test_waiting_ends_exactly_at_timeout(agent: Any) -> None:
    agent.on("GET", "/v1/operations/op1", (200, {"state": "running"}))
    clock = [0.0]

    def sleep(seconds: float) -> None:
        clock[0] += seconds

    with pytest.raises(StillRunning):
        wait_for_operation(
            Client(agent.socket_path),
            "op1",
            ProgressPrinter(io.StringIO(), False),
            timeout_s=5.0,
            now=lambda: clock[0],
            sleep=sleep,
        )
    assert clock[0] == 5.0


def test_waiting_ends_when_node_is_unreachable(agent: Any) -> None:
    agent.on("GET", "/v1/operations/op1", (200, {"state": "running", "step": "building", "node": "h1"}))
    agent.on(
        "GET", "/v1/nodes/h1", (200, {"state": "ready"}), (200, {"state": "silent", "seen_at": "2026-11-26T10:56:04Z"})
    )
    clock = [0.0]

    def sleep(seconds: float) -> None:
        clock[0] += seconds

    with pytest.raises(StillRunning) as caught:
        wait_for_operation(
            Client(agent.socket_path), "op1", ProgressPrinter(io.StringIO(), False), now=lambda: clock[0], sleep=sleep
        )
    assert 10 <= clock[0] < 16
    assert (
        caught.value.reason
        == "node h1 is unreachable (last report: 2026-11-26T10:56:04Z) and continues when it is back"
    )


def test_interrupted_wait_exits_with_130_and_names_operation(agent: Any) -> None:
    agent.on("POST", "/v1/vms/web01/start", (202, {"vm": "0190", "operation": "op1"}))
    agent.on("GET", "/v1/operations/op1", (200, {"id": "op1", "state": "running", "step": "starting"}))
    with start_cli(agent, "vm", "start", "web01") as process:
        assert process.stderr is not None
        assert process.stderr.readline() == b"starting\n"
        process.send_signal(signal.SIGINT)
        assert b"operation show op1" in process.stderr.read()
        assert process.wait(10) == 130


def test_drain_waits_until_node_has_no_vote(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/membership/drain", (200, DRAINED))
    agent.on(
        "GET", MEMBERSHIP_PATH, (200, membership("leader")), (200, membership("voter")), (200, membership("observer"))
    )
    result = run_cli("membership drain --node h3")
    assert result.code == 0
    assert result.stderr.splitlines() == [
        "h3 still votes; do not shut its host down yet",
        "h3 no longer votes. Before you shut down its host, see which VMs are still on it: a, b; "
        "girginosvm node maintenance status h3",
    ]


def test_drain_exits_with_11_after_timeout(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/membership/drain", (200, DRAINED))
    agent.on("GET", MEMBERSHIP_PATH, (200, membership("voter")))
    result = run_cli("membership drain --node h3 --timeout 0 -f json")
    assert (result.code, json.loads(result.stdout)) == (11, DRAINED)
    assert "do not shut its host down yet; the change continues: girginosvm status" in result.stderr


def test_completed_drain_prints_no_progress(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/membership/drain", (200, {"node": "h3", "machines": []}))
    agent.on("GET", MEMBERSHIP_PATH, (200, membership("observer")))
    result = run_cli("membership drain --node h3")
    assert (result.code, result.stderr) == (
        0,
        "h3 no longer votes. Before you shut down its host: girginosvm node maintenance status --downtime h3\n",
    )


def test_drain_with_no_wait_sends_one_request(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/membership/drain", (200, DRAINED))
    assert run_cli("membership drain --node h3 --no-wait").code == 0
    assert [request.method for request in agent.requests] == ["POST"]


def test_join_waits_while_agent_restarts(agent: Any) -> None:
    unavailable = (503, {"family": "Busy", "code": "raft-away", "detail": "wait"})
    new = membership(node="h3")
    # The former cluster may have the same ID, if it was recovered without this node.
    old = {**new, "members": [{**new["members"][1], "id": "before"}]}
    agent.on("GET", MEMBERSHIP_PATH, (200, old), unavailable, (200, {**new, "quorum": False}), (200, new))
    answer = {"member": "m", "cluster": "c1", "nodes": 2}
    stderr = io.StringIO()
    latest = wait_for_membership(
        Client(agent.socket_path), "membership join", answer, ProgressPrinter(stderr, False), sleep=lambda _: None
    )
    assert latest == (True, "h3 joined the cluster; the leader is h1")
    assert stderr.getvalue() == "girginosvm restarts on this node as a member of the cluster; VMs are not affected\n"


def test_join_does_not_wait_without_permission(agent: Any) -> None:
    agent.on("GET", MEMBERSHIP_PATH, (401, {"family": "Unauthenticated", "code": "token-invalid", "detail": "no"}))
    answer = {"member": "m", "cluster": "c1", "nodes": 2}
    assert (
        wait_for_membership(Client(agent.socket_path), "membership join", answer, ProgressPrinter(io.StringIO(), False))
        is None
    )


def test_rehearsed_join_does_not_wait(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/membership/join", (200, {"member": "m", "cluster": "c1", "nodes": 2}))
    assert run_cli("membership join --center https://192.0.2.10:1997 --token ops-0123456789 --rehearse").code == 0
    assert len(agent.requests) == 1


def test_recovery_preview_has_no_progress() -> None:
    assert membership_progress("cluster recover", {"done": False, "gone": ["h2"]}, membership()) is None


@pytest.mark.parametrize(
    ("command", "answer", "before", "after", "text"),
    [
        (
            "membership leave",
            {"cluster": "c1", "archive": "/a"},
            membership(),
            membership(cluster="c2"),
            "is a standalone node",
        ),
        (
            "cluster recover",
            {"done": True, "gone": ["h2", "h3"]},
            membership(quorum=False),
            membership(),
            "the lost nodes (h2, h3)",
        ),
        ("witness add", {"member": "m"}, membership(members=[]), membership(), "joined the cluster"),
    ],
)
def test_progress_is_done_when_membership_has_changed(
    command: str, answer: dict[str, Any], before: dict[str, Any], after: dict[str, Any], text: str
) -> None:
    for membership_before in ({}, before):
        progress = membership_progress(command, answer, membership_before)
        assert progress is not None
        assert not progress.done
    latest = membership_progress(command, answer, after)
    assert latest is not None
    assert latest.done
    assert text in latest.text


def test_evacuation_summary_says_when_no_vm_is_running() -> None:
    value = {"node": "h2", "running": 3, "minutes_left": 8}
    assert evacuation_summary(value) == "VMs running on h2: 3. Time left: about 8 min."
    assert evacuation_summary({**value, "running": 0, "minutes_left": None}) == "No VM is running on h2."


def test_reason_for_retries_is_printed_once() -> None:
    printer = ProgressPrinter(out := io.StringIO(), False)
    transfer = {"done_bytes": 0, "total_bytes": 0, "retrying": {"detail": "destination nas is full"}}
    for _ in range(2):
        printer.update({"step": "copying", "transfer": transfer})
    assert out.getvalue() == "destination nas is full; trying again\ncopying\n"

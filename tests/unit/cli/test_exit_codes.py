"""Exit codes of `quorum` and `doctor`, from which scripts can read the result."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from girginosvm.cli.errors import error_from_response

MEMBER = {
    "name": "n1",
    "role": "leader",
    "reached": True,
    "address": "192.0.2.1:1995",
    "panel": True,
    "api": "192.0.2.1:1996",
    "lag": 0,
    "heard_ms": 0,
    "witness": False,
    "drained": False,
    "here": True,
    "id": "0190",
}
QUORUM = {"quorum": True, "says": "n1 leads", "leader": "n1", "members": [MEMBER], "by_hand": []}


def test_quorum_exits_with_0_and_lists_members(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/quorum", (200, QUORUM))
    result = run_cli("quorum")
    assert (result.code, result.stderr) == (0, "")
    titles = "NAME ROLE REACHED ADDRESS PANEL API LAG HEARD MS WITNESS DRAINED HERE ID"
    assert titles in [" ".join(line.split()) for line in result.stdout.splitlines()]


def test_quorum_shows_members_that_are_not_checked(agent: Any, run_cli: Callable[..., Any]) -> None:
    other = {**MEMBER, "name": "n9", "role": "observer", "reached": None, "here": False}
    agent.on("GET", "/v1/quorum", (200, {**QUORUM, "members": [MEMBER, other]}))
    result = run_cli("quorum")
    (row,) = (line for line in result.stdout.splitlines() if line.startswith("n9"))
    assert " ".join(row.split()).startswith("n9 observer not checked 192.0.2.1:1995")
    assert '"reached": null' in run_cli("quorum -f json").stdout


@pytest.mark.parametrize("form", ["table", "json", "yaml", "csv"])
def test_missing_quorum_exits_with_7_in_every_format(agent: Any, run_cli: Callable[..., Any], form: str) -> None:
    manual_step = {"command": "virsh list --all", "what": "the machines of this node"}
    agent.on("GET", "/v1/quorum", (200, {**QUORUM, "quorum": False, "by_hand": [manual_step]}))
    result = run_cli(f"quorum -f {form}")
    assert (result.code, result.stderr) == (7, "")
    assert "virsh list --all" in result.stdout


def test_quorum_without_agent_exits_with_7_and_hint(run_cli: Callable[..., Any], tmp_path: Path) -> None:
    result = run_cli(f"quorum --socket {tmp_path}/none.sock")
    assert (result.code, result.stdout) == (7, "")
    assert "no agent answers at" in result.stderr
    assert "To check both services: systemctl status girginosvm girginosvm-raft" in result.stderr


@pytest.mark.parametrize(("worst", "code"), [("ok", 0), ("warn", 1), ("fail", 2), ("another", 2)])
def test_doctor_exit_code_follows_worst_check(agent: Any, run_cli: Callable[..., Any], worst: str, code: int) -> None:
    check = {"name": "raft", "state": worst, "says": "n1 leads", "next": "girginosvm status --quorum"}
    agent.on("GET", "/v1/doctor", (200, {"verdict": worst, "node": "n1", "checks": [check]}))
    result = run_cli("doctor")
    assert (result.code, result.stderr) == (code, "")
    lines = result.stdout.splitlines()
    assert lines[-2:] == [f"{worst}  raft  n1 leads", f"{' ' * len(worst)}        next: girginosvm status --quorum"]
    assert run_cli("doctor -f json").code == code


def test_error_hint_depends_on_code_before_family() -> None:
    error = error_from_response(503, {"code": "no-fresh-read", "family": "Busy", "detail": "not in time"})
    assert "girginosvm status --quorum" in error.hint
    assert error_from_response(503, {"code": "starting", "family": "Busy"}).hint == "retry in a few seconds"


@pytest.mark.parametrize("code", ["code-required", "code-wrong"])
def test_error_of_a_second_factor_names_the_option_for_the_code(code: str) -> None:
    assert "--code" in error_from_response(401, {"code": code, "family": "Unauthenticated"}).hint


def test_failed_test_of_a_destination_does_not_point_to_events_because_it_writes_none() -> None:
    error = error_from_response(502, {"code": "destination-failed", "family": "HostFault", "detail": "Unauthorized"})
    assert error.hint == "girginosvm explain destination-failed"

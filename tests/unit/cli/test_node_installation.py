"""`node install`: questions on a terminal, progress, and the result."""

from __future__ import annotations

import getpass
import sys
from collections.abc import Callable
from typing import Any

import pytest

from tests.unit.cli.conftest import Terminal

STEPS = ("connect", "check", "copy", "install", "join")
KEY = {"address": "192.0.2.12", "port": 22, "kind": "ssh-ed25519", "fingerprint": "SHA256:abc"}


def installation(step: str, *output: str, state: str = "running", **fields: Any) -> dict[str, Any]:
    steps = [{"name": name, "state": state if name == step else "done", "progress": None} for name in STEPS]
    known = {"id": "i1", "address": "192.0.2.12", "node": "", "problem": None, "state": state}
    return {**known, "steps": steps, "output": list(output), **fields}


def test_steps_and_output_are_printed_until_host_is_node(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/installations", (202, installation("check")))
    agent.on(
        "GET",
        "/v1/installations/i1",
        (200, installation("install", "a", "b")),
        (503, {"code": "busy", "family": "Busy", "detail": "the Raft process restarts"}),
        (200, installation("join", "b", "c", state="done", node="h2")),
    )
    result = run_cli("node install 192.0.2.12 --host-key SHA256:abc --password secret")
    expected = ["checking the host", "  a", "  b", "installing girginosvm", "  c"]
    assert (result.code, result.stderr.splitlines()) == (0, expected)
    assert "h2" in result.stdout
    assert agent.requests[0].json == {"address": "192.0.2.12", "host_key": "SHA256:abc", "password": "secret"}


def test_failed_installation_ends_with_its_error(agent: Any, run_cli: Callable[..., Any]) -> None:
    problem = {"family": "Conflict", "code": "sudo-denied", "detail": "ada may not use sudo", "hint": "use root"}
    agent.on("POST", "/v1/installations", (202, installation("check", state="failed", problem=problem)))
    result = run_cli("node install 192.0.2.12 --password secret")
    assert (result.code, result.stderr) == (5, "girginosvm: ada may not use sudo (sudo-denied)\n  hint: use root\n")


def test_installation_continues_after_timeout(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/installations", (202, installation("copy")))
    result = run_cli("node install 192.0.2.12 --password secret --timeout 0")
    assert result.code == 11
    assert "girginosvm cluster installation show i1" in result.stderr


@pytest.mark.parametrize("answer", ["y", "n"])
def test_terminal_asks_for_host_key_and_password(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch, answer: str
) -> None:
    agent.on("POST", "/v1/installations/host-key", (200, KEY))
    agent.on("POST", "/v1/installations", (202, installation("join", state="done", node="h2")))
    monkeypatch.setattr(sys, "stdin", Terminal(f"{answer}\n"))
    monkeypatch.setattr(getpass, "getpass", lambda prompt: f"secret for {prompt}")
    result = run_cli("node install 192.0.2.12", terminal=True)
    assert "SHA256:abc (ssh-ed25519)" in result.stderr
    if answer == "n":
        assert (result.code, len(agent.requests)) == (5, 1)
        return
    expected = {
        "address": "192.0.2.12",
        "host_key": "SHA256:abc",
        "password": "secret for password of root@192.0.2.12: ",
    }
    assert (result.code, agent.requests[1].json) == (0, expected)


def test_installation_is_shown_with_a_line_for_each_line_of_output(agent: Any, run_cli: Callable[..., Any]) -> None:
    problem = {"family": "Conflict", "code": "sudo-denied", "detail": "ada may not use sudo", "hint": "use root"}
    agent.on("GET", "/v1/installations/i1", (200, installation("check", "a", "b", state="failed", problem=problem)))
    lines = run_cli("installation show i1").stdout.splitlines()
    assert lines[2:6] == ["PROBLEM  ada may not use sudo; use root", "STATE    failed", "OUTPUT   a", "         b"]

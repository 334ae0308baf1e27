"""What `vm backup restore --all` says about its plan before it begins."""

import sys
from collections.abc import Callable
from typing import Any

import pytest

from tests.unit.cli.conftest import Terminal

PREVIEW, RESTORE = "/v1/batches/restore/preview", "/v1/batches/restore"
WEB = {"id": "1", "name": "web", "project": "shop", "backup_at": "2027-01-05T01:00:00Z", "problem": ""}
DB = WEB | {"id": "2", "name": "db", "remarks": [{"says": "it replaces the older VM db"}]}


@pytest.fixture(autouse=True)
def _answers(agent: Any) -> None:
    agent.on("POST", RESTORE, (202, {"operation": "o1"}))
    agent.on("GET", "/v1/operations/o1", (200, {"state": "done"}))
    agent.on("GET", "/v1/operations/o1/results", (200, {"items": []}))


@pytest.mark.parametrize(("answers", "is_sent"), [("y\nn\n", False), ("y\ny\n", True)])
def test_plan_that_has_changed_during_the_question_is_shown_again(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch, answers: str, is_sent: bool
) -> None:
    agent.on("GET", PREVIEW, (200, {"items": [WEB]}), (200, {"items": [DB, WEB]}))
    monkeypatch.setattr(sys, "stdin", Terminal(answers))
    result = run_cli("vm backup restore-all", terminal=True)
    assert "it replaces the older VM db" in result.stderr
    assert any(request.method == "POST" for request in agent.requests) == is_sent


def test_script_learns_that_the_vms_that_are_left_out_are_unknown(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", PREVIEW, (500, {"code": "some-code", "detail": "no plan"}))
    result = run_cli("vm backup restore-all --yes")
    assert (result.code, "no plan" in result.stderr) == (0, True)


def test_dry_run_shows_a_refusal_with_its_hint(agent: Any, run_cli: Callable[..., Any]) -> None:
    refused = WEB | {"action": "replace", "problem": "VM web exists here", "hint": "add --replace"}
    agent.on("GET", PREVIEW, (200, {"items": [refused]}))
    output = run_cli("vm backup restore-all --dry-run").stdout
    assert (output.splitlines()[1].split()[2], "hint: add --replace" in output) == ("refuse", True)

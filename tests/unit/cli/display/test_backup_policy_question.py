"""The warning, the question and the dry run of `backup policy set`."""

import json
import sys
from collections.abc import Callable
from typing import Any

import pytest

from tests.unit.cli.conftest import Terminal

SET = "backup policy set nightly --keep-daily 1"
PREVIEWS, POLICIES = "/v1/backup-policy-previews", "/v1/backup-policies"
COUNTS = {"next_run": 20, "later_runs": 3, "caused_by_change": 22, "inherited": 0}
PREVIEW = {
    "name": "nightly",
    "next_at": "2027-01-05T01:00:00Z",
    "destinations": [{"destination": "nas", **COUNTS}],
    **COUNTS,
}


@pytest.fixture(autouse=True)
def _answers(agent: Any) -> None:
    agent.on("POST", PREVIEWS, (200, PREVIEW))
    agent.on("POST", POLICIES, (200, {"name": "nightly"}))


def is_changed(agent: Any) -> bool:
    return any((request.method, request.path) == ("POST", POLICIES) for request in agent.requests)


def test_script_is_warned_and_makes_the_change(agent: Any, run_cli: Callable[..., Any]) -> None:
    result = run_cli(f"{SET} --format json")
    assert (result.code, json.loads(result.stdout), is_changed(agent)) == (0, {"name": "nightly"}, True)
    assert "will delete 20 backups at nas. Later runs will delete another 3 backups" in result.stderr
    assert agent.requests[0].json == agent.requests[1].json


@pytest.mark.parametrize(
    ("caused", "option", "answer", "changes"),
    [(22, "", "n\n", False), (22, "", "y\n", True), (22, "--yes", "", True), (0, "", "", True)],
)
def test_terminal_asks_if_the_change_deletes_more(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch, caused, option, answer, changes
) -> None:
    agent.on("POST", PREVIEWS, (200, PREVIEW | {"caused_by_change": caused}))
    monkeypatch.setattr(sys, "stdin", Terminal(answer))
    result = run_cli(f"{SET} {option}", terminal=True)
    assert ("20 backups" in result.stderr, result.code == 0, is_changed(agent)) == (bool(caused), changes, changes)


def test_dry_run_changes_nothing(agent: Any, run_cli: Callable[..., Any]) -> None:
    assert (json.loads(run_cli(f"{SET} --dry-run --format json").stdout), is_changed(agent)) == (PREVIEW, False)
    assert "will delete 20 backups at nas" in run_cli(f"{SET} --dry-run").stderr


@pytest.mark.parametrize(("status", "terminal", "changes"), [(404, True, True), (503, False, True), (503, True, False)])
def test_failed_count_stops_only_a_terminal_and_an_older_node_stops_nothing(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch, status, terminal, changes
) -> None:
    agent.on("POST", PREVIEWS, (status, {"code": "some-code", "detail": "no count"}))
    monkeypatch.setattr(sys, "stdin", Terminal("y\n"))
    result = run_cli(SET, terminal=terminal)
    assert ("no count" in result.stderr, is_changed(agent)) == (status == 503, changes)

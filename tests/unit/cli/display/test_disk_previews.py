"""The questions and dry runs of `vm disk delete` and `vm convert` say what is lost."""

import sys
from typing import Any

import pytest

from tests.unit.cli.conftest import VM, Terminal

pytestmark = pytest.mark.parametrize("flag", ["", "--dry-run"])


@pytest.fixture(autouse=True)
def _answer_no(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stdin", Terminal("n\n"))


@pytest.mark.parametrize("snapshots", [0, 2])
def test_removal_of_a_disk_mentions_snapshots_if_there_are_any(
    agent: Any, run_cli: Any, flag: str, snapshots: int
) -> None:
    agent.on("GET", "/v1/vms/web01", (200, {**VM, "snapshots": snapshots}))
    result = run_cli(f"vm disk rm web01 --number 1 {flag}", terminal=True)
    assert ("data in all snapshots is deleted too" in result.stderr) == bool(snapshots)


def test_conversion_lists_its_changes_first(agent: Any, run_cli: Any, flag: str) -> None:
    agent.on("GET", "/v1/vms/old/conversion", (200, {"changes": ["<sound> is removed", "\x1b]0;title"], "refused": ""}))
    result = run_cli(f"vm convert old {flag}", terminal=True)
    assert "<sound> is removed\n" in result.stdout + result.stderr
    assert "\x1b]" not in result.stdout + result.stderr
    assert [request.method for request in agent.requests] == ["GET"]

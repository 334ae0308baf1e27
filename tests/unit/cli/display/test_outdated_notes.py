"""Commands say when their answer is only stored data."""

from __future__ import annotations

import json
from typing import Any

import pytest

OUTDATED = {"X-Outdated": "true"}
PAGE = {"items": [{"name": "default", "vm": "mail"}], "next": ""}


@pytest.mark.parametrize(("line", "path"), [("net list", "/v1/networks"), ("ha status", "/v1/ha/vms")])
@pytest.mark.parametrize("form", ["table", "json"])
def test_node_that_is_cut_off_warns_and_names_its_frozen_vms(
    agent: Any, run_cli: Any, line: str, path: str, form: str
) -> None:
    agent.on("GET", f"{path}?limit=500", (200, PAGE), (200, PAGE, OUTDATED))
    agent.on("GET", "/v1/host/vms", (200, {"says": ["frozen on this host: mail"]}, OUTDATED))
    current = run_cli(f"{line} -f {form}")
    agent.requests.clear()
    outdated = run_cli(f"{line} -f {form}")
    assert (current.stderr, outdated.stdout, outdated.code) == ("", current.stdout, 0)
    assert "may be outdated" in outdated.stderr
    assert outdated.stderr.endswith("Frozen on this host: mail\n")
    assert "/v1/ha/outages" not in [request.path for request in agent.requests]


def test_explanation_shows_no_stored_facts_to_people(agent: Any, run_cli: Any) -> None:
    answer = {"vm": "mail", "state": "frozen", "facts": {"standby_online": True}, "outdated": True}
    agent.on("GET", "/v1/vms/mail/ha/explanation", (200, answer, OUTDATED))
    assert run_cli("ha explain mail").stdout.split() == ["VM", "mail", "STATE", "frozen"]
    assert json.loads(run_cli("ha explain mail -f json").stdout) == answer


def test_figures_of_an_unreachable_node_are_called_its_last_report(agent: Any, run_cli: Any) -> None:
    agent.on("GET", "/v1/pools?limit=500", (200, PAGE))
    unreachable = (200, {"items": []}), (200, {"items": [{"name": "h2"}]})
    agent.on("GET", "/v1/nodes?filter=state%3Dsilent&fields=name&limit=10", *unreachable)
    assert run_cli("storage pool list").stderr == ""
    assert (
        "Unreachable: h2. For an unreachable node, its last known state is shown."
        in run_cli("storage pool list").stderr
    )

"""What the commands about alerts send and print."""

import pytest


@pytest.mark.parametrize("form", ["table", "json"])
@pytest.mark.parametrize("outdated", [True, False])
def test_list_warns_if_it_is_outdated(agent, run_cli, form, outdated):
    agent.on("GET", "/v1/alerts?limit=500", (200, {"items": [], "next": "", "outdated": outdated}))
    result = run_cli(f"alert list -f {form}")
    assert (result.code, "no leader" in result.stderr, "girginosvm status --quorum" in result.stderr) == (
        0,
        outdated,
        outdated,
    )
    assert "outdated" not in result.stdout


def test_alert_is_shown_without_the_parts_for_translation(agent, run_cli):
    said = {"code": "node {name} is unreachable", "values": {"name": "n3"}}
    agent.on("GET", "/v1/alerts/01", (200, {"text": "node n3 is unreachable", "said": said, "advice_said": said}))
    assert run_cli("alert show 01").stdout == "TEXT  node n3 is unreachable\n"


def test_changed_rule_is_shown_with_its_settings(agent, run_cli):
    settings = {"enabled": True, "severity": "warning", "delay": "5s"}
    rules = [{"name": "pool-low", **settings}, {"name": "doctor", **settings, "delay": "1m"}]
    agent.on("PATCH", "/v1/alert-rules/pool-low", (200, {"rule": "pool-low"}))
    agent.on("GET", "/v1/alert-rules", (200, {"items": rules}))
    lines = run_cli("alert rule set pool-low --delay 5").stdout.splitlines()
    assert lines == ["RULE      pool-low", "ENABLED   yes", "SEVERITY  warning", "DELAY     5s"]


@pytest.mark.parametrize("terminal", [True, False])
def test_changed_rule_about_load_is_shown_with_its_threshold(agent, run_cli, terminal):
    rule = {"name": "node-cpu", "enabled": True, "severity": "warning", "delay": "5s", "threshold_percent": 85}
    agent.on("PATCH", "/v1/alert-rules/node-cpu", (200, {"rule": "node-cpu"}))
    agent.on("GET", "/v1/alert-rules", (200, {"items": [rule]}))
    last = run_cli("alert rule set node-cpu --threshold 85", terminal=terminal).stdout.splitlines()[-1]
    assert "threshold" in last.lower()
    assert "85" in last


def test_recipient_with_a_name_is_not_split(agent, run_cli):
    run_cli(["alert", "channel", "set", "ops", "--to", "Gül Şen <gul@example.com>", "--to", "a@b.org c@b.org"])
    assert agent.requests[0].json["to"] == ["Gül Şen <gul@example.com>", "a@b.org", "c@b.org"]

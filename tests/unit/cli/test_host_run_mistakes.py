"""Usual mistakes in the commands for hosts and their pools, and answers that could mislead."""

import pytest

from girginosvm.cli.commands import translate_error
from girginosvm.cli.display.notes import result_notes
from girginosvm.cli.errors import CliError
from girginosvm.cli.rolling.host_run import _progress_lines
from tests.unit.cli.parsing.test_arguments import ALL, parse_line


@pytest.mark.parametrize(
    ("line", "field", "value"),
    [
        ("node interface set bond0 --mode LACP --all", "mode", "802.3ad"),
        ("storage pool add ssd --reserve 10%", "reserve_percent", 10),
        ("storage pool overcommit ssd --percent %150", "percent", 150),
    ],
)
def test_usual_spelling_of_a_value_is_accepted(line, field, value):
    assert parse_line(line).values[field] == value


def test_percent_sign_is_refused_where_the_number_is_no_percentage():
    with pytest.raises(CliError, match="not a whole number"):
        parse_line("node interface set eth0 --mtu 1500% --all")


@pytest.mark.parametrize(
    ("line", "family", "code", "hint"),
    [
        ("node upgrade stop", "Missing", "member-missing", "girginosvm node run"),
        ("node reboot h9", "Missing", "member-missing", "girginosvm status --quorum"),
        ("node interface set eth0 --mtu 9000", "Invalid", "request-invalid", "node interface set --help"),
    ],
)
def test_wrong_argument_gets_a_hint_unless_the_server_has_sent_one(line, family, code, hint):
    def shown(sent):
        error = CliError(family, code, "wrong", hint=sent, field_errors=(("/nodes", "wrong"),))
        return translate_error(parse_line(line).command, error, ALL, "girginosvm").hint

    assert hint in shown("")
    assert shown("ask again") == "ask again"


def test_scheduled_run_shows_its_time_and_no_work():
    hosts = [{"name": "h1", "step": "check", "failed": False}]
    status = {"kind": "upgrade", "starts_at": "2027-05-18T02:00:00Z", "hosts": hosts, "why": "", "code": ""}
    assert _progress_lines(status | {"state": "scheduled"}) == ["begins at 2027-05-18T02:00:00Z"]
    assert _progress_lines(status | {"state": "checking"}) == ["h1: checking what the host needs"]


def test_failover_time_of_a_pool_names_the_command_that_uses_the_settings():
    assert "with your settings: girginosvm ha what-if" in "".join(
        result_notes("storage pool show", {"failover_ms": 1216})
    )
    assert result_notes("storage pool show", {"failover_ms": None}) == []


def plan_with_unmovable_vm(kind, *, restarts):
    unmovable = [{"name": "render", "detail": "it has a device"}]
    host = {"name": "h2", "packages": 1, "restarts": restarts, "moving_vms": 0, "unmovable": unmovable}
    return {"kind": kind, "starts_at": None, "hosts": [host | {"unprotected": []}], "notes": [], "refusal": None}


@pytest.mark.parametrize(
    ("line", "kind", "restarts", "expected"),
    [
        ("node upgrade --all", "upgrade", True, []),
        ("node upgrade --all --stop-unmovable", "upgrade", True, ["  shut down with the host: render"]),
        ("node upgrade --all --stop-unmovable", "upgrade", False, ["  left running with the old QEMU: render"]),
        ("node interface set eth0 --mtu 9000 --all --keep-vms", "network", True, ["  left running there: render"]),
    ],
)
def test_plan_says_what_happens_to_vms_that_cannot_move(agent, run_cli, line, kind, restarts, expected):
    invocation = parse_line(line)
    agent.on(invocation.command["method"], invocation.path, (200, plan_with_unmovable_vm(kind, restarts=restarts)))
    assert run_cli(f"{line} --dry-run").stdout.splitlines()[1:] == ["  render cannot move: it has a device", *expected]


def test_several_runs_without_waiting_are_refused_before_the_first_begins(agent, run_cli):
    result = run_cli("node reboot h2 h3 --no-wait")
    assert (result.code, agent.requests) == (2, [])
    assert "one run at a time" in result.stderr


@pytest.mark.parametrize(("state", "is_warned"), [("running", True), ("checking", False)])
def test_accepting_what_is_missing_warns_if_the_run_has_not_stopped(agent, run_cli, state, is_warned):
    agent.on("POST", "/v1/host-run/resume", (202, {"id": "run", "state": state}))
    assert ("has no effect" in run_cli("node upgrade resume --accept-missing --no-wait").stderr) == is_warned


def test_empty_feature_ends_the_override_of_the_cpu_check():
    assert parse_line(["cpu-model", "ignore", "--feature", ""]).parameters == {"features": []}


def test_plans_with_nested_virtualization_are_marked_on_a_terminal(agent, run_cli):
    plans = [{"name": "small", "nested": None}, {"name": "lab", "nested": True}]
    agent.on("GET", "/v1/plans?limit=500", (200, {"items": plans}))
    assert "NESTED" in run_cli("plan list", terminal=True).stdout
    assert run_cli("plan list").stdout.split() == ["NAME", "small", "lab"]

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
        ("node upgrade stop", "Missing", "member-missing", "pause, resume and cancel"),
        ("node reboot h9", "Missing", "member-missing", "girginosvm quorum"),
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
    assert _progress_lines(status | {"state": "checking"}) == ["h1: checking what it needs"]


def test_failover_time_of_a_pool_says_what_it_assumes():
    assert "default settings" in "".join(result_notes("storage pool show", {"failover_ms": 1216}))
    assert result_notes("storage pool show", {"failover_ms": None}) == []

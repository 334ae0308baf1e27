"""What the command line shows of suspended VMs, and of VMs of one name in several projects."""

import io
from typing import Any

import pytest

from girginosvm.cli.display.notes import result_notes
from girginosvm.cli.display.output import Console
from tests.unit.cli.parsing.test_arguments import parse_line

WEB = {"name": "web", "project": "acme", "state": "stopped", "suspended": False}


@pytest.mark.parametrize(
    ("second", "heading"),
    [
        ({"name": "db"}, "NAME STATE"),
        ({"project": "beta"}, "NAME PROJECT STATE"),
        ({"name": "db", "suspended": True}, "NAME STATE SUSPENDED"),
    ],
)
def test_list_has_project_and_suspension_when_they_matter(second: dict[str, Any], heading: str) -> None:
    out = io.StringIO()
    Console("girginosvm", out, io.StringIO()).print_result({"items": [WEB, WEB | second]}, parse_line(["vm", "list"]))
    assert out.getvalue().splitlines()[0].split() == heading.split()


@pytest.mark.parametrize("suspended", [True, False])
def test_unsuspend_says_why_a_vm_stays_suspended(suspended: bool) -> None:
    notes = result_notes("vm unsuspend", {"vm": "web", "suspended": suspended})
    assert ("customer suspend --undo" in " ".join(notes)) == suspended


def printed(line: str, answer: dict[str, Any]) -> tuple[str, str]:
    out, err = io.StringIO(), io.StringIO()
    Console("girginosvm", out, err).print_result(answer, parse_line(line.split()))
    return out.getvalue(), err.getvalue()


@pytest.mark.parametrize(
    "line", ["vm set web --project beta", "vm order set web --extra-traffic 5", "quota default set --vms 1"]
)
def test_warning_of_an_answer_is_printed_once(line: str) -> None:
    out, err = printed(line, {"vm": "web", "warnings": ["Look here."]})
    assert ("Look here" in out, "Warning: Look here." in err) == (False, True)


def test_order_is_shown_without_a_needless_repetition() -> None:
    out, _ = printed("vm order set web --extra-backups 2", {"vm": "web", "repeat": False, "extra_backups": 2})
    assert ("backups" in out.lower(), "repeat" in out.lower()) == (True, False)


@pytest.mark.parametrize("command", ["quota default set", "quota set --customer acme", "customer quota acme"])
def test_limit_without_a_unit_is_repeated_with_it(command: str) -> None:
    assert "memory is now 64 MiB" in printed(f"{command} --memory 64", {"items": []})[1]


def test_project_that_is_handed_over_warns_of_the_former_customer() -> None:
    assert "vm rebuild" in printed("project set shop --customer acme", {"name": "shop"})[1]
    assert printed("project set shop --notes new", {"name": "shop"})[1] == ""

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
    assert ("customer unsuspend" in " ".join(notes)) == suspended

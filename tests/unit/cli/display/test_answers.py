"""On a terminal, a command that changes something answers with a sentence."""

import argparse
import io
import re
from collections.abc import Callable
from typing import Any

import pytest

from girginosvm.cli.command_table import COMMANDS
from girginosvm.cli.commands import LOCAL_COMMANDS, Invocation
from girginosvm.cli.display import answers
from girginosvm.cli.display.output import Console
from girginosvm.cli.display.sentences import ONLY_SHOWING, SENTENCES
from girginosvm.features.registry import REGISTRY
from tests.unit.cli.conftest import VM, Terminal

CHANGES = {command["name"]: command for command in COMMANDS if command["method"] != "GET"}
RESPONSES = {kind.action.cli: kind.action.response for kind in REGISTRY.actions}
# What the command line adds to the answers of the API.
LOOKED_UP = {"status", "reboot", "newest_snapshot", "new_name"}
ADDED = {
    "storage pool check": ("untried_because",),
    "backup scan": {"added", "removed", "marked"},
    "vm backup restore": {"vm"},
    "update apply": {"state"},
    "backup policy set": {"selected_vms"},
}
SHOWN_ONCE = re.compile(r"(^|_)(token|secret|key|password|url|uri|codes|command|archive|warnings?)$")
# Fields with such a name that hold no secret, and that the user has typed.
NOT_SECRET = {"public_key", "public_url", "has_secret", "must_change_password"}
VM_ID = "0190f3c2-0000-7000-8000-000000000001"


def templates(name: str) -> dict[str, str]:
    sentences = SENTENCES[name]
    return {"": sentences} if isinstance(sentences, str) else sentences


def answer_fields(name: str) -> tuple[str, ...]:
    return getattr(RESPONSES[name], "__struct_encode_fields__", ())


def test_every_change_has_a_sentence() -> None:
    assert set(CHANGES) - ONLY_SHOWING - set(SENTENCES) == set(), "add them to cli/display/sentences.py"
    assert {*SENTENCES, *ONLY_SHOWING} <= {command["name"] for command in (*COMMANDS, *LOCAL_COMMANDS)}
    assert [name for name in SENTENCES if "" not in templates(name)] == []


def test_sentences_name_existing_fields_and_no_secret() -> None:
    for name in set(CHANGES) - ONLY_SHOWING:
        fields = CHANGES[name]["fields"]
        used = set(answers.PLACEHOLDER.findall(" ".join(templates(name).values())))
        used |= {condition.partition("=")[0] for condition in templates(name) if condition}
        assert used.isdisjoint(field["name"] for field in fields if field.get("secret") or field.get("sensitive")), name
        # An import answers with its state. An answer without a type may have any field.
        if answer_fields(name) and not name.startswith("vm import"):
            known = {*answer_fields(name), *(field["name"] for field in fields), *LOOKED_UP, *ADDED.get(name, ())}
            assert used <= known, name


def test_no_value_that_is_shown_once_is_lost(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "40")
    checked = set()
    for name, command in CHANGES.items():
        once = [field for field in answer_fields(name) if SHOWN_ONCE.search(field) and field not in NOT_SECRET]
        answer = {field: f"{field}-{'x' * 80}" for field in (*once, "field_of_a_later_release")}
        invocation = Invocation(command, {}, argparse.Namespace(_format=None))
        answers.print_sentence(answer, invocation, None, Console("girginosvm", out := Terminal(), io.StringIO()))
        assert [value for value in answer.values() if value not in out.getvalue()] == [], name
        checked |= set(once)
    assert {"token", "signing_secret", "invitation_url", "url", "recovery_codes", "secret", "key"} <= checked


def test_each_recovery_code_has_a_line(agent: Any, run_cli: Callable[..., Any]) -> None:
    path = CHANGES["user totp confirm"]["path"]
    agent.on("POST", path, (200, {"recovery_codes": ["aaaa-1111", "bbbb-2222"]}))
    lines = run_cli("user totp confirm --code 123456", terminal=True).stdout.splitlines()
    assert lines[1:] == ["Recovery codes: aaaa-1111", "                bbbb-2222"]


@pytest.mark.parametrize(
    ("options", "state", "vm", "expected"),
    [
        ("", "done", (200, VM | {"addresses": ["10.78.0.100"]}), "web01 runs on n1, 10.78.0.100.\n"),
        ("", "done", (200, VM | {"state": "crashed"}), "web01 is crashed on n1.\n"),
        ("", "done", (200, VM | {"heard": False}), "web01 was started.\n"),
        ("", "done", (403, {"code": "permission-missing", "detail": "no"}), "web01 was started.\n"),
        ("--no-wait", "running", None, "The work on web01 has begun. To follow it:\n  girginosvm operation show o\n"),
        ("--no-wait", "failed", None, "The work on web01 has failed. To see why:\n  girginosvm operation show o\n"),
    ],
)
def test_sentence_says_only_what_is_known(
    agent: Any, run_cli: Callable[..., Any], options: str, state: str, vm: Any, expected: str
) -> None:
    agent.on("POST", "/v1/vms/0190/start", (202, {"vm": VM_ID, "operation": "o", "node": VM_ID, "waits_for": ""}))
    agent.on("GET", "/v1/operations/o", (200, {"state": state, "subject_name": "web01", "node": "n1"}))
    agent.on("GET", f"/v1/vms/{VM_ID}", vm)
    result = run_cli(f"vm start 0190 {options}", terminal=True)
    assert (result.code, result.stdout) == (0, expected)


def test_work_for_an_unreachable_node_is_not_called_done(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/vms/web01/stop", (202, {"vm": VM_ID, "operation": "o", "waits_for": "n2"}))
    assert "web01 waits until the node n2 is back." in run_cli("vm stop web01 --no-wait", terminal=True).stdout


def test_values_are_not_read_as_parts_of_the_sentence() -> None:
    facts = {"name": "[{role}]\x1b[2J", "role": "admin", "node": ""}
    assert answers.fill("{name} is {role}[ on {node}].", facts) == "[{role}]\\x1b[2J is admin."
    assert answers.fill("{name} is on {node}.", facts) == ""


def test_changed_defaults_are_all_named(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on(CHANGES["vm defaults set"]["method"], "/v1/vm-defaults", (200, {"network": "public", "protection": "on"}))
    result = run_cli("vm defaults set --network public --protection on", terminal=True)
    assert result.stdout == "The defaults for new VMs were changed. Network: public. Protection: on.\n"


@pytest.mark.parametrize(("retention", "is_shown"), [("same", False), ("daily=7", True)])
def test_retention_of_copies_is_shown_only_if_it_differs(
    agent: Any, run_cli: Callable[..., Any], retention: str, is_shown: bool
) -> None:
    policy = {"name": "nightly", "selected_vms": 1, "copy_keep": retention}
    agent.on(CHANGES["backup policy set"]["method"], "/v1/backup-policies", (200, policy))
    agent.on("GET", "/v1/backup-policies/nightly", (200, policy))
    result = run_cli("backup policy set nightly --cron @daily", terminal=True)
    assert (result.code, retention in result.stdout) == (0, is_shown)

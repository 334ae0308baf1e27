"""Commands carried out by an agent: lists, changes, uploads and streams."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli_process import start_cli
from tests.unit.cli.conftest import VM, VM_LIST_PATH


def test_list_prints_table(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", VM_LIST_PATH, (200, {"items": [VM], "next": "", "applied_index": 7}))
    result = run_cli("vm list")
    assert (result.code, result.stderr) == (0, "")
    assert result.stdout.splitlines()[0].split() == ["NAME", "STATE", "NODE", "VCPU", "MEMORY", "DISK", "ID"]
    assert "8 GiB" in result.stdout.splitlines()[1]


def test_list_fetches_all_pages(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", VM_LIST_PATH, (200, {"items": [VM], "next": "c1"}))
    agent.on("GET", f"{VM_LIST_PATH}&cursor=c1", (200, {"items": [{**VM, "name": "web02"}], "next": ""}))
    assert [row["name"] for row in json.loads(run_cli("vm list -f json").stdout)] == ["web01", "web02"]


def test_event_list_ends_with_newest_event(agent: Any, run_cli: Callable[..., Any]) -> None:
    rows = [{"at": f"2026-01-0{day}", "kind": "x", "text": "", "actor": "", "why": ""} for day in (9, 8, 7)]
    agent.on("GET", "/v1/events?limit=2&sort=-index", (200, {"items": rows[:2], "next": "c"}))
    agent.on("GET", "/v1/events?sort=-index&limit=50", (200, {"items": rows, "next": ""}))
    agent.on("GET", "/v1/events?limit=500", (200, {"items": rows[::-1], "next": ""}))
    result = run_cli("event list --limit 2 -f csv")
    assert [line.split(",")[0] for line in result.stdout.splitlines()] == ["at", "2026-01-08", "2026-01-09"]
    assert "These are the newest 2." in result.stderr
    assert "2026-01-09" in run_cli("event list", terminal=True).stdout.splitlines()[-1]
    assert len(json.loads(run_cli("event list -f json").stdout)) == 3
    assert [request.path for request in agent.requests][-1] == "/v1/events?limit=500"


def test_newest_operations_span_several_pages(agent: Any, run_cli: Callable[..., Any]) -> None:
    row = {"id": "o", "kind": "x", "created_at": ""}
    agent.on("GET", "/v1/operations?limit=500&sort=-created_at", (200, {"items": [row] * 500, "next": "c"}))
    agent.on("GET", "/v1/operations?limit=100&sort=-created_at&cursor=c", (200, {"items": [row] * 100, "next": "d"}))
    assert len(json.loads(run_cli("operation list --limit 600 -f json").stdout)) == 600


def test_empty_list_without_columns_prints_message(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/centers", (200, {"items": [], "applied_index": 7}))
    result = run_cli("center status")
    assert (result.code, result.stdout, result.stderr) == (0, "", "No entries.\n")
    result = run_cli("center status -f json")
    assert (json.loads(result.stdout), result.stderr) == ([], "")


def test_single_page_prints_next_cursor(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/vms?limit=1", (200, {"items": [VM], "next": "c1"}))
    result = run_cli("vm list --limit 1")
    assert "--cursor c1" in result.stderr
    assert "--cursor" not in result.stdout
    output = start_cli(agent, "vm", "list", "--limit", "1", merge_stderr=True).communicate(timeout=60)[0].decode()
    assert output.splitlines()[-1].endswith("for the next page: --cursor c1")


def test_limit_may_exceed_one_page(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/vms?limit=1000", (200, {"items": [VM] * 1000, "next": "c1"}))
    agent.on("GET", "/v1/vms?limit=200&cursor=c1", (200, {"items": [VM] * 200, "next": "c2"}))
    result = run_cli("vm list --limit 1200 --json")
    assert (len(json.loads(result.stdout)), "--cursor c2" in result.stderr) == (1200, True)


def test_command_without_idempotency_is_sent_once(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/membership/leave", (504, {"family": "Unknown", "code": "no-answer", "detail": "no answer"}))
    result = run_cli("membership leave --confirm")
    assert (result.code, len(agent.requests)) == (8, 1)
    assert "Idempotency-Key" not in agent.requests[0].headers
    assert "check the present state" in result.stderr
    assert run_cli("membership leave --confirm --key k1").code == 2
    assert len(agent.requests) == 1


def test_upload_sends_key_and_reason(agent: Any, run_cli: Callable[..., Any], tmp_path: Any) -> None:
    (tmp_path / "f").write_bytes(b"image")
    agent.on("POST", "/v1/images/upload/tiny", (201, {"image": "i1"}))
    assert run_cli(f"image upload tiny --file {tmp_path}/f --key k1 --why books").code == 0
    assert (agent.requests[0].headers["Idempotency-Key"], agent.requests[0].headers["X-Why"]) == ("k1", "books")


def test_request_in_flight_for_too_long_exits_with_11(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    body = {"family": "Conflict", "code": "request-in-flight", "detail": "the first request still runs"}
    agent.on("POST", "/v1/tokens", (409, body))
    monkeypatch.setattr("girginosvm.cli.client._IN_FLIGHT_POLL_S", 0)
    result = run_cli("token create ci --key k1")
    assert result.code == 11
    assert "repeat the command with --idempotency-key k1" in result.stderr


def test_vm_destroy_mentions_kept_disks(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("DELETE", "/v1/vms/web01", (200, {"vm": "0190"}))
    assert "The disks were kept. To list them: girginosvm storage disk list" in run_cli("vm destroy web01").stderr
    assert "kept" not in run_cli("vm destroy web01 --purge").stderr


def test_table_shows_given_name_and_json_shows_id(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("DELETE", "/v1/nodes/h3/maintenance", (200, {"node": "01a2"}))
    assert run_cli("node maintenance off h3").stdout.split() == ["NODE", "h3"]
    assert json.loads(run_cli("node maintenance off h3 -f json").stdout) == {"node": "01a2"}


def test_control_characters_in_results_are_escaped(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", VM_LIST_PATH, (200, {"items": [{**VM, "name": "a\x1b[2Jb\u202ec"}], "next": ""}))
    for form in ("table", "json", "yaml", "csv"):
        out = run_cli(f"vm list -f {form}", terminal=True).stdout
        assert "\x1b[2J" not in out
        assert "\u202e" not in out


def test_serial_output_is_escaped_on_terminal_only(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/vms/web01/serial?follow=true", b"boot\r\n\x1b[2Jlogin:\tx\n")
    assert run_cli("vm serial web01 --follow", terminal=True).stdout == "boot\n\\x1b[2Jlogin:\tx\n"
    assert run_cli("vm serial web01 --follow").stdout == "boot\r\n\x1b[2Jlogin:\tx\n"


def test_upload_sends_file_unchanged(agent: Any, run_cli: Callable[..., Any], tmp_path: Path) -> None:
    file = tmp_path / "a.qcow2"
    file.write_bytes(b"QFI\xfb" + bytes(100_000))
    agent.on("POST", "/v1/images/upload/rocky-10", (201, {"image": "0191"}))
    result = run_cli(f"image upload rocky-10 --file {file} -f json")
    assert (result.code, json.loads(result.stdout)) == (0, {"image": "0191"})
    assert agent.requests[0].body == file.read_bytes()


def test_upload_sends_its_options_in_the_query(agent: Any, run_cli: Callable[..., Any], tmp_path: Path) -> None:
    (tmp_path / "f").write_bytes(b"QFI\xfb")
    agent.on("POST", "/v1/images/upload/tiny?firmware=uefi", (201, {"image": "0191"}))
    assert run_cli(f"image upload tiny --file {tmp_path}/f --firmware uefi").code == 0
    assert agent.requests[0].path == "/v1/images/upload/tiny?firmware=uefi"


def test_upload_of_missing_file_is_usage_error(run_cli: Callable[..., Any]) -> None:
    result = run_cli("image upload rocky-10 --file /nowhere/a.qcow2")
    assert result.code == 2
    assert "cannot read /nowhere/a.qcow2" in result.stderr


def test_reason_is_sent_in_header(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("POST", "/v1/vms/web01/start", (202, {"vm": "0190", "operation": "op1"}))
    assert run_cli(["vm", "start", "web01", "--no-wait", "--why", "ticket 7"]).code == 0
    assert agent.requests[0].headers["X-Why"] == "ticket 7"


def test_reason_with_line_break_is_usage_error(agent: Any, run_cli: Callable[..., Any]) -> None:
    result = run_cli(["vm", "start", "web01", "--why", "ticket\n7"])
    assert result.code == 2
    assert "invalid value for --why" in result.stderr
    assert agent.requests == []


def test_empty_list_prints_only_titles(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", VM_LIST_PATH, (200, {"items": [], "next": ""}))
    assert run_cli("vm list").stdout.split()[:2] == ["NAME", "STATE"]
    assert run_cli("vm list -f json").stdout == "[]\n"


@pytest.mark.parametrize("command", ["vm clone web01 copy --node n2", "vm migrate web01 --target n2"])
@pytest.mark.parametrize("option", ["", "--no-wait"])
def test_answer_names_the_target_node(agent: Any, run_cli: Callable[..., Any], command: str, option: str) -> None:
    verb = command.split()[1]
    agent.on("POST", f"/v1/vms/web01/{verb}", (202, {"vm": "0190", "operation": "op1", "node": "01a2"}))
    agent.on("GET", "/v1/operations/op1", (200, {"id": "op1", "kind": f"vm.{verb}", "node": "n1", "state": "done"}))
    agent.on("GET", "/v1/nodes/01a2", (200, {"name": "n2"}))
    assert json.loads(run_cli(f"{command} {option} -f json").stdout)["node"] == "n2"


def test_dismissal_says_if_the_checklist_lacks_the_line_or_the_reason_is_missing(agent, run_cli):
    path = "/v1/checklist/key-rotation/dismiss"
    agent.on("POST", path, (200, {"line": "key-rotation"}))
    agent.on("GET", "/v1/checklist", (200, {"checklist": []}), (200, {"checklist": [{"name": "key-rotation"}]}))
    assert "has no line key-rotation now" in run_cli("checklist dismiss key-rotation --why x").stderr
    assert run_cli("checklist dismiss key-rotation --why x").stderr == ""
    agent.on("POST", path, (422, {"code": "body-invalid", "errors": [{"pointer": "/why", "detail": "it is needed"}]}))
    assert "--why: it is needed" in run_cli("checklist dismiss key-rotation").stderr

"""Previews, questions and dry runs of destructive commands."""

import re
import sys
from collections.abc import Callable
from typing import Any

import pytest

from girginosvm.cli.command_table import COMMANDS
from tests.unit.cli.conftest import VM, Terminal

# The preview of `restore` is a POST, because it has the recovery key. It has tests of its own.
DESTRUCTIVE_COMMANDS = [command for command in COMMANDS if command.get("destructive") and command["name"] != "restore"]


def name_for(command: dict[str, Any]) -> str:
    """A restore gets the ID of a backup: it would look a name up first."""
    return "5d0c9a1e" if command["name"] == "vm backup restore" else "x"


def command_words(command: dict[str, Any]) -> list[str]:
    """The command with a name for each argument."""
    options = ["--number=1" for field in command["fields"] if field["name"] == "number"]
    options += ["--node=x"] if command["name"] == "storage pool accept" else []
    return [*command["name"].split(), *[name_for(command)] * len(command["positionals"]), *options]


def test_dry_run_sends_only_get_requests(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/vms/web01", (200, VM))
    result = run_cli("vm destroy web01 --purge --dry-run")
    assert result.code == 0
    assert "web01" in result.stdout
    assert result.stderr.startswith("dry run: girginosvm vm delete web01 --purge: ")
    assert "nothing was changed" in result.stderr
    assert [request.method for request in agent.requests] == ["GET"]


def test_confirmation_shows_preview_before_question(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    preview = {"name": "n3", "vote": "2 of 3 voting nodes remain", "refused": ""}
    agent.on("GET", "/v1/membership/members/n3/parting?lost=true", (200, preview))
    monkeypatch.setattr(sys, "stdin", Terminal("n\n"))
    result = run_cli("membership remove n3 --lost", terminal=True)
    assert (result.code, result.stdout) == (5, "")
    shown, _, question = result.stderr.partition("Remove another node")
    assert "2 of 3 voting nodes remain" in shown
    assert shown.endswith("\n\n")
    assert "girginosvm cluster remove n3 --lost. Continue? [y/N] " in question
    assert [request.method for request in agent.requests] == ["GET"]


@pytest.mark.parametrize(
    ("words", "path", "preview", "code"),
    [
        ("vm destroy web01 --force", "/v1/vms/web01", {**VM, "delete_protection": True}, "vm-delete-protected"),
        ("vm destroy web01", "/v1/vms/web01", {**VM, "heard": False}, "vm-running"),
        (
            "membership remove n1",
            "/v1/membership/members/n1/parting",
            {"refused": "it is all (last-member)"},
            "last-member",
        ),
    ],
)
def test_expected_refusal_is_reported_without_question(
    agent: Any,
    run_cli: Callable[..., Any],
    monkeypatch: pytest.MonkeyPatch,
    words: str,
    path: str,
    preview: Any,
    code: str,
) -> None:
    agent.on("GET", path, (200, preview))
    monkeypatch.setattr(sys, "stdin", Terminal("y\n"))
    result = run_cli(words, terminal=True)
    assert (result.code, f"({code})" in result.stderr, "[y/N]" in result.stderr) == (5, True, False)
    assert [request.method for request in agent.requests] == ["GET"]


@pytest.mark.parametrize(
    ("options", "answer", "terminal", "forced"),
    [("", "y", True, [True]), ("", "n", True, []), ("--yes", "", True, [False]), ("", "y", False, [False])],
)
def test_running_vm_is_deleted_by_force_only_after_the_question(
    agent, run_cli, monkeypatch, options, answer, terminal, forced
):
    agent.on("GET", "/v1/vms/web01", (200, VM))
    monkeypatch.setattr(sys, "stdin", Terminal(f"{answer}\n"))
    run_cli(f"vm destroy web01 --purge {options}", terminal=terminal)
    assert ["force" in f"{each.path}{each.body}" for each in agent.requests if each.method == "DELETE"] == forced


def test_refusal_names_unreachable_node(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    agent.on("GET", "/v1/vms/web01", (200, {**VM, "heard": False}))
    monkeypatch.setattr(sys, "stdin", Terminal("y\n"))
    result = run_cli("vm delete web01", terminal=True)
    assert "its node n1 is unreachable, last known state: running (vm-running)" in " ".join(result.stderr.split())
    assert "girginosvm cluster remove n1 --lost" in result.stderr
    assert "would delete web01 (was running on n1)" in run_cli("vm delete web01 --dry-run").stdout


def test_vm_destroy_asks_one_line_question(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    agent.on("GET", "/v1/vms/web01", (200, VM))
    monkeypatch.setattr(sys, "stdin", Terminal("n\n"))
    question = run_cli("vm destroy web01 --force", terminal=True).stderr.partition("[y/N]")[0]
    assert question == "Delete VM web01 (running on n1)? It will be powered off. Its disk is kept. "
    assert "Its disk is deleted, too." in run_cli("vm destroy web01 --force --purge", terminal=True).stderr


def test_confirmed_deletion_uses_whole_id(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The server wants 8 characters of an id to delete; here the question has shown the name."""
    vm = {**VM, "id": "0190aaaa-bbbb", "state": "stopped"}
    agent.on("GET", "/v1/vms/0190", (200, vm))
    agent.on("DELETE", "/v1/vms/0190aaaa-bbbb", (200, {}))
    monkeypatch.setattr(sys, "stdin", Terminal("y\n"))
    result = run_cli("vm delete 0190", terminal=True)
    assert (result.code, "Delete VM web01 (stopped on n1)?" in result.stderr) == (0, True)


def test_disk_question_names_path(agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch) -> None:
    disk = {"id": "0190aaaa-bbbb", "path": "/srv/a.qcow2", "node": "n1", "state": "retained"}
    other = {**disk, "id": "02220190-bbbb"}
    agent.on("GET", "/v1/disks?filter=id~0190", (200, {"items": [disk, other], "next": ""}))
    monkeypatch.setattr(sys, "stdin", Terminal("n\n"))
    result = run_cli("storage disk delete 0190", terminal=True)
    assert result.stderr.startswith("Delete disk /srv/a.qcow2 (on n1)? Its data is lost. [y/N] ")


def test_confirmation_names_object_given_as_option(
    agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    agent.on("GET", "/v1/centers", (200, {"items": [{"name": "h2", "state": "serving"}]}))
    monkeypatch.setattr(sys, "stdin", Terminal("y\n"))
    agent.on("POST", "/v1/center/demote", (200, {"node": "h2"}))
    result = run_cli("center demote --node h2", terminal=True)
    assert (result.code, "cluster center demote h2. Continue? [y/N] " in result.stderr) == (0, True)
    assert "serving" in result.stderr


def test_vm_destroy_needs_no_confirmation_in_script(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("DELETE", "/v1/vms/web01", (200, {"vm": "0190"}))
    assert run_cli("vm destroy web01 --purge").code == 0
    assert agent.requests[0].json == {"purge": True}


@pytest.mark.parametrize("command", DESTRUCTIVE_COMMANDS, ids=lambda command: command["name"])
def test_commands_with_preview_need_confirmation_in_script(
    agent: Any, run_cli: Callable[..., Any], command: dict[str, Any]
) -> None:
    words, path = command_words(command), re.sub(r"\{\w+\}", name_for(command), command["path"])
    words += ["--replace"] if command["name"] == "vm backup restore" else []  # a new VM destroys nothing
    agent.on(command["method"], path, (200, {}))
    result = run_cli(words)
    if command.get("preview_path"):
        assert (result.code, agent.requests) == (10, [])
        assert "confirm-missing" in result.stderr
        assert "--yes" in result.stderr
    else:
        assert result.code == 0
    for flag in ("--yes", "--confirm"):
        agent.requests.clear()
        assert run_cli([*words, flag]).code == 0
        *reads, request = agent.requests
        names_left_out_vms = command["name"] == "vm backup restore-all"
        expected = [("GET", command["preview_path"])] if names_left_out_vms else []
        assert [(each.method, each.path.partition("?")[0]) for each in reads] == expected
        assert (request.method, request.path) == (command["method"], path)
        has_confirm_field = any(field["name"] == "confirm" for field in command["fields"])
        assert (request.json or {}).get("confirm", False) == has_confirm_field


@pytest.mark.parametrize("command", DESTRUCTIVE_COMMANDS, ids=lambda command: command["name"])
def test_every_destructive_command_has_preview(
    agent: Any, run_cli: Callable[..., Any], command: dict[str, Any]
) -> None:
    preview = {"id": "x1", "name": "what would go", "changes": ["what would go"]}
    for path in (
        "/v1/vms/x",
        "/v1/vms/x/snapshots/x",
        "/v1/vms/x/conversion",
        "/v1/host/waiting-vms/start",
        "/v1/images/x",
        "/v1/disks?filter=id~x",
        "/v1/membership/members/x/parting",
        "/v1/membership/leave",
        "/v1/centers",
        "/v1/center/certificate",
        "/v1/portal",
        "/v1/customers/x",
        "/v1/customers/x/end",
        "/v1/customers/x/users/x",
        "/v1/projects/x",
        "/v1/users/x",
        *(f"/v1/dcim/{kind}/x" for kind in ("sites", "racks", "devices", "cables")),
        "/v1/retention",
        "/v1/backup-destinations/x",
        "/v1/backup-keys/x",
        "/v1/alert-channels/x",
        "/v1/identity-providers/x",
        "/v1/users/x/totp",
        "/v1/backups/x",
        "/v1/batches/restore/preview",
        "/v1/vm-backups/x",
        "/v1/vm-backups/5d0c9a1e/restore",
        "/v1/pools/x",
        "/v1/removed-pools/x",
        "/v1/pools/x/nodes/x/acceptance",
    ):
        is_list = any(word in path for word in ("disks", "centers", "batches"))
        agent.on("GET", path, (200, {"items": [preview]} if is_list else preview))
    plan = {"name": "what would go", "way": "promotion", "node": "n2", "starts": True, "remarks": [], "refused": ""}
    agent.on("GET", "/v1/vms/x/recover", (200, plan))
    agent.on("GET", "/v1/nodes/x/recover", (200, {"items": [plan], "refused": ""}))
    words = command_words(command)
    if command["name"] == "vm import-host cancel":
        words[-1] = "proxmox://pve1.invalid"
        path = "/v1/imports?filter=host%3Dproxmox%3A%2F%2Fpve1.invalid&sort=-created_at&limit=1000"
        agent.on("GET", path, (200, {"items": [plan | {"id": "x", "state": "waiting", "size_bytes": 1}]}))
    result = run_cli([*words, "--dry-run"])
    assert result.code == 0
    assert "what would go" in result.stdout
    reads_vm = command["name"] == "vm snapshot revert"  # its preview is the snapshot, and the VM may be hibernated
    assert [request.method for request in agent.requests] == ["GET"] * (1 + reads_vm)


def test_dry_run_passes_flags_to_preview(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/membership/members/n3/parting?lost=true", (200, {"name": "n3", "refused": ""}))
    result = run_cli("membership remove n3 --lost --dry-run")
    assert (result.code, "n3" in result.stdout) == (0, True)
    assert result.stderr.startswith("dry run: girginosvm cluster remove n3 --lost: ")


def test_dry_run_says_that_an_image_in_use_would_not_be_deleted(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/images/tiny", (200, {"name": "tiny", "vms": 2, "retained_disks": 1}))
    result = run_cli("image rm tiny --dry-run")
    assert result.code == 0
    assert "this would be refused: cannot delete image tiny: linked clones need it" in result.stderr


@pytest.mark.parametrize(
    ("words", "path", "counts", "reason"),
    [
        ("customer rm", "customers", {"vms": 2}, "customer x: it has VMs (2)"),
        ("project rm", "projects", {"vms": 0, "backups": 3}, "project x: it has backups (3)"),
        ("dcim site rm", "dcim/sites", {"racks": 1}, "site x: it has racks (1)"),
        ("dcim rack rm", "dcim/racks", {"devices": 4}, "rack x: it has devices (4)"),
    ],
)
def test_dry_run_says_that_only_what_is_empty_would_be_deleted(agent, run_cli, words, path, counts, reason) -> None:
    agent.on("GET", f"/v1/{path}/x", (200, {"name": "x", **counts}))
    assert f"this would be refused: cannot delete {reason}\n" in run_cli(f"{words} x --dry-run").stderr


def test_script_has_to_confirm_the_replaced_disk_of_a_pool(agent: Any, run_cli: Callable[..., Any]) -> None:
    result = run_cli("storage pool accept fast --node n2")
    assert ("(confirm-missing)" in result.stderr, agent.requests) == (True, [])


@pytest.mark.parametrize(
    ("option", "answer", "refused", "code", "text"),
    [
        ("--dry-run", None, "", 0, "nothing was changed"),
        ("", None, "", 10, "(confirm-missing)"),
        ("", "n\n", "", 5, "Replace the state of this node by the backup? [y/N] "),
        ("", "y\n", "the cluster still runs", 10, "the cluster still runs"),
    ],
)
def test_restore_only_previews_until_it_is_confirmed(agent, run_cli, monkeypatch, option, answer, refused, code, text):
    agent.on("POST", "/v1/backups/restore", (200, {"cluster": "c1", "refused": refused}))
    if answer:
        monkeypatch.setattr(sys, "stdin", Terminal(answer))
    result = run_cli(f"restore /center.tar.zst {option}", terminal=bool(answer))
    assert (result.code, text in result.stderr) == (code, True)
    assert [request.json.get("confirm", False) for request in agent.requests] == [False]


@pytest.mark.parametrize("state", ["hibernated", "stopped"])
@pytest.mark.parametrize(
    "words",
    [
        "ha promote web01",
        "vm disk rm web01 --number 1",
        "vm rebuild web01 --image tiny",
        "vm snapshot revert web01 old",
        "vm backup restore 5d0c9a1e --replace",
    ],
)
def test_dry_run_foresees_the_refusal_for_a_hibernated_vm(agent, run_cli, words, state) -> None:
    agent.on("GET", "/v1/vms/web01", (200, VM | {"state": state}))
    agent.on("GET", "/v1/vms/web01/snapshots/old", (200, {"name": "old"}))
    agent.on("GET", "/v1/vm-backups/5d0c9a1e", (200, {"id": "5d0c9a1e", "vm": "web01"}))
    agent.on("GET", "/v1/vm-backups/5d0c9a1e/restore?replace=true", (200, {"name": "web01"}))
    result = run_cli(f"{words} --dry-run -f json")
    assert (result.code, "refused: VM web01 is hibernated" in result.stderr) == (0, state == "hibernated"), result

"""Tables on terminals of different widths."""

import re
from collections.abc import Callable
from typing import Any

import pytest

from girginosvm.cli.display import output, terminal_table
from girginosvm.cli.display.cells import format_cell

ID = "0190f3c2-0000-7000-8000-{:012}"
TIME = "2026-12-23T01:14:2{}.123Z"
NODE = {
    "name": "node-a.example.net",
    "state": "ready",
    "domain": "rack-1",
    "cpus": 64,
    "memory_mb": 262144,
    "memory_used_mb": 131073,
    "vms": 41,
    "acceleration": "kvm",
    "os": "AlmaLinux 10.1 (Heliotrope Lion)",
    "release": "0.2.0",
    "seen_at": TIME.format(1),
    "heard": True,
}
MEMBER = {
    "name": "node-a",
    "role": "follower",
    "reached": True,
    "address": "192.168.100.101:1995",
    "panel": True,
    "api": "192.168.100.101:1996",
    "lag": 0,
    "heard_ms": 12,
    "witness": False,
    "drained": False,
    "here": False,
    "id": ID.format(1),
}
EVENT = {
    "at": TIME.format(1),
    "kind": "vm.unreachable-node",
    "text": "the disk /var/lib/girginosvm/storage/web01-0.qcow2 of VM web01 was deleted with its snapshots",
    "actor": "administrator@example.net",
    "actor_kind": "user",
    "node": "node-a",
    "why": "",
}
OPERATION = {
    "id": ID.format(1),
    "kind": "vm.create",
    "subject_name": "customer-web01",
    "node": "node-a",
    "state": "failed",
    "step": "building",
    "created_at": TIME.format(1),
    "problem": {"code": "pool-full", "detail": "the pool default has 3 GiB left, and the disk needs 80 GiB"},
}


@pytest.fixture
def show(agent: Any, run_cli: Callable[..., Any], monkeypatch: pytest.MonkeyPatch) -> Callable[..., list[str]]:
    """Run a command on a terminal and return its lines without colors."""

    def run(line: str, *, columns: int = 80) -> list[str]:
        monkeypatch.setenv("COLUMNS", str(columns))
        result = run_cli(line, terminal=True)
        assert result.code == 0, result.stderr
        return re.sub(r"\x1b\[\d+m", "", result.stdout).splitlines()

    return run


@pytest.mark.parametrize(
    ("line", "path", "rows", "whole_texts"),
    [
        ("node list", "/v1/nodes?limit=500", [NODE] * 2, ["node-a.example.net", "256 GiB", "VMS"]),
        ("event list", "/v1/events?sort=-index&limit=50", [EVENT], ["2026-12-23 01:14:21Z", EVENT["actor"]]),
        (
            "operation list",
            "/v1/operations?sort=-created_at&limit=50",
            [OPERATION, {**OPERATION, "id": ID.format(2).replace("0190f3c2", "0190f3c3")}],
            ["0190f3c2 ", "customer-web01", "vm.create", "failed", "GiB left"],
        ),
    ],
)
def test_list_fits_into_80_columns(
    agent: Any, show: Callable[..., list[str]], line: str, path: str, rows: list[Any], whole_texts: list[str]
) -> None:
    agent.on("GET", path, (200, {"items": rows, "next": ""}))
    lines = show(line)
    assert max(map(len, lines)) <= 80
    for text in whole_texts:
        assert any(text in line for line in lines), text


def test_quorum_keeps_addresses_whole(agent: Any, show: Callable[..., list[str]]) -> None:
    agent.on("GET", "/v1/quorum", (200, {"quorum": True, "members": [MEMBER, {**MEMBER, "name": "node-b"}]}))
    lines = show("quorum")
    assert max(map(len, lines)) <= 80
    for name, line in zip(("node-a", "node-b"), lines[-2:], strict=True):
        assert {name, "follower", MEMBER["address"], MEMBER["api"]} <= set(line.split())


def test_wide_terminal_and_other_formats_show_everything(agent: Any, show: Callable[..., list[str]]) -> None:
    agent.on("GET", "/v1/nodes?limit=500", (200, {"items": [NODE], "next": ""}))
    assert NODE["os"] in "".join(show("node list", columns=200))
    assert NODE["os"] in "".join(show("node list --json"))
    assert set(NODE) == set(show("node list -f csv")[0].split(","))


def test_selected_columns_are_all_shown(agent: Any, show: Callable[..., list[str]]) -> None:
    agent.on(
        "GET", "/v1/nodes?fields=os%2Cid%2Cname&limit=500", (200, {"items": [{**NODE, "id": ID.format(1)}], "next": ""})
    )
    assert show("node list --fields os,id,name", columns=30)[0].split() == ["OS", "ID", "NAME"]


def test_ids_are_cut_where_they_differ() -> None:
    ids = [ID.format(1), ID.format(2).replace("-0000-", "-0001-"), "admin@local"]
    assert terminal_table._shorten_ids(ids) == ["0190f3c2-0000", "0190f3c2-0001", "admin@local"]


def test_wide_characters_are_aligned(agent: Any, show: Callable[..., list[str]]) -> None:
    rows = [{"name": name, "state": "ready"} for name in ("客户客户", "s\u0327")]
    agent.on("GET", "/v1/nodes?limit=500", (200, {"items": rows, "next": ""}))
    assert show("node list") == ["NAME      STATE", "客户客户  ready", "s\u0327         ready"]


@pytest.mark.parametrize("count", [1, 501])
def test_names_are_neither_markup_nor_escape_sequences(agent: Any, show: Callable[..., list[str]], count: int) -> None:
    rows = [{"name": "[red]a[/] :smile:", "state": "\x1b]0;x\x07"}] * count
    agent.on("GET", "/v1/nodes?limit=500", (200, {"items": rows, "next": ""}))
    assert show("node list")[1:] == ["[red]a[/] :smile:  \\x1b]0;x\\x07"] * count


def test_texts_of_details_are_wrapped_between_words(agent: Any, show: Callable[..., list[str]]) -> None:
    checks = [{"state": "ok", "name": "disk", "says": "word " * 30, "next": "systemctl status girginosvm " + "x" * 80}]
    agent.on("GET", "/v1/doctor", (200, {"verdict": "ok", "says": "word " * 30, "checks": checks}))
    lines = show("doctor")
    assert max(len(line) for line in lines if "next:" not in line) <= 80
    assert f"          next: {checks[0]['next']}" in lines  # a command can be copied
    agent.on("GET", "/v1/membership/leave", (200, {"disks": [f"/{name * 90}" for name in "ab"]}))
    assert show("membership leave --dry-run") == [f"Disks: /{'a' * 90},", f"       /{'b' * 90}"]


def test_command_to_copy_stays_in_one_line(agent: Any, show: Callable[..., list[str]]) -> None:
    command = "girginosvm cluster join --center https://192.0.2.1:1996 --token-file - <<< " + "x" * 60
    agent.on("POST", "/v1/membership/tokens", (201, {"id": "7d6d", "command": command}))
    assert f"Command: {command}" in show("cluster add-token")


def test_overview_of_commands_fits(show: Callable[..., list[str]]) -> None:
    lines = show("help")
    assert max(map(len, lines)) <= 80
    assert any(line.startswith("  vm create ") for line in lines)


def test_every_column_to_drop_exists() -> None:
    shown = {name for columns in output.COLUMNS.values() for name in columns}
    members = {*MEMBER, "order", "level", "heard"}
    assert set(terminal_table._DROP_ORDER) <= shown | members


def test_sizes_by_node_have_units() -> None:
    assert format_cell("available_bytes", {"h1": 3 * 2**30, "h2": 2**40}) == "h1=3 GiB, h2=1 TiB"

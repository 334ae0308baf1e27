"""Labels, units and chosen fields on a terminal."""

import io
import re
from collections.abc import Callable
from typing import Any

import pytest

from girginosvm.cli.display import chosen_fields, labels, terminal_view
from girginosvm.cli.display.columns import COLUMNS
from girginosvm.features.backup.cluster_restore.responses import MissingVm, RestoreStatus
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.shared_pool.responses import SharedPoolDetails
from tests.unit.cli.conftest import VM

FIELDS = {
    kind.action.cli: getattr(kind.action.response, "__struct_encode_fields__", ())
    for kind in REGISTRY.actions
    if kind.action.cli
}


def test_no_label_is_an_internal_name() -> None:
    names = {name for fields in (*FIELDS.values(), *COLUMNS.values()) for name in fields}
    internal = re.compile(r"_|\b(heard|ours|generation|says|said|mb|gb|ms|mib|mbit)\b| s$", re.IGNORECASE)
    assert [name for name in names if not labels.is_internal(name) and internal.search(labels.label(name))] == []


@pytest.mark.parametrize("kind", [RestoreStatus, MissingVm, SharedPoolDetails])
def test_no_label_repeats(kind: Any) -> None:
    shown = [labels.label(name) for name in kind.__struct_encode_fields__]
    assert len(shown) == len(set(shown))


def test_chosen_fields_exist() -> None:
    for command, names in chosen_fields.FIELDS.items():
        added = set()
        if command == "vm show":
            added = {"failover", "backups", "last_backup_at", "firewall", "ssh", "ssh_note", "in_clear_text"}
        if command == "storage pool show":
            added = {*SharedPoolDetails.__struct_fields__, "tried_at"}
        assert set(names) - added <= set(FIELDS[command]), command


@pytest.mark.parametrize(
    ("name", "value", "expected"),
    [
        ("window_s", 86_400, "1 d"),
        ("longest_outage_ms", 596_205, "9 min 56 s"),
        ("longest_outage_ms", 1500, "1.5 s"),
        ("dead_after_ms", 800, "800 ms"),
        ("dead_after_ms", 0, "off"),
        ("disk_mib_s", 100, "100 MiB/s"),
        ("disk_mib_s", 0, ""),
        ("read_bytes_s", 2048, "2 KiB/s"),
        ("event_days", 400, "400 days"),
        ("created_at", "2026-12-23T01:14:21.123Z", "2026-12-23 01:14:21Z"),
    ],
)
def test_value_has_the_unit_that_people_read(name: str, value: Any, expected: str) -> None:
    assert labels.readable(name, value) == expected


def test_show_has_chosen_fields_without_zeros(agent: Any, run_cli: Callable[..., Any]) -> None:
    more = {"desired": "on", "heard": False, "ours": True, "generation": 3, "tpm": False, "snapshots": 0, "notes": ""}
    agent.on("GET", "/v1/vms/web01", (200, VM | more | {"limits": {"disk_iops": 0, "disk_mib_s": 50}}))
    assert [" ".join(line.split()) for line in run_cli("vm show web01", terminal=True).stdout.splitlines()] == [
        "Name: web01",
        "State: was running",
        "Should be: on",
        "Node: n1",
        "vCPUs: 4",
        "Memory: 8 GiB",
        "Disk: 80 GiB",
        "Limits: Disk rate limit: 50 MiB/s",
        "ID: 0190",
    ]


def test_a_no_that_is_the_answer_is_shown(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/quorum", (200, {"quorum": False, "term": 7}))
    result = run_cli("quorum", terminal=True)
    assert (result.code, result.stdout) == (7, "Quorum: no\n")


def test_next_page_of_vms_keeps_their_order(agent: Any, run_cli: Callable[..., Any]) -> None:
    agent.on("GET", "/v1/vms?limit=1&sort=name", (200, {"items": [VM | {"project": "shop"}], "next": "c"}))
    result = run_cli("vm list --limit 1", terminal=True)
    assert result.stdout.splitlines()[1].split()[:2] == ["web01", "shop"]
    assert "--sort name --cursor c" in result.stderr


def test_defaults_are_shown_with_their_sources_even_if_none_is_set(agent: Any, run_cli: Callable[..., Any]) -> None:
    none = {"pool": "", "network": "", "firewall": "", "protect": False, "sources": {}, "cluster": {}}
    agent.on("GET", "/v1/vm-defaults", (200, none))
    shown = run_cli("vm defaults show", terminal=True).stdout
    assert ("needs --pool" in shown, "needs --network" in shown, "Protection: off" in shown) == (True, True, True)
    some = none | {"pool": "vms", "protect": True, "sources": {"pool": "cluster", "protect": "plan"}}
    agent.on("GET", "/v1/vm-defaults", (200, some))
    shown = run_cli("vm defaults show", terminal=True).stdout
    assert ("vms (default of the cluster)" in shown, "on (default of the plan)" in shown) == (True, True)


def test_unreachable_node_is_not_called_a_former_member() -> None:
    out = io.StringIO()
    terminal_view.write_fields({"members": [{"name": "h3", "state": "member", "heard": False}]}, out)
    assert out.getvalue().splitlines()[-1].split()[:2] == ["h3", "unreachable"]

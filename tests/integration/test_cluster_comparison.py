"""Nodes find a row that was changed by hand in one copy of the database, and one command replaces that copy."""

from __future__ import annotations

import contextlib
import subprocess
import sys
from pathlib import Path
from typing import Any

from tests.integration.test_lost_database import SMALL_JOURNAL, compact_journals, data_directory, log_contains
from tests.support.comparisons import (
    change_by_hand,
    compare,
    comparison_check,
    database_of,
    read_rows,
    wait_for_comparison,
)
from tests.support.node_cluster import StartNode, join, membership, start_voters, wait_for_voters, write_token
from tests.support.node_processes import REPO, Node, create_qcow2

REPLACE = "/v1/cluster/replace-database"
PROMOTE = "UPDATE token SET role = 'admin' WHERE name = 'reader'"
REPLACEMENT_FAILPOINTS = (
    "agent/database.archive:before",
    "agent/database.archive:after",
    "raft/snapshot.seal:before",
    "raft/snapshot.seal:named",
    "raft/snapshot.seal:after",
    "raft/machine.install:pages",
    "raft/machine.install:after",
    "raft/snapshot.remove:after",
)


def role_in(database: Path) -> str:
    return str(read_rows(database, "SELECT role FROM token WHERE name = 'reader'")[0]["role"])


def make_odd(node: Node) -> None:
    write_token(node, "reader")
    change_by_hand(node, PROMOTE)


def wait_for_alert(node: Node, *states: str) -> Any:
    def find(answer: Any) -> list[Any]:
        return [alert for alert in answer["items"] if alert["rule"] == "database-differs" and alert["state"] in states]

    (alert,) = find(node.wait_for("/v1/alerts", find))
    return alert


def test_odd_leader_is_found_and_replaced_beside_its_running_vm(start_node: StartNode) -> None:
    nodes = start_voters(start_node, 3)
    everyone = list(nodes.values())
    assert comparison_check(nodes["n1"])["code"] == "comparison.none"
    name = wait_for_voters(nodes["n1"], 3)["leader"]
    odd, other = nodes[name], next(node for node in everyone if node is not nodes[name])
    odd.upload_image("tiny", create_qcow2(odd.root / "tiny.qcow2"))
    vm = odd.call("POST", "/v1/vms", {"name": "web", "image": "tiny", "memory_mb": 64, "node": name})["vm"]
    odd.wait_for(f"/v1/vms/{vm}", lambda reply: reply["state"] == "running")
    assert vm in odd.host_state()["domains"]
    assert compare(everyone) == ["equal"] * 3
    assert odd.request("POST", REPLACE, {})[1]["code"] == "database-source-unknown"

    make_odd(odd)
    assert compare(everyone) == ["odd" if node is odd else "others" for node in everyone]
    alert = wait_for_alert(other, "active")
    assert (alert["severity"], alert["object_name"]) == ("critical", name)
    assert alert["text"] == f"the database of node {name} differs from that of the majority; tables: token"
    assert other.request("POST", REPLACE, {})[1]["code"] == "database-source-unknown"

    last_event, members = odd.last_domain_event(), [member["id"] for member in membership(odd)["members"]]
    command = [sys.executable, "-m", "girginosvm", "cluster", "replace-database", "--root", str(odd.root)]
    result = subprocess.run(command, cwd=REPO, capture_output=True, text=True, check=False, timeout=90)
    assert result.returncode == 0, result.stderr
    (archive,) = (data_directory(odd) / "archive").glob("database-*/state.db")
    assert str(archive) in result.stdout
    assert (role_in(archive), role_in(database_of(odd)), archive.stat().st_mode & 0o777) == ("admin", "viewer", 0o600)
    assert wait_for_comparison(everyone) == ["equal"] * 3
    wait_for_alert(other, "recovering")
    assert (odd.domain_events_after(last_event), odd.killed) == ([], [])
    assert odd.call("GET", f"/v1/vms/{vm}")["state"] == "running"
    assert [member["id"] for member in membership(odd)["members"]] == members
    assert len(read_rows(database_of(other), "SELECT 1 FROM event WHERE kind = 'node.database-replaced'")) == 1
    other.stop()
    write_token(odd, "with-its-vote")


def test_two_copies_need_a_decision_and_a_snapshot_is_no_difference(start_node: StartNode) -> None:
    first, second = (start_node(name, **SMALL_JOURNAL).ready() for name in ("n1", "n2"))
    compact_journals(first)
    join(second, first, "n2")
    wait_for_voters(second, 2)
    assert log_contains(second, '"event":"raft.snapshot-installed"')
    second.kill("raft")
    assert compare([first, second]) == ["equal"] * 2

    make_odd(second)
    assert compare([first, second]) == ["undecided"] * 2
    text = "the databases of n1, n2 differ, and no majority shows which is right; tables: token"
    assert wait_for_alert(first, "active")["text"] == text
    for body in ({}, {"source": "n2"}):
        assert second.request("POST", REPLACE, body)[1]["code"] == "database-source-unknown"
    assert not list((data_directory(second) / "archive").glob("database*"))
    assert second.call("POST", REPLACE, {"source": "n1"})["source"] == "n1"
    assert wait_for_comparison([first, second]) == ["equal"] * 2
    assert role_in(database_of(second)) == "viewer"


def test_replacement_survives_a_kill_at_every_step(start_node: StartNode) -> None:
    nodes = start_voters(start_node, 3)
    first, odd = nodes["n1"], nodes["n3"]
    write_token(odd, "reader")
    for number, point in enumerate(REPLACEMENT_FAILPOINTS):
        change_by_hand(odd, PROMOTE)
        kills = len(odd.killed)
        (odd.root / "fuse").write_text(point)
        with contextlib.suppress(OSError):
            odd.request("POST", REPLACE, {"source": "n1"})
        odd.wait_until(lambda: len(odd.killed) > kills, point)  # noqa: B023 - at once
        write_token(odd, f"after-{number}")
        odd.wait_for("/v1/health", lambda reply: not reply["problems"])
        archives = list((data_directory(odd) / "archive").glob("database-*/state.db"))
        assert [role_in(archive) for archive in archives] == ["admin"] * number, point
    assert odd.call("POST", REPLACE, {"source": "n1"})["node"] == "n3"
    assert wait_for_comparison(list(nodes.values())) == ["equal"] * 3
    assert role_in(database_of(odd)) == role_in(database_of(first)) == "viewer"
    assert not (data_directory(odd) / "archive/database.part").exists()

"""Tests the loss of a member's database or journal, with real processes on fake hosts.

A member without its database fetches a snapshot from another member when its journal was compacted. A member without
its journal refuses to start.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.integration.test_disk_full import SmallDiskNode
from tests.support.crash_cases import create_running_vm
from tests.support.node_cluster import StartNode, join, membership, wait_for_voters, write_token
from tests.support.node_processes import REPO, Node, create_qcow2
from tests.support.ports import free_port

SNAPSHOT_DISK_KIB = 32 * 1024  # a node wants twice the size of a snapshot, which grows with each new table
SMALL_JOURNAL = {"GIRGINOSVM_JOURNAL_COMPACT_ENTRIES": "20", "GIRGINOSVM_JOURNAL_SEGMENT_BYTES": "16384"}
# The failpoints of a start with a damaged database, and some of a snapshot transfer (tests/unit/raft covers them all).
DATABASE_LOSS_FAILPOINTS = ("raft/database.aside:before", "raft/database.aside:after")
SNAPSHOT_FAILPOINTS = (
    "raft/snapshot.seal:named",
    "raft/machine.install:before",
    "raft/machine.install:pages",
    "raft/machine.install:after",
    "raft/snapshot.remove:after",
)


def data_directory(node: Node) -> Path:
    return node.root / "var/lib/girginosvm"


def token_names(node: Node) -> set[str]:
    return {str(token["name"]) for token in node.call("GET", "/v1/tokens?limit=1000")["items"]}


def log_contains(node: Node, text: str) -> bool:
    log = node.root / "log"
    return log.exists() and text in log.read_text(errors="replace")


def first_journal_index(node: Node) -> int:
    return min(int(file.name.partition("-")[0]) for file in (data_directory(node) / "raft/journal").iterdir())


def compact_journals(*nodes: Node) -> set[str]:
    """Create tokens until every journal has dropped its first segment. Returns the names of the tokens."""
    names: set[str] = set()
    while any(first_journal_index(node) == 1 for node in nodes):
        assert len(names) < 400
        names.add(f"before-{len(names)}")
        write_token(nodes[0], f"before-{len(names) - 1}")
    return names


def wait_until_restored(node: Node, names: set[str], *, voters: int = 3) -> None:
    """Wait until the node returns all acknowledged tokens, accepts writes, and reports no problem."""
    wait_for_voters(node, voters)
    node.wait_for("/v1/tokens?limit=1000", lambda reply: names <= {token["name"] for token in reply["items"]})
    write_token(node, f"after-{time.monotonic_ns()}")
    node.wait_for("/v1/health", lambda reply: not reply["problems"])
    assert not list((data_directory(node) / "raft/snapshots").glob("in*"))


def delete_database_directory(node: Node) -> None:
    shutil.rmtree(data_directory(node) / "db")


def delete_database_file(node: Node) -> None:
    """Delete only the database itself. The other files of SQLite stay."""
    (data_directory(node) / "db/state.db").unlink()


def delete_database_with_wal(node: Node) -> None:
    """Right after a snapshot, SQLite's write-ahead log may have the whole database."""
    for file in (data_directory(node) / "db").glob("state.db*"):
        file.unlink()


def damage_database(node: Node) -> None:
    path = data_directory(node) / "db/state.db"
    path.write_bytes(b"no database at all\n" * 1000)


@pytest.fixture
def cluster(start_node: StartNode) -> tuple[str, list[Node]]:
    """Three voters with small journals, and the id of a VM that runs on the last one."""
    nodes = [start_node(f"n{number}", **SMALL_JOURNAL).ready() for number in (1, 2, 3)]
    nodes[2].upload_image("tiny", create_qcow2(nodes[2].root / "tiny.qcow2"))
    vm = create_running_vm(nodes[2])
    for number, node in enumerate(nodes[1:], 2):
        join(node, nodes[0], f"n{number}", confirm=True)
    for node in nodes:
        wait_for_voters(node, 3)
    return vm, nodes


def test_follower_without_database_fetches_snapshot(start_node: StartNode, cluster: tuple[str, list[Node]]) -> None:
    vm, (first, second, third) = cluster
    names = compact_journals(first, second, third)
    member_id = next(member["id"] for member in membership(first)["members"] if member["name"] == "n3")
    events = [event for event in third.host_state()["happened"]["events"] if event[1] == vm]
    for remove_database in (delete_database_directory, delete_database_file, damage_database):
        third.stop()
        (third.root / "log").unlink()
        remove_database(third)
        names.add(f"meanwhile-{len(names)}")
        write_token(first, f"meanwhile-{len(names) - 1}")
        # With a small journal it would stop, because too many entries wait for the snapshot.
        third = start_node("n3", again=True)
        for _ in range(100):
            names.add(f"on-{len(names)}")
            write_token(first, f"on-{len(names) - 1}")
        third.wait_until(partial(log_contains, third, '"event":"raft.snapshot-installed"'), "the snapshot")
        wait_until_restored(third, names)
        assert log_contains(third, '"event":"raft.database-lost"')
        assert next(member["id"] for member in membership(third)["members"] if member["here"]) == member_id
        assert third.call("GET", f"/v1/vms/{vm}")["state"] == "running"
        assert [event for event in third.host_state()["happened"]["events"] if event[1] == vm] == events
        assert (data_directory(third) / "db/state.db.damaged").exists() is (remove_database is damage_database)
    second.stop()
    write_token(third, "a-majority-with-it")


def test_leader_without_database_recovers(cluster: tuple[str, list[Node]]) -> None:
    _, nodes = cluster
    names = compact_journals(*nodes)
    leader_name = wait_for_voters(nodes[0], 3)["leader"]
    leader = nodes[int(leader_name[1:]) - 1]
    delete_database_file(leader)
    leader.kill("raft")
    leader.wait_until(lambda: log_contains(leader, '"event":"raft.database-lost"'), "the loss to be noticed")
    for node in nodes:
        wait_until_restored(node, names)
    assert log_contains(leader, '"event":"agent.database-changed"')


def test_old_database_copy_is_updated(start_node: StartNode, cluster: tuple[str, list[Node]], tmp_path: Path) -> None:
    _, (first, second, third) = cluster
    third.stop()
    shutil.copytree(data_directory(third) / "db", tmp_path / "old")
    third = start_node("n3", again=True, **SMALL_JOURNAL)
    names = compact_journals(first, second, third)
    index_before = first_journal_index(third)
    while first_journal_index(third) == index_before:  # until it begins after the copy
        names.add(f"more-{len(names)}")
        write_token(first, f"more-{len(names) - 1}")
    wait_until_restored(third, names)  # a snapshot that it has just received would bring the deleted database back
    third.stop()
    first.stop()
    second.stop()
    shutil.rmtree(data_directory(third) / "db")
    (third.root / "log").unlink()
    third = start_node("n3", again=True, **SMALL_JOURNAL)
    third.wait_until(lambda: log_contains(third, '"event":"agent.waiting-for-data"'), "the agent to wait")
    doctor = [sys.executable, "-m", "girginosvm", "doctor", "--root", str(third.root)]
    result = subprocess.run(doctor, cwd=REPO, capture_output=True, text=True, check=False, timeout=60)
    assert (result.returncode, "and the Raft log begins at" in result.stdout) == (2, True), result.stdout
    third.stop()
    shutil.rmtree(data_directory(third) / "db")
    shutil.copytree(tmp_path / "old", data_directory(third) / "db")
    third = start_node("n3", again=True, **SMALL_JOURNAL)
    health = third.wait_for(
        "/v1/health", lambda reply: any("the Raft log begins at" in problem for problem in reply["problems"])
    )
    assert any("no other node is reachable" in problem for problem in health["problems"])
    status, refused = third.request("POST", "/v1/tokens", {"name": "late", "role": "viewer"})
    assert (status, refused["code"]) == (503, "database-behind")
    quorum = third.call("GET", "/v1/quorum")
    assert not quorum["quorum"]
    assert "the Raft log begins at" in quorum["says"]
    (check,) = [check for check in third.call("GET", "/v1/doctor")["checks"] if check["name"] == "raft"]
    assert check["state"] == "fail"
    assert "girginosvm explain database-behind" in check["next"]
    recover = third.request(
        "POST", "/v1/cluster/recover", {"without": ["n1", "n2"], "proof": "I saw both of them burn"}
    )
    assert recover[1]["code"] == "recover-halted"
    first, second = (start_node(name, again=True, **SMALL_JOURNAL) for name in ("n1", "n2"))
    wait_until_restored(third, names)


def test_state_fetch_survives_kill_at_every_step(cluster: tuple[str, list[Node]]) -> None:
    _, nodes = cluster
    names = compact_journals(*nodes)
    for point in (*DATABASE_LOSS_FAILPOINTS, *SNAPSHOT_FAILPOINTS):
        node = nodes[2] if wait_for_voters(nodes[0], 3)["leader"] != "n3" else nodes[1]
        kills_before = node.killed.count("raft")
        node.pause()  # otherwise it may notice the loss, and recover, before the failpoint is armed
        delete_database_with_wal(node)
        if point in DATABASE_LOSS_FAILPOINTS:
            damage_database(node)
        (node.root / "fuse").write_text(point)
        node.kill("raft")
        node.resume()
        wait_for_kills(node, kills_before + 2)
        assert not (node.root / "fuse").exists(), point
        wait_until_restored(node, names)


def wait_for_kills(node: Node, times: int) -> None:
    node.wait_until(lambda: node.killed.count("raft") >= times, "the failpoint to be reached")


def test_member_without_journal_joins_with_new_id(start_node: StartNode, cluster: tuple[str, list[Node]]) -> None:
    """Without its journal a member no longer knows its vote and the entries that it acknowledged."""
    _, (first, second, third) = cluster
    names = compact_journals(first, second, third)
    member_id = next(member["id"] for member in membership(first)["members"] if member["name"] == "n2")
    second.stop()
    shutil.rmtree(data_directory(second) / "raft/journal")
    for has_database in (True, False):
        if not has_database:
            delete_database_directory(second)
        second = start_node("n2", again=True, **SMALL_JOURNAL)
        second.allowed_exit = "raft ended with 9"
        second.wait_until(lambda: second.unexpected_exits, "the refusal")  # noqa: B023 - at once
        assert log_contains(second, '"code":"journal-lost"')
        assert not list((data_directory(second) / "raft/journal").glob("*.seg"))
        first.wait_for("/v1/membership", lambda reply: reply["leader"] and reply["voters_reached"] == 2)
        second.stop()
    write_token(first, "without-it")

    # The steps of the problem page: remove the old member, then join as a new node.
    for part in ("db", "raft", "pki"):
        if (data_directory(second) / part).exists():
            shutil.move(data_directory(second) / part, data_directory(second) / f"{part}.old")
    removal = first.call("DELETE", "/v1/membership/members/n2", {})
    assert "lost" in removal, removal
    second = start_node("n2", again=True, **SMALL_JOURNAL).ready()
    join(second, first, "n2")
    wait_until_restored(second, names | {"without-it"})
    assert next(member["id"] for member in membership(second)["members"] if member["here"]) != member_id


def test_single_node_without_state_needs_backup(start_node: StartNode, tmp_path: Path) -> None:
    node = start_node("n1", **SMALL_JOURNAL).ready()
    names = compact_journals(node)
    node.stop()
    shutil.copytree(data_directory(node) / "db", tmp_path / "backup")
    for break_database, code in ((delete_database_file, "database-behind"), (damage_database, "database-damaged")):
        break_database(node)
        node = start_node("n1", again=True, **SMALL_JOURNAL)
        node.allowed_exit = "raft ended with 9"
        node.wait_until(lambda: node.unexpected_exits, "the refusal")  # noqa: B023 - at once
        node.stop()
        assert log_contains(node, f'"code":"{code}"')
        assert not (data_directory(node) / "db/state.db.damaged").exists()
    shutil.copyfile(tmp_path / "backup/state.db", data_directory(node) / "db/state.db")
    node = start_node("n1", again=True, **SMALL_JOURNAL)
    assert names <= token_names(node)
    write_token(node, "after")


def test_single_node_rebuilds_damaged_database(start_node: StartNode) -> None:
    node = start_node("n1").ready()
    write_token(node, "before")
    node.stop()
    damage_database(node)
    node = start_node("n1", again=True)
    node.ready()
    assert "before" in token_names(node)
    assert (data_directory(node) / "db/state.db.damaged").exists()


@pytest.fixture
def small_disk(start_node: StartNode, tmp_path: Path) -> Iterator[SmallDiskNode]:
    """The node n1 with its snapshots on a small disk."""
    small_disk = SmallDiskNode(
        tmp_path / "n1",
        "raft/snapshots",
        SNAPSHOT_DISK_KIB,
        GIRGINOSVM_ADDRESS="127.0.0.1",
        GIRGINOSVM_RAFT_PORT=str(free_port()),
        GIRGINOSVM_NODE_NAME="n1",
        **SMALL_JOURNAL,
    )
    yield small_disk
    small_disk.close()


@pytest.mark.host
@pytest.mark.soak
def test_state_fetch_waits_for_free_disk_space(start_node: StartNode, small_disk: SmallDiskNode) -> None:
    first = small_disk.node.ready()
    second, third = (start_node(name, **SMALL_JOURNAL).ready() for name in ("n2", "n3"))
    for name, node in (("n2", second), ("n3", third)):
        join(node, first, name)
        wait_for_voters(node, len(membership(first)["members"]))
    for node in (first, second, third):
        wait_for_voters(node, 3)
    names = compact_journals(first, second, third)
    first.kill("raft")  # a start deletes the snapshots that the process made for other members
    first.wait_for("/v1/membership", lambda reply: reply["leader"] not in ("", "n1") and reply["voters_reached"] == 3)
    small_disk.resize(64)
    delete_database_file(first)
    first.kill("raft")
    first.wait_until(lambda: log_contains(first, '"event":"raft.snapshot-not-taken"'), "the snapshot to be refused")
    third.stop()
    second.wait_for("/v1/membership", lambda reply: reply["leader"] and reply["voters_reached"] == 2)
    write_token(second, "with-its-vote")
    small_disk.resize(SNAPSHOT_DISK_KIB)
    wait_until_restored(first, names | {"with-its-vote"})
    assert names | {"with-its-vote"} <= token_names(first)


@pytest.mark.parametrize("name", ["ca.crt", pytest.param("server.pem", marks=pytest.mark.soak)])
def test_missing_certificates_are_reported(start_node: StartNode, name: str) -> None:
    first, second = start_node("n1").ready(), start_node("n2").ready()
    join(second, first, "n2")
    wait_for_voters(second, 2)
    second.stop()
    content = (data_directory(second) / "pki" / name).read_bytes()
    (data_directory(second) / "pki" / name).unlink()
    second = start_node("n2", again=True)
    second.allowed_exit = "raft ended with 9"
    second.wait_until(lambda: second.unexpected_exits, "the refusal")
    assert log_contains(second, '"code":"pki-damaged"')
    assert log_contains(second, f"{name} is missing")
    second.stop()
    (data_directory(second) / "pki" / name).write_bytes(content)
    wait_for_voters(start_node("n2", again=True), 2)

"""Restores of the center on fake hosts, as real processes, up to the moment at which the restored node answers."""

from __future__ import annotations

import hashlib
import json
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.backup.recovery_keys import key_from_bytes
from girginosvm.state import sqlite
from tests.integration.test_center_backup import add_destination, listed, run_cli
from tests.support import next_release
from tests.support.center_archives import back_up, member_id, recovery_key, restore, wait_for_member, wait_for_operation
from tests.support.crash_cases import create_running_vm
from tests.support.node_cluster import (
    StartNode,
    create_join_token,
    join,
    membership,
    token_ids,
    wait_for_voters,
    write_token,
)
from tests.support.node_processes import Node, create_qcow2

RESTORE_FAILPOINTS = (
    "raft/restore.entry:before",
    "raft/restore.entry:after",
    "raft/restore.recorded:before",
    "raft/restore.recorded:after",
)
SWAP_FAILPOINTS = (
    "agent/join.ready:after",
    *(f"raft/join.{step}-{name}:before" for name in ("pki", "db", "raft") for step in ("archive", "place")),
    "raft/join.done:before",
)
HOME = "var/lib/girginosvm"


def rows(node: Node, sql: str) -> list[Any]:
    with closing(sqlite.open_reader(node.root / HOME / "db/state.db")) as db:
        return sqlite.fetch_all(db, sql)


def access_checksum(node: Node) -> str:
    """Return a checksum of what the archive decides on."""
    tables = [rows(node, f"SELECT * FROM {table} ORDER BY id") for table in ("user", "token", "backup_key")]
    return hashlib.sha256(repr(tables).encode()).hexdigest()


def pki_file(node: Node, name: str) -> list[str]:
    return (node.root / HOME / "pki" / name).read_text().splitlines()


def request_restore(node: Node, archive: Path, **options: Any) -> Any:
    return node.request("POST", "/v1/backups/restore", {"file": str(archive), "confirm": True, **options})[1]


def test_new_host_restores_from_a_destination_and_the_key(start_node: StartNode, tmp_path: Path) -> None:
    lost = start_node("n1").ready()
    add_destination(lost, tmp_path / "nas")
    lost.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
    vm, key = create_running_vm(lost), recovery_key(lost)
    write_token(lost, "billing")
    create_join_token(lost)
    password = pki_file(lost, "first-password")[0]
    lost.call("POST", "/v1/auth/login", {"email": "admin@local", "password": password})
    assert rows(lost, "SELECT * FROM session")
    wait_for_operation(lost, lost.call("POST", "/v1/backups", {"destination": "nas"}))
    checksum, cluster = access_checksum(lost), membership(lost)["cluster"]
    old_ca, old_keys = pki_file(lost, "ca.crt"), pki_file(lost, "cluster.key")
    lost.remove()

    node = start_node("new").ready()
    add_destination(node, tmp_path / "nas")
    (found,) = listed(node, "?destination=nas")
    assert found["cluster"] == cluster
    path = json.loads(run_cli(node, "backup", "download", found["name"], "--destination", "nas", "--json").stdout)[
        "path"
    ]
    (tmp_path / "key").write_bytes(f"\ufeff# kept in the safe\r\n {key.lower()} \r\n".encode())
    words = ("restore", path, "--key-file", str(tmp_path / "key"))
    preview = run_cli(node, *words, "--dry-run")
    assert ("billing (viewer)" in preview.stdout, "admin@local (admin)" in preview.stdout) == (True, True), preview
    assert "(confirm-missing)" in run_cli(node, *words).stderr
    assert membership(node)["cluster"] != cluster
    result = run_cli(node, *words, "--yes")
    assert (result.returncode, "girginosvm cluster restored" in result.stderr) == (0, True), result

    assert (membership(node)["cluster"], access_checksum(node), recovery_key(node)) == (cluster, checksum, key)
    assert rows(node, "SELECT * FROM session") == rows(node, "SELECT * FROM vm") == []
    assert rows(node, "SELECT kind FROM operation WHERE state = 'failed'") == []  # the backup runs in its own archive
    assert rows(node, "SELECT * FROM join_token WHERE revoked_at_ms IS NULL") == []
    assert rows(node, "SELECT vm AS id FROM expected_vm") == [{"id": vm}]
    assert pki_file(node, "cluster.key")[1:] == old_keys
    node.wait_until(lambda: rows(node, "SELECT * FROM ca"), "the new CA")
    assert [row["certificate"].splitlines() for row in rows(node, "SELECT * FROM ca")] == [pki_file(node, "ca.crt")]
    assert pki_file(node, "ca.crt") != old_ca
    assert run_cli(node, "event", "verify").returncode == 0
    assert key not in (node.root / "log").read_text()

    second = start_node("n2").ready()
    join(second, node, "n2")
    assert access_checksum(second) == checksum


def test_refused_restore_changes_nothing(start_node: StartNode, tmp_path: Path) -> None:
    running, other = start_node("n1").ready(), start_node("other").ready()
    running.wait_until(lambda: rows(running, "SELECT * FROM member"), "its own row")
    archive, key = back_up(running), recovery_key(running)
    damaged = tmp_path / "damaged.tar.zst"
    damaged.write_bytes(archive.read_bytes().replace(archive.read_bytes()[2000:2016], bytes(16)))
    token = running.call("POST", "/v1/tokens", {"name": "remote", "role": "admin"})["token"]
    before = [(member_id(node), access_checksum(node)) for node in (running, other)]
    for node, file, options, code in (
        (running, archive, {}, "cluster-running"),
        (other, archive, {"key": key}, "cluster-running"),
        (other, archive, {}, "archive-key-wrong"),
        (other, archive, {"key": key_from_bytes(bytes(32))}, "archive-key-wrong"),
        (other, archive, {"key": key[:-1]}, "recovery-key-invalid"),
        (other, damaged, {"key": key, "replace_cluster": True}, "archive-damaged"),
        (other, tmp_path, {"key": key}, "backup-missing"),
    ):
        assert request_restore(node, file, **options)["code"] == code
        assert [*node.root.glob(f"{HOME}/join/*"), *node.root.glob(f"{HOME}/center-backup/*")] == []
    remote = ("--url", f"https://127.0.0.1:{running.port}", "--token", token)
    assert "(local-only)" in run_cli(running, "restore", str(archive), "--replace-cluster", "--yes", *remote).stderr
    assert [(member_id(node), access_checksum(node)) for node in (running, other)] == before


def test_survivor_without_quorum_restores_and_keeps_its_vm(start_node: StartNode, tmp_path: Path) -> None:
    node = start_node("n1").ready()
    node.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
    vm, others = create_running_vm(node), {name: start_node(name) for name in ("n2", "n3")}
    for name, other in others.items():
        join(other.ready(), node, name)
    wait_for_voters(node, 3)
    archive, checksum, domain = back_up(node), access_checksum(node), node.host_state()["domains"][vm]
    write_token(node, "later")
    node.call_ok("POST", "/v1/ha/arm", {})
    assert "failover is armed" in request_restore(node, archive, replace_cluster=True)["detail"]
    for other in others.values():
        other.remove()
    node.wait_for("/v1/membership", lambda status: not status["leader"])

    answer = restore(node, archive)
    assert (answer["own_vms"], access_checksum(node), token_ids(node)) == (1, checksum, set())
    assert node.wait_for(f"/v1/vms/{vm}", lambda found: found.get("state") == "running")["node"] == "n1"
    assert node.host_state()["domains"][vm]["live"] == domain["live"]
    assert Path(answer["old_state"], "db/state.db").exists()


@pytest.mark.parametrize(
    "points", [RESTORE_FAILPOINTS, pytest.param(SWAP_FAILPOINTS, marks=pytest.mark.soak)], ids=["entries", "swap"]
)
def test_killed_restore_is_completed(start_node: StartNode, tmp_path: Path, points: tuple[str, ...]) -> None:
    node = start_node("n1").ready()
    node.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
    vm = create_running_vm(node)
    archive, checksum, live = back_up(node), access_checksum(node), node.host_state()["domains"][vm]["live"]
    for point in ("agent/join.ready:before", *points):
        write_token(node, f"later-{len(node.killed)}")
        old_member, kills = member_id(node), len(node.killed)
        (node.root / "fuse").write_text(point)
        with suppress(OSError):
            request_restore(node, archive, replace_cluster=True)
        node.wait_until(lambda kills=kills: len(node.killed) > kills, f"the kill at {point}")
        if point == "agent/join.ready:before":
            assert (member_id(node.ready()), len(token_ids(node))) == (old_member, 1)
            continue
        status = node.wait_for("/v1/membership", lambda found, old=old_member: found["members"][0]["id"] != old)
        wait_for_member(node, status["members"][0]["id"])
        node.wait_for(f"/v1/vms/{vm}", lambda found: found.get("state") == "running")
        assert (access_checksum(node), node.host_state()["domains"][vm]["live"]) == (checksum, live), point
        assert len(rows(node, "SELECT * FROM event WHERE kind = 'cluster.restored'")) == 1
    assert list(node.root.glob(f"{HOME}/center-backup/*")) == []


def test_older_archive_is_migrated_and_a_newer_one_refused(start_node: StartNode) -> None:
    old, new = start_node("old").ready(), start_node("new", module="tests.support.next_release").ready()
    archive, key, users = back_up(old), recovery_key(old), rows(old, "SELECT * FROM user")
    assert request_restore(old, back_up(new), key=recovery_key(new), replace_cluster=True)["code"] == "level-newer"
    old.stop()
    assert restore(new, archive, key=key)["level"] == next_release.LEVEL - 1
    assert (membership(new)["level"], rows(new, "SELECT * FROM node_note")) == (next_release.LEVEL, [])
    new.wait_until(lambda: len(rows(new, "SELECT id FROM backup_key")) == 2, "the host to bring its own recovery key")
    assert (rows(new, "SELECT * FROM user"), recovery_key(new)) == (users, key)

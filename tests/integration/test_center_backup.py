"""Backups of the center on fake hosts, as real processes: on request, daily, and after kills."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import msgspec

from girginosvm.backup.archive.archive import open_archive, read_label, write_archive
from girginosvm.core.backup.archives import archive_name
from tests.support.center_archives import back_up, local_archives, recovery_key, wait_for_operation
from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import REPO, Node

CENTER_BACKUP_FAILPOINTS = (
    "worker/center-backup.rename:before",
    "worker/center-backup.rename:after",
    "worker/center-backup.uploaded",
    "agent/center-backup.report:before",
)
DAY_MS = 86_400_000
DAILY = {"GIRGINOSVM_CENTER_BACKUP_DELAY": "0"}


def run_cli(node: Node, *words: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "girginosvm", *words, "--root", str(node.root)]
    return subprocess.run(command, cwd=REPO, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)


def add_destination(node: Node, directory: Path) -> None:
    directory.mkdir(exist_ok=True)
    node.call("POST", "/v1/backup-deletion", {"keep": "off"})
    answer = node.call_ok("POST", "/v1/backup-destinations", {"name": "nas", "kind": "local", "path": str(directory)})
    if answer.get("operation"):
        assert wait_for_operation(node, answer)["state"] == "done"


def listed(node: Node, query: str = "") -> list[Any]:
    return list(node.call("GET", f"/v1/backups{query}")["items"])


def test_backup_is_written_listed_downloaded_and_deleted(start_node: StartNode, tmp_path: Path) -> None:
    node = start_node("n1").ready()
    add_destination(node, tmp_path / "nas")
    assert listed(node) == []
    result = run_cli(node, "backup", "run", "--destination", "nas", "--json")
    name = json.loads(result.stdout)["name"]
    (stored,) = (tmp_path / "nas").glob("*/center/*")
    assert [(row["name"], row["destination"], row["size_bytes"]) for row in listed(node)] == [
        (name, "nas", stored.stat().st_size)
    ]
    assert name in run_cli(node, "backup", "list").stdout
    assert recovery_key(node) not in (node.root / "log").read_text()

    for _ in range(2):
        copy = Path(node.call("POST", f"/v1/backups/{name}/download", {})["path"])
    assert (copy.read_bytes(), copy.stat().st_mode & 0o777) == (stored.read_bytes(), 0o600)
    node.wait_for("/v1/events?filter=kind=backup.found", lambda events: events["items"])
    assert node.call("DELETE", f"/v1/backups/{name}", {})["code"] == "backup-ambiguous"
    assert run_cli(node, "backup", "rm", name, "--node", "n1", "--dry-run").returncode == 0
    assert copy.exists()
    assert run_cli(node, "backup", "rm", name, "--node", "n1").returncode == 0
    assert (copy.exists(), stored.exists()) == (False, True)

    stored.write_bytes(stored.read_bytes()[:-1])
    assert node.call("POST", f"/v1/backups/{name}/download", {})["code"] == "archive-damaged"
    assert local_archives(node) == []
    assert wait_for_operation(node, node.call("DELETE", f"/v1/backups/{name}", {}))["state"] == "done"
    assert (listed(node), listed(node, "?destination=nas")) == ([], [])
    assert node.call("DELETE", f"/v1/backups/{name}", {})["code"] == "backup-missing"
    unlisted = node.call("DELETE", f"/v1/backups/{name}", {"destination": "nas"})
    assert wait_for_operation(node, unlisted)["problem"]["code"] == "backup-missing"


def test_failed_backup_is_not_listed_and_the_next_one_works(start_node: StartNode) -> None:
    node = start_node("n1").ready()
    (node.root / "var/backups").write_text("a file in place of the directory")
    result = run_cli(node, "backup", "run")
    assert (result.returncode, "(archive-failed)" in result.stderr, listed(node)) == (9, True, []), result.stderr
    (node.root / "var/backups").unlink()
    assert [back_up(node).name] == [row["name"] for row in listed(node)]


def test_kill_leaves_no_partial_file_and_the_next_backup_works(start_node: StartNode, tmp_path: Path) -> None:
    node = start_node("n1").ready()
    add_destination(node, tmp_path / "nas")
    for point in CENTER_BACKUP_FAILPOINTS:
        (node.root / "fuse").write_text(point)
        answer = node.call("POST", "/v1/backups", {"destination": "nas"} if "uploaded" in point else {}, key=point)
        operation = wait_for_operation(node, answer)
        assert not (node.root / "fuse").exists()
        assert operation["state"] == ("done" if point.startswith("agent") else "failed"), point
    back_up(node)
    assert local_archives(node) == sorted(row["name"] for row in listed(node))
    assert list(node.root.glob("var/lib/girginosvm/center-backup/*")) == []
    for number, file in enumerate([*node.root.glob("var/backups/*"), *tmp_path.glob("nas/*/center/*")]):
        assert open_archive(file, [recovery_key(node)], tmp_path / f"{number}.db")[0].node == "n1"


def add_old_dailies(node: Node, template: Path, key: str, scratch: Path, days: int) -> list[str]:
    """Write daily archives of past days, and return their names, the newest first."""
    manifest, files = open_archive(template, [key], scratch / "old.db")
    names = []
    for day in range(1, days + 1):
        old = msgspec.structs.replace(manifest, daily=True, created_at_ms=manifest.created_at_ms - day * DAY_MS)
        names.append(archive_name(old.created_at_ms))
        write_archive(template.with_name(names[-1]), old, files, scratch / "old.db", key=key, scratch=scratch)
    return names


def test_voter_without_quorum_makes_its_daily_backup_and_keeps_14(start_node: StartNode, tmp_path: Path) -> None:
    nodes = start_voters(start_node, 2)
    requested, key = back_up(nodes["n1"]), recovery_key(nodes["n1"])
    nodes["n2"].wait_for("/v1/backups", lambda answer: [row["node"] for row in answer["items"]] == ["n1"])
    for node in nodes.values():
        node.stop()
    old = add_old_dailies(nodes["n1"], requested, key, tmp_path, 16)
    other = shutil.copy(requested, requested.with_name("notes.tar.zst"))

    node = start_node("n1", again=True, **DAILY)
    node.wait_until(lambda: old[13] not in local_archives(node) and old[15] not in local_archives(node), "retention")
    (daily,) = set(local_archives(node)) - {requested.name, Path(other).name, *old}
    assert set(local_archives(node)) == {daily, requested.name, Path(other).name, *old[:13]}
    assert daily == archive_name(read_label(requested.with_name(daily)).created_at_ms)
    assert (listed(node)[0]["name"], listed(node)[0]["daily"]) == (daily, True)

    second = start_node("n2", again=True, GIRGINOSVM_CENTER_BACKUP_KEEP="0", **DAILY)
    second.wait_for("/v1/backups", lambda answer: len(answer["items"]) == 15)
    assert local_archives(second) == []


def test_witness_makes_a_daily_backup(start_node: StartNode) -> None:
    witness = start_node("w", GIRGINOSVM_WITNESS="true", **DAILY)
    (row,) = witness.wait_for("/v1/backups", lambda answer: answer["items"])["items"]
    assert (row["daily"], row["node"]) == (True, "w")

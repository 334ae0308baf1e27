"""Back up and restore the center of nodes on fake hosts, as an operator does."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from girginosvm.backup.archive.archive import write_archive
from girginosvm.core.backup.archives import ArchiveManifest, NodeFiles
from girginosvm.core.backup.recovery_keys import key_from_bytes, key_id
from girginosvm.features.backup.center_backup.reports import ArchiveFacts
from tests.support.node_processes import Node

# The content of the archives in tests/golden/center-archives.
SAMPLE_KEY = key_from_bytes(bytes(range(32)))
SAMPLE_DATABASE = b"SQLite format 3\0" + bytes(range(256)) * 10
SAMPLE_FILES = NodeFiles(b"the cluster keys", b"the certificate", b"the key of the CA", b"port = 1996\n")
SAMPLE_MANIFEST = ArchiveManifest(
    format=1,
    cluster="01980000-0000-7000-8000-000000000001",
    node="n1",
    created_at_ms=1_779_074_100_000,
    release="0.3.0",
    level=3,
    log_index=42,
    key=key_id(SAMPLE_KEY),
    daily=True,
)


def write_sample(directory: Path) -> Path:
    """Write a small archive, and return its path."""
    archive, database = directory / "center-2026-05-18.tar.zst", directory / "sample.db"
    database.write_bytes(SAMPLE_DATABASE)
    write_archive(archive, SAMPLE_MANIFEST, SAMPLE_FILES, database, key=SAMPLE_KEY, scratch=directory)
    database.unlink()
    return archive


def archive_facts(name: str, taken_at_ms: int = SAMPLE_MANIFEST.created_at_ms) -> ArchiveFacts:
    """Return what a node reports about an archive."""
    cluster, key = SAMPLE_MANIFEST.cluster, SAMPLE_MANIFEST.key
    return ArchiveFacts(name=name, cluster=cluster, taken_at_ms=taken_at_ms, size_bytes=1000, release="0.3.0", key=key)


def local_archives(node: Node) -> list[str]:
    """Return the names of all files in the node's directory of backups."""
    return sorted(path.name for path in node.root.glob("var/backups/*"))


def wait_for_operation(node: Node, answer: dict[str, Any]) -> Any:
    assert "operation" in answer, answer
    return node.wait_for(f"/v1/operations/{answer['operation']}", lambda found: found["state"] != "running")


def back_up(node: Node) -> Path:
    """Back up the center into the node's own directory, and return the file."""
    answer = node.call("POST", "/v1/backups", {})
    operation = wait_for_operation(node, answer)
    assert operation["state"] == "done", operation
    return Path(node.root, "var/backups", answer["name"])


def recovery_key(node: Node) -> str:
    return str(node.call("POST", "/v1/backup-keys/show", {})["key"])


def member_id(node: Node) -> str:
    return str(json.loads((node.root / "var/lib/girginosvm/raft/member.json").read_text())["member"])


def restore(node: Node, archive: Path, **options: Any) -> Any:
    """Restore an archive, and wait until the node has its new identity."""
    status, answer = node.request("POST", "/v1/backups/restore", {"file": str(archive), "confirm": True, **options})
    assert status == 202, answer
    wait_for_member(node, answer["member"])
    return answer


def wait_for_member(node: Node, member: str) -> None:
    node.wait_for("/v1/membership", lambda status: [row["id"] for row in status["members"]] == [member])
    node.ready()

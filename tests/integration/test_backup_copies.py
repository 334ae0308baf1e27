"""Copies to a second directory, with real workers: a kill, and a restore from the copy."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.integration.test_vm_backups import BackupNode
from tests.support.repositories import files_of

COPY = "/v1/backup-destinations/nas/copy"
BACKUP_COPY_FAILPOINT = "agent/backup-copy.report:before"


@pytest.fixture
def node(tmp_path: Path) -> Iterator[BackupNode]:
    with BackupNode(tmp_path / "n1", tmp_path / "share") as started:
        yield started.set_up(keep_deleted="7d")


def add_second(node: BackupNode, **settings: Any) -> Path:
    path = node.share.with_name("second")
    path.mkdir()
    node.call_ok("POST", "/v1/backup-destinations", {"name": "second", "kind": "local", "path": str(path)} | settings)
    return path


@pytest.mark.parametrize("append_only", [False, True])
def test_copy_survives_a_kill_and_replaces_a_lost_destination(node: BackupNode, append_only: bool) -> None:
    web = node.create_vm("web")
    for content in ("monday", "tuesday"):
        node.write(web, content)
        backup = node.back_up(web)
    archive = node.finish("POST", "/v1/backups", destination="nas")["name"]
    second = add_second(node, append_only=append_only)

    (node.root / "fuse.new").write_text(BACKUP_COPY_FAILPOINT)
    (node.root / "fuse.new").rename(node.root / "fuse")
    assert (node.finish("POST", COPY, to="second")["ended"]["state"], len(node.killed)) == ("done", 1)
    assert len(files_of(second / backup["repository"], "snapshots")) == 2
    assert [path.name for path in second.glob("*/center/*")] == [archive]
    assert node.finish("POST", COPY, to="second")["ended"]["state"] == "done"
    assert len(node.listed(web)) == 4

    shutil.rmtree(node.share / backup["repository"])
    restored = node.finish("POST", f"/v1/vm-backups/{backup['id']}/restore", name="copy")
    assert restored["ended"]["state"] == "done", restored
    (path,) = (path for path in node.host_state()["volumes"] if restored["vm"] in path)
    assert node.host_state()["contents"][path] == "tuesday"


def test_another_cluster_finds_a_deleted_backup(node: BackupNode, tmp_path: Path) -> None:
    web = node.create_vm("web")
    backup = node.back_up(web)
    assert node.finish("DELETE", f"/v1/vm-backups/{backup['id']}")["ended"]["state"] == "done"
    assert node.listed(web) == []
    with BackupNode(tmp_path / "n2", node.share) as other:
        other.set_up().call("POST", "/v1/backup-keys", {"recovery_key": node.key()})
        other.finish("POST", "/v1/backup-destinations/nas/scan")
        assert other.listed(web) == [backup["id"]]

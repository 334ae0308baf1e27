"""Copies to a second directory, with real workers: a kill, a restore from the copy, and disks that take turns."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.backup.destinations import MARKER_NAME
from tests.integration.test_vm_backups import BackupNode, text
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
    (remark,) = node.call("GET", f"/v1/operations/{restored['operation']}")["remarks"]
    assert remark["says"].endswith("at destination nas, so it was read from destination second")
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


def copy(node: BackupNode, **fields: Any) -> str:
    ended = node.finish("POST", COPY, to="second", **fields)["ended"]
    return str(ended["problem"]["code"] if ended["problem"] else ended["state"])


def states(node: BackupNode) -> list[str]:
    return [each["state"] for each in node.call("GET", "/v1/vm-backups?filter=destination=second")["items"]]


def content_of(disk: Path) -> tuple[int, int]:
    return len(list(disk.glob("*/vm/*/snapshots/*"))), len(list(disk.glob("*/center/*")))


@pytest.mark.soak
def test_two_disks_that_take_turns_both_become_complete(node: BackupNode) -> None:
    web = node.create_vm("web")
    node.write(web, text(1))
    backup = node.back_up(web)
    node.finish("POST", "/v1/backups", destination="nas")
    mounted = add_second(node)
    assert copy(node) == "done"

    first = mounted.rename(mounted.with_name("first"))
    mounted.mkdir()
    assert copy(node) == "destination-failed"
    assert (states(node), list(mounted.iterdir())) == (["complete"], [])

    (mounted / MARKER_NAME).touch()
    node.write(web, text(2))
    node.finish("POST", f"/v1/vms/{web}/backups", destination="nas")
    assert (copy(node), content_of(mounted), states(node)) == ("done", (2, 1), ["complete"] * 2)

    node.finish("DELETE", f"/v1/vm-backups/{backup['id']}")
    (oldest,) = files_of(first / backup["repository"], "snapshots")
    mounted.rename(mounted.with_name("other"))
    first.rename(mounted)
    node.finish("DELETE", f"/v1/vms/{web}", force=True)
    assert (copy(node, vm="web"), content_of(mounted), states(node)) == ("done", (2, 1), ["complete"] * 2)
    assert oldest.name in {node.call("GET", f"/v1/vm-backups/{each}")["snapshot"] for each in node.listed(web)}
    assert node.call("GET", "/v1/events?filter=kind=vm.backup-damaged")["items"] == []
    assert [copy(node, vm=web), node.call("POST", COPY, {"to": "second", "vm": "db"})["code"]] == ["done", "vm-missing"]


@pytest.mark.soak
def test_archive_that_cannot_be_replaced_holds_up_no_other_copy(node: BackupNode) -> None:
    web = node.create_vm("web")
    node.finish("POST", "/v1/backups", destination="nas")
    second = add_second(node, append_only=True)
    assert copy(node) == "done"
    (archive,) = second.glob("*/center/*")
    archive.chmod(0o600)
    archive.write_bytes(archive.read_bytes()[:100])
    node.finish("POST", f"/v1/vms/{web}/backups", destination="nas")
    assert (copy(node), states(node), archive.stat().st_size) == ("archive-damaged", ["complete"], 100)
    assert "second" not in [each["destination"] for each in node.call("GET", "/v1/backups")["items"]]

"""Backups of VMs on fake hosts, with real workers and a directory: content, kills, damage, deletions and scans."""

from __future__ import annotations

import hashlib
import os
import random
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.backup.restic.repository import Repository
from girginosvm.backup.stores import open_destination
from girginosvm.core.backup.destinations import MARKER_NAME, DestinationSpec
from girginosvm.core.parsing.units import MIB
from tests.integration.test_replicas import failpoints
from tests.support.node_processes import Node, create_qcow2
from tests.support.repositories import change_byte, files_of, restore_disk
from tests.support.vm_pair import host_of, power_of, wait_for_end

BACKUP_FAILPOINTS = failpoints(
    "firmware.read_files",
    *("disk_exports.begin", "disk_exports.scratch_bytes", "disk_exports.finish", "disk_exports.observe"),
)
USER_DATA = "#!/bin/sh\necho planted-secret-of-the-guest\n"


class BackupNode(Node):
    """A cluster of one, whose destination "nas" is the directory ``share``."""

    def __init__(self, root: Path, share: Path, **environment: str) -> None:
        root.mkdir(exist_ok=True)
        super().__init__(root, GIRGINOSVM_POINTS_FUSE=str(root / "fuse"), **environment)
        self.share = share

    def set_up(self, keep_deleted: str = "off") -> BackupNode:
        """Before its first destination, a cluster accepts any time for deleted backups at once."""
        self.share.mkdir(exist_ok=True)
        self.ready().upload_image("tiny", create_qcow2(self.root / "tiny.qcow2"))
        self.call("POST", "/v1/backup-deletion", {"keep": keep_deleted})
        self.call_ok("POST", "/v1/backup-destinations", {"name": "nas", "kind": "local", "path": str(self.share)})
        return self

    def finish(self, method: str, path: str, **body: Any) -> Any:
        """Returns the answer, with the ended operation as ``ended``."""
        answer = self.call(method, path, body, key=os.urandom(8).hex())
        assert "operation" in answer, answer
        return answer | {"ended": wait_for_end(self, answer)}

    def create_vm(self, name: str, **options: Any) -> str:
        return str(self.finish("POST", "/v1/vms", name=name, image="tiny", memory_mb=64, **options)["vm"])

    def write(self, vm: str, content: str) -> None:
        (path,) = (path for path in self.host_state()["volumes"] if vm in path)
        with host_of(self).edit("contents") as contents:
            contents[path] = content

    def back_up(self, vm: str) -> Any:
        answer = self.finish("POST", f"/v1/vms/{vm}/backups")
        assert answer["ended"]["state"] == "done", answer
        return self.call("GET", f"/v1/vm-backups/{answer['backup']}")

    def listed(self, vm: str) -> list[str]:
        return [backup["id"] for backup in self.call("GET", f"/v1/vm-backups?vm={vm}")["items"]]

    def key(self) -> str:
        return str(self.call("POST", "/v1/backup-keys/show", {})["key"])

    def assert_has(self, backup: Any, content: str) -> None:
        """Compare the checksum of the restored disk with that of this content, and require zeros after it."""
        restored = bytearray(8 * MIB)

        def write(offset: int, data: Any) -> None:
            assert offset + len(data) <= len(restored)
            restored[offset : offset + len(data)] = data

        with open_destination(DestinationSpec(id="", name="nas", kind="local", path=str(self.share))) as destination:
            repository = Repository.open(destination.repository(backup["repository"]), self.key())
            restore_disk(repository, backup["snapshot"], "disk0.raw", write)
        assert hashlib.sha256(restored).digest() == hashlib.sha256(content.encode().ljust(8 * MIB, b"\0")).digest()

    def snapshots(self, backup: Any) -> list[Path]:
        return files_of(self.share / backup["repository"], "snapshots")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    directory = tmp_path_factory.mktemp("backups")
    with BackupNode(directory / "n1", directory / "share") as started:
        yield started.set_up()


@pytest.fixture(scope="module")
def web(node: BackupNode) -> str:
    return node.create_vm("web")


def text(mib: int) -> str:
    return random.Random(mib).randbytes(mib * MIB // 2).hex()


def test_each_backup_is_complete_and_the_last_deletion_removes_the_repository(node: BackupNode) -> None:
    vm = node.create_vm("shop", user_data=USER_DATA)
    node.write(vm, old := text(3))
    first = node.back_up(vm)
    node.write(vm, new := f"changed{old[7:]}")
    second = node.back_up(vm)
    assert (first["read_bytes"], second["read_bytes"], second["consistency"]) == (3 * MIB, MIB, "frozen")
    node.assert_has(first, old)
    node.finish("DELETE", f"/v1/vms/{vm}", force=True, purge=True)
    assert node.listed("shop") == [second["id"], first["id"]]
    assert node.finish("DELETE", f"/v1/vm-backups/{first['id']}")["ended"]["state"] == "done"
    node.assert_has(second, new)

    visible = [node.get_bytes(path)[1] for path in ("/v1/events?limit=1000", f"/v1/vm-backups/{second['id']}")]
    files = [node.root / "log", *node.share.rglob("*"), *(node.root / "var/lib/girginosvm/db").iterdir()]
    for content in (*visible, *(file.read_bytes() for file in files if file.is_file())):
        assert b"planted-secret" not in content
        assert node.key().encode() not in content

    node.finish("DELETE", f"/v1/vm-backups/{second['id']}")
    assert node.listed("shop") == []
    assert not (node.share / second["repository"]).exists()


@pytest.mark.parametrize("point", BACKUP_FAILPOINTS)
def test_backup_survives_a_kill_of_the_agent(node: BackupNode, web: str, point: str) -> None:
    node.write(web, point)
    before, killed, events = node.listed(web), len(node.killed), node.host_state()["happened"]["events"]
    (node.root / "fuse.new").write_text(point)
    (node.root / "fuse.new").rename(node.root / "fuse")
    backup = node.back_up(web)
    assert len(node.killed) == killed + 1
    assert node.listed(web) == [backup["id"], *before]
    assert len(node.snapshots(backup)) == len(before) + 1
    node.assert_has(backup, point)
    assert (node.host_state()["exports"], node.host_state()["happened"]["events"]) == ({}, events)


def workers_of(node: Node) -> list[int]:
    tasks = Path(f"/proc/{node.pid('agent')}/task").iterdir()
    children = [pid for task in tasks for pid in (task / "children").read_text().split()]
    return [int(pid) for pid in children if b"worker" in Path(f"/proc/{pid}/cmdline").read_bytes()]


def test_killed_worker_fails_one_backup(node: BackupNode) -> None:
    vm = node.create_vm("mail")
    node.write(vm, content := text(7))
    answer = node.call("POST", f"/v1/vms/{vm}/backups", {"bandwidth_mib_s": 1})
    node.wait_for(f"/v1/operations/{answer['operation']}", lambda reply: reply["progress"] is not None)
    assert node.call("GET", f"/v1/vm-backups/{answer['backup']}")["state"] == "running"
    for pid in workers_of(node):
        os.kill(pid, signal.SIGKILL)
    assert wait_for_end(node, answer)["problem"]["code"] == "worker-failed"
    assert (node.host_state()["exports"], power_of(node, vm), node.listed(vm)) == ({}, "running", [])
    node.assert_has(node.back_up(vm), content)
    node.finish("DELETE", f"/v1/vms/{vm}", force=True, purge=True)


@pytest.mark.soak
def test_share_that_is_not_mounted_gets_no_backup_and_keeps_the_list(node: BackupNode) -> None:
    vm = node.create_vm("files")
    backup, away = node.back_up(vm), node.share.with_name("away")
    node.share.rename(away)
    node.share.mkdir()
    try:
        answer = node.call("POST", f"/v1/vms/{vm}/backups", {})
        waiting = node.wait_for(f"/v1/operations/{answer['operation']}", lambda operation: operation["transfer"])
        assert waiting["transfer"]["retrying"]["detail"].startswith("cannot use destination nas: ")
        node.call("POST", f"/v1/vms/{vm}/backups/cancel", {})
        assert wait_for_end(node, answer)["state"] == "failed"
        node.wait_until(lambda: not workers_of(node) and not node.host_state()["exports"], "the end of the work")
        assert list(node.share.iterdir()) == []
    finally:
        shutil.rmtree(node.share)
        away.rename(node.share)
    assert (node.share / MARKER_NAME).exists()
    assert node.listed(vm) == [backup["id"]]


def test_another_cluster_finds_the_backups_with_the_key(tmp_path: Path) -> None:
    with BackupNode(tmp_path / "old", tmp_path / "share") as old, BackupNode(tmp_path / "new", old.share) as new:
        vm = old.set_up().create_vm("web")
        damaged, backup = old.back_up(vm), old.back_up(vm)

        def scan() -> Any:
            return new.finish("POST", "/v1/backup-destinations/nas/scan")["ended"]

        new.set_up()
        assert (scan()["problem"]["code"], new.listed("web")) == ("repository-key-wrong", [])
        new.call("POST", "/v1/backup-keys", {"recovery_key": old.key()})
        snapshot = old.share / damaged["repository"] / "snapshots" / damaged["snapshot"]
        change_byte(snapshot, 40)
        assert (scan()["problem"]["code"], new.listed("web")) == ("backup-damaged", [backup["id"]])
        change_byte(snapshot, 40)
        assert (scan()["state"], new.listed("web")) == ("done", [backup["id"], damaged["id"]])
        found = new.call("GET", f"/v1/vm-backups/{backup['id'][:13]}")
        for name in ("cluster", "taken_at", "snapshot", "key", "disks", "nics"):
            assert found[name] == backup[name]
        assert new.call("DELETE", f"/v1/backup-keys/{backup['key']}", {})["code"].endswith("in-use")

        other = old.share / backup["repository"].replace(vm, "00000000-0000-0000-0000-000000000000")
        (old.share / backup["repository"]).rename(other)
        assert (scan()["problem"]["code"], new.listed("")) == ("backup-unusable", [])


def test_disk_that_is_larger_than_its_listed_size_is_restored(node: BackupNode) -> None:
    """LVM rounds a size up to whole extents, and a host can fail in the middle of an enlargement."""
    vm = node.create_vm("rounded")
    node.write(vm, content := text(1))
    with host_of(node).edit("volumes") as volumes:
        (path,) = (path for path in volumes if vm in path)
        volumes[path] = size_bytes = volumes[path] + 4 * MIB
    backup = node.back_up(vm)
    answer = node.finish("POST", f"/v1/vm-backups/{backup['id']}/restore", name="rounded-copy")
    assert (answer["ended"]["problem"], backup["size_bytes"]) == (None, size_bytes)
    (restored,) = (found for path, found in node.host_state()["contents"].items() if answer["vm"] in path)
    assert hashlib.sha256(restored.encode()).digest() == hashlib.sha256(content.encode()).digest()


def test_agent_that_is_stopped_leaves_no_export_that_could_fill_the_pool(tmp_path: Path) -> None:
    with BackupNode(tmp_path / "n1", tmp_path / "share") as node:
        vm = node.set_up().create_vm("web")
        node.write(vm, text(20))
        answer = node.call("POST", f"/v1/vms/{vm}/backups", {"bandwidth_mib_s": 1})
        node.wait_for(f"/v1/operations/{answer['operation']}", lambda reply: reply["progress"] is not None)
        assert vm in node.host_state()["exports"]
        node.stop()
        assert node.host_state()["exports"] == {}

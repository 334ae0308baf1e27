"""Buckets as the documentation describes them: with versions and object lock, and with each form of address."""

from __future__ import annotations

import json
import os
import re
import shutil
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.backup.restic import program
from girginosvm.backup.stores import open_destination
from girginosvm.backup.stores.rclone import authorization
from girginosvm.core.backup.destination_jobs import TryDestination
from girginosvm.core.backup.destinations import DestinationSpec, RepositorySpec
from girginosvm.core.backup.vm_jobs import DeleteBackups
from girginosvm.core.errors import HostError
from girginosvm.daemon.worker.jobs.destinations import try_destination
from girginosvm.daemon.worker.jobs.vm_backups import delete_backups
from tests.integration.test_vm_backups import BackupNode, text
from tests.support.backup_servers import NEWEST_PROGRAMS, LockedBucket, run_server
from tests.support.node_processes import REPO
from tests.support.repositories import DISK, MIB, PASSWORD, MemoryDisk, open_repository, restored_checksum

pytestmark = pytest.mark.host
POLICY, LIFECYCLE = map(
    json.loads, re.findall(r"```json\n(.*?)```", (REPO / "docs/backups/backup-destinations.md").read_text(), re.S)
)
DOCUMENTED_ACTIONS = {action for each in POLICY["Statement"] if each["Effect"] == "Allow" for action in each["Action"]}
SERVICE = "s3.test"


@pytest.fixture(params=["packaged", "newest"])
def server(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[LockedBucket]:
    """A new bucket, which the rclone of the target system or the newest one uses."""
    if request.param == "newest":
        assert (NEWEST_PROGRAMS / "rclone").exists(), "`make soak` installs it"
        monkeypatch.setenv("PATH", f"{NEWEST_PROGRAMS}:{os.environ['PATH']}")
    with run_server("s3") as started:
        yield started


@pytest.fixture
def named(server: LockedBucket, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> LockedBucket:
    """The server, for which rclone and this process know the names ``SERVICE`` and ``backups.SERVICE``."""
    (tmp_path / "hosts").write_text(f"127.0.0.1 localhost {SERVICE} backups.{SERVICE}\n")
    inside = f'mount --bind {tmp_path}/hosts /etc/hosts && exec {shutil.which("rclone")} "$@"'
    (tmp_path / "rclone").write_text(f"#!/bin/sh\nexec unshare --mount sh -c '{inside}' sh \"$@\"\n")
    (tmp_path / "rclone").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _, *rest, **options: resolve("127.0.0.1", *rest, **options))
    return server


def try_out(spec: DestinationSpec) -> None:
    try_destination(TryDestination(spec), lambda *_: None)


def refusal_of(spec: DestinationSpec) -> HostError:
    with pytest.raises(HostError) as raised:
        try_out(spec)
    return raised.value


def stored_versions(server: LockedBucket) -> int:
    return sum(version.data is not None for versions in server.bucket.versions.values() for version in versions)


@pytest.mark.parametrize("retention_days", [30, 0], ids=["object-lock", "versions-only"])
def test_no_deletion_is_refused_or_removes_a_version_although_the_key_may(server: LockedBucket, retention_days: int):
    server.bucket.retention_days = retention_days
    try_out(server.spec())
    with open_destination(server.spec(), retry_s=0) as destination:
        for name in ("alone", "tree/a", "tree/b/c", "trees"):
            destination.write(name, b"data")
        destination.delete("alone")
        destination.delete_tree("tree")
    assert (list(server.bucket.files()), stored_versions(server), server.bucket.refusals) == (["trees"], 5, [])


@pytest.mark.parametrize("forgets_uploads", [False, True], ids=["as-amazon", "as-minio"])
def test_lost_answer_at_the_end_of_an_upload_does_not_fail_the_write(server: LockedBucket, forgets_uploads: bool):
    server.bucket.lost_completions, server.bucket.forgets_uploads = 1, forgets_uploads
    with open_destination(server.spec(), retry_s=0) as destination:
        destination.write("file", b"data")
    assert (server.bucket.files(), server.bucket.lost_completions) == ({"file": b"data"}, 0)


def test_documented_key_prunes_without_leaving_a_lock_and_the_documented_rule_frees_the_space(server: LockedBucket):
    bucket, spec, disk = server.bucket, server.spec(path="site/a"), MemoryDisk(2 * MIB)
    bucket.actions = DOCUMENTED_ACTIONS

    def delete(snapshot: str) -> None:
        job = DeleteBackups(
            repository=RepositorySpec(spec, "c/vm/web", PASSWORD), snapshots=(snapshot,), frees_space=True
        )
        assert delete_backups(job, lambda *_: None) == ""

    with open_destination(spec, retry_s=0) as destination:
        store = destination.repository("c/vm/web")
        first = open_repository(store).write_snapshot({DISK: disk}, {}).snapshot_id
        disk.write(0, os.urandom(MIB))
        second = open_repository(store).write_snapshot({DISK: disk}, {}, first).snapshot_id
        packs = store.list("data")
        delete(first)
        assert not packs.keys() <= store.list("data").keys()
        assert store.list("locks") == {}

        bucket.run_lifecycle(*LIFECYCLE["Rules"], after_days=1)
        assert stored_versions(server) > len(bucket.files())
        bucket.run_lifecycle(*LIFECYCLE["Rules"], after_days=30)
        assert stored_versions(server) == len(bucket.files()) == len(bucket.versions)
        assert program.check(store, PASSWORD) is None
        assert restored_checksum(open_repository(store), second) == disk.checksum
    delete(second)
    assert (bucket.files(), bucket.uploads, bucket.refusals) == ({}, {}, [])


def test_file_of_several_parts_arrives_and_one_that_is_cut_off_does_not(server: LockedBucket, tmp_path: Path):
    (file := tmp_path / "archive").write_bytes(data := os.urandom(MIB) * 33)
    with open_destination(server.spec(), retry_s=0) as destination:
        destination.upload("whole", file)
        with socket.create_connection(("127.0.0.1", (rclone := destination._files._server).data_port)) as connection:
            head = f"POST /part HTTP/1.1\r\nHost: x\r\nAuthorization: {authorization(rclone.password)}\r\n"
            connection.sendall(f"{head}Content-Length: 2000\r\n\r\n".encode() + bytes(1000))
            connection.shutdown(socket.SHUT_WR)
            assert connection.recv(100).startswith(b"HTTP/1.1 500")
    assert server.bucket.files() == {"whole": data}


def test_service_that_wants_the_bucket_in_the_host_name_is_named_and_works_with_the_option(named: LockedBucket):
    named.bucket.needs_host_name, url = True, f"http://{SERVICE}:{named.port}"
    assert "--bucket-in-host" in refusal_of(named.spec(url=url)).hint
    with open_destination(spec := named.spec(url=url, bucket_in_host=True), retry_s=0) as destination:
        destination.write("file", b"data")
    try_out(spec)
    assert named.bucket.files() == {"file": b"data"}


@pytest.mark.parametrize(
    ("url", "more"), [("http://backups.{}", " --bucket-in-host"), ("http://{}/backups", "")], ids=["host", "path"]
)
def test_endpoint_with_the_bucket_is_refused_with_the_right_one(named: LockedBucket, url: str, more: str):
    service = f"{SERVICE}:{named.port}"
    refusal = refusal_of(named.spec(url=url.format(service)))
    assert "contains the bucket" in refusal.detail
    assert refusal.hint.endswith(f"--endpoint http://{service}{more}")
    assert named.bucket.files() == {}
    try_out(named.spec(url=f"http://{service}", bucket_in_host=bool(more)))


def test_node_backs_up_verifies_restores_and_deletes_at_a_locked_bucket_with_one_connection(tmp_path: Path):
    def done(method: str, path: str, **body: Any) -> Any:
        answer = node.finish(method, path, **body)
        assert answer["ended"]["state"] == "done", answer
        return answer

    with run_server("s3-tls") as server, BackupNode(tmp_path / "node", tmp_path / "share") as node:
        server.bucket.actions = DOCUMENTED_ACTIONS
        added = node.set_up().call("POST", "/v1/backup-destinations", server.request("locked", connections=1))
        assert [each["ok"] for each in added.get("nodes", ())] == [True], added
        node.write(vm := node.create_vm("web"), content := text(1))
        backup = done("POST", f"/v1/vms/{vm}/backups", destination="locked")["backup"]
        done("POST", f"/v1/vm-backups/{backup}/verify")
        copy = done("POST", f"/v1/vm-backups/{backup}/restore", name="copy")["vm"]
        assert [found for path, found in node.host_state()["contents"].items() if copy in path] == [content]
        done("DELETE", f"/v1/vm-backups/{backup}")

        done("POST", "/v1/backups", destination="locked")
        (archive,) = node.call("GET", "/v1/backups?destination=locked")["items"]
        assert [key.rpartition("/")[2] for key in server.bucket.files()] == [archive["name"]]
        done("DELETE", f"/v1/backups/{archive['name']}", destination="locked")
        assert (server.bucket.files(), server.bucket.refusals) == ({}, [])

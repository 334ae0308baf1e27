"""Servers that keep backups from being destroyed: what the test of a deletion says, the prune by another host, and a
bucket as it was."""

from __future__ import annotations

import hashlib
import json
import os
import re
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.backup.restic import program
from girginosvm.backup.stores import open_destination
from girginosvm.backup.stores.rest_client import RestClient
from girginosvm.core.backup.destination_jobs import TryDeletion, TryDestination
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.errors import HostError
from girginosvm.daemon.worker.jobs.destinations import try_deletion, try_destination
from girginosvm.features.shared.timestamps import rfc3339
from tests.drivers.test_backup_buckets import DOCUMENTED_ACTIONS, POLICY
from tests.integration.test_vm_backups import BackupNode, text
from tests.support.backup_servers import NEWEST_PROGRAMS, MinIo, run_server
from tests.support.node_processes import REPO
from tests.support.repositories import DISK, MIB, PASSWORD, MemoryDisk, open_repository, restored_checksum

pytestmark = pytest.mark.host
PAGE = (REPO / "docs/backups/backup-destinations.md").read_text()
(PRUNE,) = (block for block in re.findall(r"```sh\n(.*?)```", PAGE, re.S) if "forget" in block)
DESTINATIONS = "/v1/backup-destinations"


def deletion_at(spec: DestinationSpec) -> str:
    tried = try_deletion(TryDeletion(spec), lambda *_: None)
    return f"{tried.result} {tried.problem}".strip()


def policy_with(*actions: str, denies: bool = True) -> dict[str, Any]:
    """Return the documented policy with further rights. MinIO has no ACLs, and refuses a policy that names them."""
    policy = json.loads(json.dumps(POLICY))
    policy["Statement"] = [each for each in policy["Statement"] if denies or each["Effect"] == "Allow"]
    rights = policy["Statement"][1]["Action"]
    rights[:] = [right for right in (*rights, *actions) if right != "s3:PutObjectAcl"]
    return policy


def next_second_ms() -> int:
    """Return a whole second that lies after all that has happened, and before all that follows."""
    second = int(time.time()) + 1
    while time.time() < second + 0.05:
        time.sleep(0.05)
    return second * 1000


def done(node: BackupNode, method: str, path: str, **body: Any) -> Any:
    answer = node.finish(method, path, **body)
    assert answer["ended"]["state"] == "done", answer
    return answer


def restored_content(node: BackupNode, backup: str, name: str) -> list[str]:
    copy = done(node, "POST", f"/v1/vm-backups/{backup}/restore", name=name)["vm"]
    return [found for path, found in node.host_state()["contents"].items() if copy in path]


@pytest.fixture(scope="module")
def minio() -> Iterator[MinIo]:
    with run_server("minio") as server:
        yield server


@pytest.mark.parametrize(
    ("kind", "result"),
    [
        *((f"{server}-appending", "refused") for server in ("rest", "rclone-rest")),
        *((kind, "allowed") for kind in ("rest", "rclone-rest", "local")),
    ],
)
def test_only_a_server_that_refuses_a_deletion_counts_as_safe(kind: str, result: str) -> None:
    with run_server(kind) as server:
        spec = server.spec(append_only=True)
        try_destination(TryDestination(spec, creates_marker=True), lambda *_: None)
        assert [deletion_at(spec), deletion_at(spec)] == [result, result]
        server.stop()
        assert deletion_at(spec).startswith("unknown ")


def test_bucket_counts_as_safe_only_if_the_key_can_delete_no_version() -> None:
    with run_server("s3-tls") as server:
        bucket, spec = server.bucket, server.spec(append_only=True, path="site a")
        assert deletion_at(spec) == "locked"
        bucket.retention_days = 0
        assert deletion_at(spec) == "allowed"
        bucket.actions = DOCUMENTED_ACTIONS
        assert deletion_at(spec) == "refused"
        assert bucket.files() == {}
        assert deletion_at(server.spec(append_only=True, secret_key="planted")).endswith("deletion: 403")


def test_minio_counts_as_safe_only_with_the_documented_key(minio: MinIo) -> None:
    spec = minio.spec(append_only=True)
    minio.allow(policy_with())
    assert deletion_at(spec) == "refused"
    minio.allow(policy_with(denies=False))
    assert deletion_at(spec) == "locked"
    minio.allow(policy_with("s3:BypassGovernanceRetention", denies=False))
    assert deletion_at(spec) == "allowed"


def test_appending_server_without_the_mode_is_refused_with_the_option() -> None:
    with run_server("rest-appending") as server, pytest.raises(HostError) as refusal:
        try_destination(TryDestination(server.spec()), lambda *_: None)
    assert "--append-only" in refusal.value.hint


def test_added_entry_does_not_take_the_place_of_an_archive() -> None:
    with run_server("rest-appending") as server, open_destination(server.spec(append_only=True), retry_s=0) as opened:
        opened.write("c/center/archive", b"real")
        entry = json.dumps({"name": "archive", "data": "0" * 64, "size": 4}).encode()
        for content in (entry, b"no entry", b'{"name": "../up"}'):
            file = f"list_c_center/snapshots/{hashlib.sha256(content).hexdigest()}"
            assert not RestClient(server.spec()).is_refused("POST", file, content)
        assert opened.list_files("c/center") == {"archive": 4}
        with pytest.raises(HostError, match=f"several versions.*{hashlib.sha256(b'real').hexdigest()}"):
            opened.read("c/center/archive")


@pytest.mark.parametrize("kind", ["rest-appending", "rclone-rest-appending"])
def test_documented_prune_frees_space_and_backups_go_on(kind: str, tmp_path: Path) -> None:
    disk = MemoryDisk(2 * MIB)
    (tmp_path / "recovery-key.txt").write_text(f"{PASSWORD}\n")
    with run_server(kind) as server, open_destination(server.spec(append_only=True), retry_s=0) as destination:
        store = destination.repository("c/vm/web")
        first = open_repository(store).write_snapshot({DISK: disk}, {}).snapshot_id
        disk.write(0, os.urandom(2 * MIB))
        second = open_repository(store).write_snapshot({DISK: disk}, {}, first).snapshot_id
        used_bytes = sum(store.list("data").values())
        age = f"restic -r c_vm_web rewrite --forget --new-time '2020-01-01 00:00:00' {first}"
        environment = {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}
        script = f"RESTIC_PASSWORD={PASSWORD} {age}\n{PRUNE}"
        subprocess.run(["bash", "-ec", script], cwd=server.repositories, env=environment, check=True)
        assert list(store.list("snapshots")) == [second]
        assert sum(store.list("data").values()) < used_bytes - MIB

        disk.write(MIB, b"later")
        third = open_repository(store).write_snapshot({DISK: disk}, {}, second).snapshot_id
        assert restored_checksum(open_repository(store), third) == disk.checksum
        assert program.check(store, PASSWORD) is None
        assert (store.list("locks"), destination.list_directories("c/vm")) == ({}, ["web"])


def test_rclone_that_would_read_the_present_files_is_refused(minio: MinIo) -> None:
    with open_destination(minio.spec(at_ms=1000)) as past, pytest.raises(HostError, match="needs rclone"):
        past.list_files("")


def test_bucket_is_read_as_it_was(minio: MinIo, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", f"{NEWEST_PROGRAMS}:{os.environ['PATH']}")
    minio.allow(policy_with())
    disk = MemoryDisk(2 * MIB)
    with open_destination(minio.spec(path="past"), retry_s=0) as destination:
        store = destination.repository("c/vm/web")
        snapshot = open_repository(store).write_snapshot({DISK: disk}, {}).snapshot_id
        destination.write("c/center/replaced", b"first")
        destination.write("c/center/replaced", b"second")
        destination.write("c/center/gone", b"data")
        destination.delete("c/center/gone")
        at_ms = next_second_ms()
        destination.write("c/center/replaced", b"encrypted by an intruder")
        destination.write("c/center/later", b"data")
        for name in store.list("data"):
            store.save("data", name, b"destroyed")
        destination.delete_tree("c/vm")
    with open_destination(minio.spec(path="past", at_ms=at_ms), retry_s=0) as past:
        assert (past.list_files("c/center"), past.read("c/center/replaced")) == ({"replaced": 6}, b"second")
        assert past.list_directories("c/vm") == ["web"]
        store = past.repository("c/vm/web")
        assert restored_checksum(open_repository(store, create=False), snapshot) == disk.checksum
        assert program.check(store, PASSWORD) is None


def test_node_restores_from_a_bucket_whose_files_were_deleted(minio: MinIo, tmp_path: Path) -> None:
    minio.allow(policy_with())
    with BackupNode(tmp_path / "node", tmp_path / "share", PATH=f"{NEWEST_PROGRAMS}:{os.environ['PATH']}") as node:
        added = node.set_up().call("POST", DESTINATIONS, minio.request("vault", path="node", append_only=True))
        assert added.get("deletion") == "refused", added
        node.write(vm := node.create_vm("web"), content := text(1))
        backup = done(node, "POST", f"/v1/vms/{vm}/backups", destination="vault")["backup"]
        done(node, "POST", "/v1/backups", destination="vault")
        at = rfc3339(next_second_ms())
        with open_destination(minio.spec(), retry_s=0) as intruder:
            intruder.delete_tree("node")
        assert node.finish("POST", f"{DESTINATIONS}/vault/scan")["ended"]["problem"]["code"] == "vm-backup-missing"
        scanned = done(node, "POST", f"{DESTINATIONS}/vault/scan", at=at)["destination"]
        past = node.call("GET", f"{DESTINATIONS}/{scanned}")
        assert (past["mode"], past["at"]) == ("read-only", f"{at[:19]}Z")
        assert restored_content(node, backup, "copy") == [content]
        (archive,) = node.call("GET", f"/v1/backups?destination={past['name']}")["items"]
        assert "path" in node.call("POST", f"/v1/backups/{archive['name']}/download", {"destination": past["name"]})
        assert node.call("DELETE", f"{DESTINATIONS}/{past['name']}") == {"destination": past["id"]}


def test_node_uses_an_appending_server_and_cannot_delete_there_even_without_the_mode(tmp_path: Path) -> None:
    with run_server("rest-appending") as server, BackupNode(tmp_path / "node", tmp_path / "share") as node:
        login = RestClient(server.spec())._headers["Authorization"].split()[1]
        answers = [node.set_up().call("POST", DESTINATIONS, server.request("vault", append_only=True))]
        assert answers[0].get("deletion") == "refused", answers
        node.write(vm := node.create_vm("web"), content := text(1))
        backup = done(node, "POST", f"/v1/vms/{vm}/backups", destination="vault")["backup"]
        done(node, "POST", f"/v1/vm-backups/{backup}/verify")
        archive = done(node, "POST", "/v1/backups", destination="vault")["name"]
        for change in ({"append_only": False}, {"password": "planted-wrong"}):
            answers.append(node.call("POST", f"{DESTINATIONS}/vault/settings", change))
            assert answers[-1]["code"] == "destination-failed"
        answers.append(node.call("POST", f"{DESTINATIONS}/vault/test", {}))
        answers.append(listed := node.wait_for(f"{DESTINATIONS}/vault", lambda answer: answer["used_bytes"]))
        assert (listed["deletion"], listed["has_marker"], listed["free_bytes"]) == ("refused", True, None)
        done(node, "POST", f"{DESTINATIONS}/vault/scan")
        assert restored_content(node, backup, "copy") == [content]
        assert "path" in node.call("POST", f"/v1/backups/{archive}/download", {})
        files = set(server.repositories.rglob("*/data/*/*")) | set(server.repositories.glob("*/snapshots/*"))
        done(node, "DELETE", f"/v1/vm-backups/{backup}")
        done(node, "DELETE", f"/v1/backups/{archive}", destination="vault")
        assert (node.listed(vm), all(file.exists() for file in files)) == ([], True)
        answers += [node.call("GET", f"/v1/{path}") for path in ("events?limit=1000", "operations")]
        seen = b"".join(file.read_bytes() for file in node.root.rglob("*") if file.is_file())
    seen += json.dumps(answers).encode()
    assert [secret for secret in (server.password[-24:], "planted-wrong", login) if secret.encode() in seen] == []

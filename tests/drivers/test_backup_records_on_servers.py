"""The records of deleted VMs on real servers, also on one that only appends."""

from __future__ import annotations

from pathlib import Path

import pytest

from girginosvm.backup.restic import program
from girginosvm.backup.stores import open_destination
from girginosvm.core.backup.destinations import RecoveryKey
from girginosvm.core.backup.record_jobs import ListRecords, ReadRecords, WriteRecords
from girginosvm.core.backup.vm_jobs import ListRepositories
from girginosvm.daemon.worker.jobs import vm_records
from girginosvm.daemon.worker.jobs.vm_backups import list_repositories
from girginosvm.features.backup.vm_deletion.signing import VmRecord, encode_record
from tests.drivers.test_append_only_destinations import DESTINATIONS, done
from tests.integration.test_vm_backups import BackupNode, text
from tests.support.backup_servers import run_server
from tests.support.repositories import DISK, MIB, PASSWORD, MemoryDisk, open_repository

pytestmark = [pytest.mark.host, pytest.mark.soak]
CLUSTER, VM = "11111111-1111-4111-8111-111111111111", "22222222-2222-4222-8222-222222222222"


def ignore(*_: int) -> None:
    pass


@pytest.mark.parametrize("kind", ["local", "sftp", "s3", "rest-appending", "rclone-rest-appending"])
def test_record_is_added_beside_the_repositories_and_can_be_written_again(kind: str) -> None:
    key, repository = RecoveryKey("0123456789abcdef", PASSWORD), f"{CLUSTER}/vm/{VM}"
    path, content = encode_record(VmRecord(vm=VM, cluster=CLUSTER, line_s=0, at_ms=1, is_deleted=True), key)
    with run_server(kind) as server:
        spec = server.spec(append_only=kind != "local")
        with open_destination(spec, retry_s=0) as destination:
            store = destination.repository(repository)
            open_repository(store).write_snapshot({DISK: MemoryDisk(MIB)}, {})
            assert vm_records.list_records(ListRecords(spec, (key.id,)), ignore) == []
            for _ in range(2):
                vm_records.write_records(WriteRecords(spec, ((path, content),)), ignore)
            assert program.check(store, PASSWORD) is None
        assert vm_records.list_records(ListRecords(spec, (key.id, "f" * 16)), ignore) == [path]
        paths = path, path._replace(file="0" * 64)
        assert vm_records.read_records(ReadRecords(spec, paths), ignore) == [content, b""]
        assert list_repositories(ListRepositories(spec), ignore) == [repository]


def test_scan_of_an_appending_server_learns_that_a_vm_was_deleted(tmp_path: Path) -> None:
    with (
        run_server("rest-appending") as server,
        BackupNode(tmp_path / "first", tmp_path / "share") as first,
        BackupNode(tmp_path / "second", tmp_path / "other") as second,
    ):
        first.set_up().call_ok("POST", DESTINATIONS, server.request("vault", append_only=True))
        first.write(vm := first.create_vm("web"), text(1))
        done(first, "POST", f"/v1/vms/{vm}/backups", destination="vault")
        done(first, "DELETE", f"/v1/vms/{vm}", force=True, purge=True)
        first.wait_for("/v1/vm-backups", lambda _: any(server.repositories.glob("*_deleted_*/index/*")))
        (own,) = first.call("GET", "/v1/vm-backups")["items"]
        second.ready().call("POST", "/v1/backup-keys", {"recovery_key": first.key()})
        second.call_ok("POST", DESTINATIONS, server.request("vault", read_only=True))
        done(second, "POST", f"{DESTINATIONS}/vault/scan")
        (found,) = second.call("GET", "/v1/vm-backups")["items"]
        assert found["vm_deleted_at"] == own["vm_deleted_at"] is not None

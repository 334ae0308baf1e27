"""Set-ups of destinations that the documentation advises, and that no other test has."""

from __future__ import annotations

import hashlib
import os
import re
import subprocess
from pathlib import Path

import pytest

from girginosvm.backup.stores import open_destination
from girginosvm.core.backup.destination_jobs import TryDestination
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.daemon.worker.jobs.destinations import try_destination
from tests.support.backup_servers import Server, run_server
from tests.support.node_processes import REPO
from tests.support.repositories import DISK, MIB, PASSWORD, MemoryDisk, open_repository, restored_checksum

pytestmark = pytest.mark.host
REPOSITORY = "CLUSTER/vm/VM"
PAGE = (REPO / "docs/backups/vm-restore.md").read_text().partition("## Without girginosvm")[2]


def back_up(spec: DestinationSpec) -> tuple[str, str]:
    """Return the snapshot, and the checksum of its disk."""
    disk = MemoryDisk(MIB)
    with open_destination(spec, retry_s=5) as destination:
        summary = open_repository(destination.repository(REPOSITORY)).write_snapshot({DISK: disk}, {})
    return summary.snapshot_id, disk.checksum


def run(*command: str | Path, **variables: str) -> bytes:
    environment = {"PATH": os.environ["PATH"], "RESTIC_PASSWORD": PASSWORD} | variables
    result = subprocess.run(command, env=environment, capture_output=True, check=False)
    assert result.returncode == 0, result.stderr.decode()
    return result.stdout


def checksum_by_restic(repository: str, *options: str, **variables: str) -> str:
    command = ("restic", "--no-cache", "--no-lock", *options, "dump", "latest", f"/{DISK}")
    return hashlib.sha256(run(*command, RESTIC_REPOSITORY=repository, **variables)).hexdigest()


def documented_repository(kind: str, **places: str) -> str:
    (address,) = re.findall(rf"^\| {kind}[^|]*\| `(\S+)`", PAGE, re.M)
    return re.sub("|".join(places), lambda found: places[found[0]], address)


@pytest.mark.parametrize("kind", ["ftp-implicit", "ftp-plain", "webdav-open", "s3-tls"])
def test_each_way_to_connect_passes_the_test_of_a_destination(kind: str):
    """Fails if a file cannot be written, read and deleted there."""
    with run_server(kind) as server:
        try_destination(TryDestination(server.spec(path="some/where")), lambda *_: None)


@pytest.mark.parametrize("kind", ["ftp", "sftp"])
def test_path_begins_in_the_home_directory_unless_it_has_a_slash_in_front(kind: str):
    with run_server(kind) as server:
        for path in ("relative", f"{server.files}/absolute"):
            with open_destination(server.spec(path=path), retry_s=0) as destination:
                destination.write("file", b"data")
        assert sorted(file.parent.name for file in server.files.glob("*/file")) == ["absolute", "relative"]


def test_restic_alone_and_a_node_restore_from_a_bucket_with_a_key_that_only_reads():
    with run_server("s3-tls") as server:
        snapshot, checksum = back_up(spec := server.spec(path="site"))
        server.bucket.actions = {"s3:ListBucket", "s3:GetObject"}
        repository = documented_repository("S3", SERVER=f"127.0.0.1:{server.port}", BUCKET="backups", PATH="site")
        keys = {"AWS_ACCESS_KEY_ID": spec.access_key, "AWS_SECRET_ACCESS_KEY": server.password}
        assert checksum_by_restic(repository, "--cacert", str(server.tls.ca), **keys) == checksum
        with open_destination(spec, retry_s=0) as destination:
            opened = open_repository(destination.repository(REPOSITORY), create=False)
            assert restored_checksum(opened, snapshot) == checksum


def test_restic_alone_restores_from_an_sftp_server(tmp_path: Path):
    with run_server("sftp") as server:
        _, checksum = back_up(server.spec(path="site"))
        (tmp_path / "known").write_text(f"[127.0.0.1]:{server.port} {server.public_key('ed25519')}\n")
        ssh = f"sftp.args=-F none -p {server.port} -i {server.state}/user -o UserKnownHostsFile={tmp_path}/known"
        repository = documented_repository("SFTP", USER="backups", SERVER="127.0.0.1", PATH="site")
        assert checksum_by_restic(repository, "-o", ssh) == checksum


def remote_for(server: Server, tmp_path: Path) -> dict[str, str]:
    """Return the variables with which rclone has the remote "old", as another host would set it up."""
    variables = {"RCLONE_CONFIG": str(tmp_path / "rclone.conf")}
    run("rclone", "config", "create", "old", "webdav", f"url={server.fields()['url']}", **variables)
    return variables


def test_restic_alone_restores_through_rclone_and_from_a_pulled_copy_after_the_original_is_deleted(tmp_path: Path):
    with run_server("webdav-open") as server:
        _, checksum = back_up(spec := server.spec(path="site"))
        variables = remote_for(server, tmp_path)
        repository = documented_repository("FTP", REMOTE="old", PATH="site")
        assert checksum_by_restic(repository, **variables) == checksum

        (pull,) = re.findall(r"`(rclone copy [^`]+)`", (REPO / "docs/backups/backup-destinations.md").read_text())
        command = pull.replace("REMOTE:PATH", "old:site").replace("DIRECTORY", str(tmp_path / "copy")).split()
        run(*command, **variables)
        with open_destination(spec, retry_s=0) as destination:
            destination.delete_tree(REPOSITORY)
        run(*command, **variables)
    assert checksum_by_restic(str(tmp_path / "copy" / REPOSITORY)) == checksum

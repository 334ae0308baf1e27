"""Real rclone and restic keep the limit of connections together, as the server counts them."""

from __future__ import annotations

import contextlib
import http.client
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from girginosvm.backup.restic import program
from girginosvm.backup.stores import connections, open_destination
from girginosvm.core.backup.destination_jobs import TryDestination
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.errors import HostError
from girginosvm.daemon.worker.jobs.destinations import try_destination
from tests.support.backup_servers import NEWEST_PROGRAMS, run_server
from tests.support.counting_relay import CountingRelay
from tests.support.repositories import DISK, MIB, PASSWORD, MemoryDisk, open_repository, restored_checksum

pytestmark = pytest.mark.host


@pytest.fixture(params=["packaged", "newest"])
def rclone(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "newest":
        assert (NEWEST_PROGRAMS / "rclone").exists(), "`make soak` installs it"
        monkeypatch.setenv("PATH", f"{NEWEST_PROGRAMS}:{os.environ['PATH']}")


def write_read_and_delete(spec: DestinationSpec, top: str) -> None:
    data = os.urandom(MIB // 4)
    with open_destination(spec, retry_s=5) as destination, ThreadPoolExecutor(4) as threads:
        paths = [f"{top}/{number}/file{number}" for number in range(4)]
        list(threads.map(lambda path: destination.write(path, data), paths))
        assert set(threads.map(lambda path: destination.read(path, 5, 9), paths)) == {data[5:14]}
        assert len(destination.list_files(top, recursive=True)) == 4
        destination.delete_tree(top)
        assert top not in destination.list_directories("")


@pytest.mark.usefixtures("rclone")
@pytest.mark.parametrize("kind", ["ftp", "sftp", "webdav-open", "s3"])
def test_three_jobs_with_four_threads_each_share_two_connections(kind: str, tmp_path: Path, monkeypatch):
    """With HTTP, only busy connections count. A request that waits for a new connection takes any that becomes free,
    and rclone keeps the new one as well."""
    monkeypatch.setattr(connections, "TURN_S", 1)
    with run_server(kind) as server, contextlib.closing(CountingRelay(server.port)) as relay:
        spec = server.spec(**server.behind(relay.port), connections=2, connections_directory=str(tmp_path))
        with ThreadPoolExecutor(3) as jobs:
            list(jobs.map(lambda top: write_read_and_delete(spec, top), "abc"))
        assert (relay.peak if kind in ("ftp", "sftp") else relay.peak_waiting) == 2


def test_restic_prunes_and_checks_with_one_connection_while_another_job_has_turns(tmp_path: Path, monkeypatch):
    monkeypatch.setattr(connections, "TURN_S", 1)
    with run_server("sftp") as server, contextlib.closing(CountingRelay(server.port)) as relay:
        spec = server.spec(port=relay.port, connections=1, connections_directory=str(tmp_path))
        with open_destination(spec, retry_s=0) as destination, ThreadPoolExecutor() as jobs:
            store, disk = destination.repository("c/vm/web"), MemoryDisk(2 * MIB)
            repository = open_repository(store)
            first = repository.write_snapshot({DISK: disk}, {}).snapshot_id
            disk.write(0, os.urandom(MIB))
            second = repository.write_snapshot({DISK: disk}, {}, first).snapshot_id
            repository.forget([first])
            packs, other = store.list("data"), jobs.submit(write_read_and_delete, spec, "other")
            program.prune(store, PASSWORD)
            assert program.check(store, PASSWORD) is None
            other.result()
            assert not packs.keys() <= store.list("data").keys()
            assert restored_checksum(open_repository(store), second) == disk.checksum

            address = urlsplit(store.restic_environment()["RESTIC_REPOSITORY"].removeprefix("rest:"))
            with contextlib.closing(http.client.HTTPConnection(address.netloc)) as stranger:
                stranger.request("DELETE", f"{address.path}config")
                assert stranger.getresponse().status == 401
        assert (relay.peak, relay.total > 1) == (1, True)


def test_server_with_one_session_for_each_address_is_named_and_works_with_the_option(tmp_path: Path):
    with run_server("ftp-single") as server:
        with open_destination(server.spec(), retry_s=5) as first:
            first.list_files("")
            with pytest.raises(HostError) as raised:
                try_destination(TryDestination(server.spec()), lambda *_: None)
        assert "--connections" in raised.value.hint
        spec = server.spec(connections=1, connections_directory=str(tmp_path))
        try_destination(TryDestination(spec), lambda *_: None)
        write_read_and_delete(spec, "top")

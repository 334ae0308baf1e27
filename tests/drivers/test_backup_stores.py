"""Every kind of destination behaves the same, with real servers. The long variant uses the newest rclone."""

from __future__ import annotations

import contextlib
import hashlib
import http.client
import os
import random
import secrets
import signal
import subprocess
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from girginosvm.backup.stores import Destination, open_destination
from girginosvm.backup.stores import destination as destination_module
from girginosvm.backup.stores.files import PARTIAL_DIRECTORY
from girginosvm.core.backup.destination_jobs import MeasureDestination, ReadHostKey, TryDestination
from girginosvm.core.backup.destinations import MARKER_NAME, FileMissing
from girginosvm.core.errors import HostError, Invalid
from girginosvm.daemon.worker.jobs.destinations import measure_destination, read_host_key, try_destination
from tests.support.backup_servers import KINDS, NEWEST_PROGRAMS, S3, OpenSsh, RestServer, Server, WebDav, run_server
from tests.support.polling import poll_interval_s

pytestmark = pytest.mark.host
DATA = random.Random(1).randbytes(3 * 1024 * 1024 + 17)
REST = ("rest", "rclone-rest")
NAME = hashlib.sha256(DATA).hexdigest()


def on(*kinds: str, slow: tuple[str, ...] = ()) -> pytest.MarkDecorator:
    """Run a test on these servers. The long variant adds the slow ones, and repeats all with the newest rclone. A
    test on S3 then also runs on moto and SeaweedFS."""
    slow += ("moto", "seaweedfs") if "s3" in kinds else ()
    newest = [f"newest-{kind}" for kind in (*kinds, *slow) if kind not in ("local", *REST)]
    long = [pytest.param(kind, marks=pytest.mark.soak) for kind in (*slow, *newest)]
    return pytest.mark.parametrize("server", [*kinds, *long], indirect=True)


@pytest.fixture(scope="module")
def servers() -> Iterator[dict[str, Server]]:
    with contextlib.ExitStack() as stack:

        class Started(dict[str, Server]):
            def __missing__(self, kind: str) -> Server:
                return self.setdefault(kind, stack.enter_context(run_server(kind)))

        yield Started()


@pytest.fixture
def server(request: pytest.FixtureRequest, servers: dict[str, Server], monkeypatch: pytest.MonkeyPatch) -> Server:
    kind = request.param.removeprefix("newest-")
    if kind == request.param:
        return servers[kind]
    assert (NEWEST_PROGRAMS / "rclone").exists(), "`make soak` installs it"
    monkeypatch.setenv("PATH", f"{NEWEST_PROGRAMS}:{os.environ['PATH']}")
    return servers[kind]


@pytest.fixture
def destination(server: Server) -> Iterator[Destination]:
    """It retries, since WebDAV refuses one of two threads that create the same directory."""
    with open_destination(server.spec(), retry_s=30 if isinstance(server, WebDav) else 0) as opened:
        yield opened


@pytest.fixture
def impatient(server: Server) -> Iterator[Destination]:
    with open_destination(server.spec(), retry_s=0) as opened:
        yield opened


@pytest.fixture
def top() -> str:
    """A directory for one test."""
    return secrets.token_hex(4)


def own_rclones() -> list[int]:
    """Return the rclone processes that this process has started."""
    children = [pid for file in Path("/proc/self/task").glob("*/children") for pid in file.read_text().split()]
    return [int(pid) for pid in children if Path(f"/proc/{pid}/comm").read_text() == "rclone\n"]


def failure_of(server: Server, **changes: object) -> HostError:
    """Return the error of a destination that cannot work. It must be one that is not retried."""
    with open_destination(server.spec(**changes), retry_s=0) as opened, pytest.raises(HostError) as raised:
        opened.write("file", b"data")
    assert raised.value.__cause__.is_permanent, raised.value.detail
    assert raised.value.code == "destination-failed"
    return raised.value


@on(*KINDS, slow=REST)
def test_repository_keeps_files(destination: Destination, top: str) -> None:
    store = destination.repository(f"{top}/vm/1")
    assert store.list("config") == store.list("data") == store.list("locks") == {}
    with pytest.raises(FileMissing):
        store.load("config", "")
    store.create()
    store.save("config", "", b"first")
    store.save("config", "", b"second")
    parts = {hashlib.sha256(DATA[n:]).hexdigest(): DATA[n:] for n in range(4)}
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda name: store.save("data", name, parts[name]), parts))
        assert list(threads.map(lambda name: store.load("data", name), parts)) == list(parts.values())
    assert store.list("data") == {name: len(data) for name, data in parts.items()}
    assert (store.load("config", ""), store.list("config")) == (b"second", {"config": 6})
    size = len(DATA)
    for offset, length in (
        (0, 10),
        (70_000, 2**20),
        (size - 5, None),
        (size - 5, 100),
        (size, 1),
        (size + 9, 1),
        (3, 0),
    ):
        assert store.load("data", NAME, offset, length) == DATA[offset:][:length], (offset, length)
    store.delete("data", NAME)
    store.delete("data", NAME)
    assert set(store.list("data")) == set(parts) - {NAME}
    with pytest.raises(FileMissing):
        store.load("data", NAME, 5, 5)
    assert destination.list_files(PARTIAL_DIRECTORY) == {}


@on(*KINDS, slow=REST)
def test_files_and_directories(destination: Destination, top: str, tmp_path: Path) -> None:
    (tmp_path / "up").write_bytes(DATA)
    destination.upload(f"{top}/center/a b.tar.zst", tmp_path / "up")
    destination.write(f"{top}/vm/1/config", b"1")
    destination.write(f"{top}/vm/10/config", b"10")
    destination.download(f"{top}/center/a b.tar.zst", tmp_path / "down")
    assert (tmp_path / "down").read_bytes() == DATA
    with pytest.raises(FileMissing):
        destination.download(f"{top}/center/other", tmp_path / "none")
    assert not (tmp_path / "none").exists()
    assert destination.list_files(f"{top}/center") == {"a b.tar.zst": len(DATA)}
    assert (destination.list_files(top), destination.list_directories(top)) == ({}, ["center", "vm"])
    assert top in destination.list_directories("")
    assert PARTIAL_DIRECTORY not in destination.list_directories("")
    destination.delete_tree(f"{top}/vm/1")
    destination.delete_tree(f"{top}/vm/1")
    assert destination.list_files(f"{top}/vm", recursive=True) == {"config": 2}
    with pytest.raises(FileMissing):
        destination.read(f"{top}/vm/1/config")


@on(*KINDS)
def test_restic_reads_the_same_repository(destination: Destination, top: str) -> None:
    store = destination.repository(f"{top}/vm/1")
    store.create()
    store.save("keys", NAME, b"key")
    store.save("config", "", b"config")
    environment = store.restic_environment() | {"RESTIC_PASSWORD": "x", "PATH": "/usr/bin"}
    result = subprocess.run(["restic", "init", "--no-cache"], env=environment, capture_output=True, check=False)
    assert b"already" in result.stderr


@on(*KINDS, slow=REST)
def test_test_leaves_no_file_and_no_process(server: Server) -> None:
    try_destination(TryDestination(server.spec()), lambda *_: None)
    assert own_rclones() == []
    with open_destination(server.spec(), retry_s=0) as destination:
        assert [name for name in destination.list_files("") if "test" in name] == []


@on("local", "webdav", slow=("ftp", "sftp", "s3", "rest"))
def test_test_refuses_a_place_without_the_backups(server: Server, impatient: Destination, top: str) -> None:
    job = TryDestination(server.spec(), clusters=("other", top))
    with pytest.raises(Invalid, match="does not have the backups"):
        try_destination(job, lambda *_: None)
    impatient.write(f"{top}/center/archive", b"data")
    try_destination(job, lambda *_: None)


@on("local", "ftp", slow=("sftp", "webdav", "s3", "rest"))
def test_server_that_is_away_is_no_missing_file(
    server: Server, impatient: Destination, top: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    impatient.write(f"{top}/file", b"data")
    server.stop()
    steps = (impatient.read, impatient.list_files, impatient.delete, impatient.delete_tree)
    try:
        for step in (*steps, lambda path: impatient.write(path, b"other")):
            with pytest.raises(HostError) as raised:
                step(f"{top}/file")
            assert raised.value.code == "destination-failed"
    finally:
        # The server comes back during the first pause between two attempts.
        pauses = []

        def start_at_first_pause(failures: int, **_: float) -> float:
            pauses.append(failures)
            if len(pauses) == 1:
                server.start()
            return 0.1

        monkeypatch.setattr(destination_module, "retry_delay_s", start_at_first_pause)
        with open_destination(server.spec(), retry_s=30) as patient:
            patient.write(f"{top}/later", DATA)
            assert patient.read(f"{top}/later") == DATA
    assert pauses


def place_of(server: Server, top: str) -> tuple[dict[str, str], Path]:
    """Return the settings of a place that one test has for itself, and its directory on the server."""
    if isinstance(server, RestServer):
        return {}, server.repositories
    return {"path": top}, server.files / top


@on("sftp", slow=("ftp", "webdav", "rest"))
def test_server_whose_disk_is_not_mounted_gets_no_file_and_has_lost_none(server: Server, top: str) -> None:
    place, directory = place_of(server, top)
    assert try_destination(TryDestination(server.spec(**place), creates_marker=True), lambda *_: None).has_marker
    with open_destination(server.spec(**place, has_marker=True), retry_s=0) as destination:
        store = destination.repository(f"{top}/vm/1")
        store.save("keys", NAME, DATA)
        disk = directory.rename(directory.with_name(f"{top}-unmounted"))
        for step in (
            lambda: store.list("keys"),
            lambda: store.load("keys", NAME),
            lambda: store.save("config", "", b"new"),
            lambda: store.delete("keys", NAME),
            lambda: destination.delete_tree(top),
            lambda: destination.list_directories(""),
        ):
            with pytest.raises(HostError, match="is the server's disk mounted"):
                step()
        assert not directory.exists()
        disk.rename(directory)
        assert store.load("keys", NAME) == DATA


@on("sftp", slow=("ftp", "webdav", "s3", "rest"))
def test_measurement_counts_backups_and_marks_only_a_server_that_has_them(server: Server, top: str) -> None:
    spec, cluster = server.spec(**place_of(server, top)[0]), str(uuid.uuid4())
    with open_destination(spec, retry_s=0) as destination:
        destination.delete(MARKER_NAME)
        assert not measure_destination(MeasureDestination(spec, (cluster,)), lambda *_: None).has_marker
        destination.write(f"{cluster}/center/archive", b"12345")
        destination.write("foreign/file", b"123")
        for vm in "12":
            destination.repository(f"{cluster}/vm/{vm}").save("config", "", b"1234567")
            destination.repository(f"{cluster}/vm/{vm}").save("data", NAME, DATA)
        measured = measure_destination(MeasureDestination(spec, (cluster,)), lambda *_: None)
        assert measured.used_bytes == 5 + 2 * (7 + len(DATA))
        assert measured.has_marker == destination.has_file(MARKER_NAME) == (spec.kind != "s3")
    if spec.kind != "webdav":
        assert bool(measured.free_bytes) == (spec.kind == "sftp")


@on("local", "ftp", "sftp", "webdav")
def test_full_destination_keeps_no_part_of_the_file(server: Server) -> None:
    path = str(server.small) if server.fields()["kind"] == "local" else "small"
    with open_destination(server.spec(path=path), retry_s=0) as destination:
        with pytest.raises(HostError) as raised:
            destination.write("large", DATA)
        is_known = not isinstance(server, WebDav)  # rclone's server answers 405, and not 507
        assert raised.value.code == ("destination-full" if is_known else "destination-failed"), raised.value.detail
        assert {file.name for file in server.small.rglob("*") if file.is_file()} <= {"girginosvm-destination"}
        destination.write("little", b"data")
        destination.delete("little")


@on("sftp", slow=("ftp", "webdav"))
def test_upload_that_is_cut_off_never_gets_its_name(server: Server, top: str) -> None:
    partial = server.files / PARTIAL_DIRECTORY
    with ThreadPoolExecutor() as threads, open_destination(server.spec(), bandwidth_bytes_s=100_000, retry_s=0) as slow:
        upload, began = threads.submit(slow.write, f"{top}/file", DATA * 4), time.monotonic()
        while not any(file.stat().st_size for file in (*partial.glob("*"), *server.files.glob(f"{top}/*"))):
            assert not upload.done(), upload.result()
            time.sleep(poll_interval_s(began))
        assert not (server.files / top / "file").exists()
        os.kill(own_rclones()[0], signal.SIGKILL)
        assert isinstance(upload.exception(), HostError)
        assert slow.list_files(top) == {}
        slow.write(f"{top}/file", b"data")  # with a new rclone
        assert slow.read(f"{top}/file") == b"data"


@on("local", "sftp")
def test_only_old_partial_files_are_deleted(server: Server, top: str) -> None:
    names = [f"{int(time.time()) - hours * 3600}-0.partial" for hours in (25, 23)]
    with open_destination(server.spec(), retry_s=0) as destination:
        for name in names:
            destination.write(f"{PARTIAL_DIRECTORY}/{name}", b"left")
    with open_destination(server.spec(), retry_s=0) as destination:
        destination.write(f"{top}/file", b"data")
        assert set(names) & set(destination.list_files(PARTIAL_DIRECTORY)) == {names[1]}
        destination.delete(f"{PARTIAL_DIRECTORY}/{names[1]}")


@on("ftp", "sftp", "webdav", slow=("s3", "seaweedfs", "rest"))
def test_wrong_password_fails_at_once_and_is_not_shown(server: Server) -> None:
    field = "secret_key" if isinstance(server, S3) else "password"
    assert "planted" not in failure_of(server, **{field: "planted-secret"}).detail


@on("ftp", "webdav", slow=("rest",))
def test_certificate_of_unknown_ca_is_refused(server: Server) -> None:
    failure = failure_of(server, ca_cert="")
    assert "certificate" in failure.detail
    assert "--ca-cert" in failure.hint


@on("sftp")
def test_only_the_pinned_host_key_is_accepted(server: OpenSsh) -> None:
    assert read_host_key(ReadHostKey(server.spec(host_key="")), lambda *_: None).key == server.public_key("ecdsa")
    for key in (server.public_key("user"), ""):
        assert "pinned host key" in failure_of(server, host_key=key).detail


@on("sftp")
def test_private_key_signs_in_and_no_secret_is_in_a_command_line(server: OpenSsh, top: str) -> None:
    with open_destination(server.spec(password="", private_key=server.private_key), retry_s=0) as destination:
        destination.write(f"{top}/file", b"data")
        assert (server.files / top / "file").read_bytes() == b"data"
        arguments = Path(f"/proc/{own_rclones()[0]}/cmdline").read_text().split("\0")[1:-1]
    assert arguments == ["serve", "restic", "--addr", "127.0.0.1:0", "--rc", "--rc-addr", "127.0.0.1:0", "destination:"]


@on("webdav")
def test_both_ports_of_rclone_need_the_password(destination: Destination) -> None:
    destination.list_files("")
    rclone = destination._files._server
    for port, path in ((rclone.data_port, "/config"), (rclone.control_port, "/operations/list")):
        connection = http.client.HTTPConnection("127.0.0.1", port)
        connection.request("POST", path)
        assert connection.getresponse().status == 401
        connection.close()

"""What can be tested of destinations without a server. tests/drivers/test_backup_stores.py has the rest."""

from __future__ import annotations

import http.server
import os
import threading
from pathlib import Path

import pytest

from girginosvm.backup.stores import open_destination
from girginosvm.backup.stores.bandwidth import BandwidthLimit
from girginosvm.backup.stores.directory import create_marker, is_on_network
from girginosvm.backup.stores.files import TransferError
from girginosvm.backup.stores.rclone_settings import rclone_settings
from girginosvm.backup.stores.web_client import WebClient
from girginosvm.core.backup.destination_jobs import TryDestination
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.errors import HostError
from girginosvm.daemon.worker.jobs.destinations import try_destination


def directory(path: Path, *, shared: bool = False) -> DestinationSpec:
    return DestinationSpec(id="d", name="nas", kind="local", path=str(path), shared=shared)


def test_mount_point_of_a_share_gets_neither_marker_nor_files(tmp_path: Path) -> None:
    with pytest.raises(HostError, match="is the share mounted"):
        try_destination(TryDestination(directory(tmp_path, shared=True), creates_marker=True), lambda *_: None)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("endpoint", ["", "backups"])
def test_copy_of_the_files_of_a_rest_server_is_not_taken_for_a_mount_point(tmp_path: Path, endpoint: str) -> None:
    (tmp_path / endpoint / "0190_vm_0191").mkdir(parents=True)
    spec = DestinationSpec(id="d", name="usb", kind="local", path=str(tmp_path), read_only=True)
    with pytest.raises(HostError, match="has the files of a REST server"):
        try_destination(TryDestination(spec, creates_marker=True), lambda *_: None)


def test_server_without_tls_is_named_as_such() -> None:
    with http.server.HTTPServer(("127.0.0.1", 0), http.server.BaseHTTPRequestHandler) as server:
        server.timeout = 10
        answering = threading.Thread(target=server.handle_request)
        answering.start()
        with (
            pytest.raises(TransferError, match="does not answer with TLS"),
            WebClient(f"https://127.0.0.1:{server.server_port}", "").request("GET", "/", {}),
        ):
            pass
        answering.join()


def test_file_is_flushed_before_its_rename_and_its_directories_after(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    create_marker(tmp_path)
    flushed = []
    monkeypatch.setattr(os, "fsync", lambda file: flushed.append(Path(f"/proc/self/fd/{file}").readlink()))
    with open_destination(directory(tmp_path)) as destination:
        destination.write("a/b/file", b"data")
    assert [path.suffix or path for path in flushed] == [
        tmp_path,
        ".partial",
        tmp_path,
        tmp_path / "a",
        tmp_path / "a/b",
    ]


@pytest.mark.parametrize("path", ["", "/etc", "a/../..", "a//b", "."])
def test_path_outside_the_destination_is_refused(path: str, tmp_path: Path) -> None:
    spec = directory(tmp_path / "unmarked")
    with open_destination(spec, retry_s=0) as destination, pytest.raises(ValueError, match="not a path below"):
        destination.delete_tree(path)


def test_innermost_mount_decides_whether_a_directory_is_shared() -> None:
    mounts = "a / xfs rw 0 0\nb /mnt/my\\040nas autofs rw 0 0\nc /mnt/my\\040nas nfs4 rw 0 0\n"
    mounts += "d /mnt/my\\040nas/usb ext4 rw 0 0\n"
    paths = ("/mnt/my nas/vms", "/mnt/my nas/usb", "/mnt/my nasty")
    assert [is_on_network(Path(path), mounts) for path in paths] == [True, False, False]


def test_bandwidth_is_shared_and_not_saved_up() -> None:
    now, pauses = [0.0], []
    limit = BandwidthLimit(100, lambda: now[0], pauses.append)
    for now[0] in (0, 0, 0, 60, 60):
        limit.wait(50)
    assert pauses == [0, 0.5, 1, 0, 0.5]


def test_google_drive_gets_own_client_and_no_trash() -> None:
    secrets = {"client_secret": "s", "drive_token": "{}"}
    spec = DestinationSpec(id="d", name="g", kind="gdrive", path="b", client_id="c", shared_drive="0A", secrets=secrets)
    settings, prefix = rclone_settings(spec, 1000, str), "RCLONE_CONFIG_DESTINATION_"
    assert (settings.remote, settings.variables["RCLONE_BWLIMIT"]) == ("destination:b", "1000B")
    assert {
        name.removeprefix(prefix): text for name, text in settings.variables.items() if name.startswith(prefix)
    } == {
        "TYPE": "drive",
        "SCOPE": "drive",
        "CLIENT_ID": "c",
        "CLIENT_SECRET": "s",
        "TOKEN": "{}",
        "TEAM_DRIVE": "0A",
        "USE_TRASH": "false",
        "SKIP_GDOCS": "true",
    }


def test_missing_rclone_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    spec = DestinationSpec(id="d", name="box", kind="ftp", host="127.0.0.1")
    with open_destination(spec) as destination, pytest.raises(HostError) as raised:
        destination.list_files("")
    assert (raised.value.code, raised.value.hint) == ("program-missing", "apt install rclone")

"""Single files with real restic and libguestfs, on a node with a fake host. The tests share one open backup."""

from __future__ import annotations

import hashlib
import http.client
import io
import json
import os
import random
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from girginosvm.core.backup.guest_files import escape_name
from girginosvm.core.parsing.units import MIB
from tests.integration.test_vm_backups import BackupNode, workers_of
from tests.support.guest_disks import back_up_disks, make_disk, run_files
from tests.support.node_processes import UnixConnection

pytestmark = pytest.mark.host

LARGE = random.Random(1).randbytes(6 * MIB)
ODD_NAMES = (b"a b", b"line\nbreak", b"\"q'`$(x)", b"-rf", b"\xff\xfe", b"back\\x41", "şğ".encode(), b"!a | b #*")


def checksum(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    directory = tmp_path_factory.mktemp("files")
    with BackupNode(directory / "n1", directory / "share") as started:
        yield started.set_up()


@pytest.fixture(scope="module")
def backup(node: BackupNode, tmp_path_factory: pytest.TempPathFactory) -> Any:
    system, data = tmp_path_factory.mktemp("system"), tmp_path_factory.mktemp("data")
    for name in ("etc", "bin", "srv", "odd", "-it's $(a) b", "two\nlines"):
        (system / name).mkdir()
    (system / "etc/fstab").write_text("LABEL=system / ext4 defaults 0 1\nLABEL=data /srv ext4 defaults 0 2\n")
    (system / "etc/passwd").write_text("the guest's\n")
    (system / "-it's $(a) b/empty").touch()
    (system / "two\nlines/file").write_text("inside")
    for name in ODD_NAMES:
        (system / "odd" / os.fsdecode(name)).write_bytes(name)
    links = {"passwd": "/etc/passwd", "up": "../../../../etc", "shadow": "/etc/shadow", "loop": "loop"}
    for name, target in links.items():
        (system / name).symlink_to(target)
    os.mkfifo(system / "pipe")
    (data / "large").write_bytes(LARGE)
    disks = [
        make_disk(system.with_suffix(".raw"), system, label="system", is_partitioned=True),
        make_disk(data.with_suffix(".raw"), data, label="data", is_partitioned=False),
    ]
    made = back_up_disks(node, "web", disks)
    opened = run_files(node, made)
    assert opened.returncode == 0, opened.stderr
    return made


def download(node: BackupNode, backup: Any, path: str) -> tuple[int, bytes]:
    return node.get_bytes(f"/v1/vm-backups/{backup['id']}/files/content?path={quote(path)}")


def members(content: bytes) -> dict[bytes, bytes]:
    with tarfile.open(fileobj=io.BytesIO(content)) as tar:
        return {os.fsencode(item.name[2:]): tar.extractfile(item).read() for item in tar if item.isfile()}


def test_file_systems_of_all_disks_are_listed_with_their_places(node: BackupNode, backup: Any) -> None:
    rows = json.loads(run_files(node, backup, "-f", "json").stdout)
    found = {row["name"]: (row["type"], row["label"], row["mount_point"]) for row in rows}
    assert found == {"/dev/sda1": ("ext4", "system", "/"), "/dev/sdb": ("ext4", "data", "/srv")}


def test_a_file_is_downloaded_as_an_event_and_replaces_nothing(node: BackupNode, backup: Any, tmp_path: Path) -> None:
    result = run_files(node, backup, "/srv/large", "--output", tmp_path / "copy")
    assert checksum((tmp_path / "copy").read_bytes()) == checksum(LARGE), result.stderr
    event = node.call("GET", "/v1/events?filter=kind=vm.backup-file-downloaded")["items"][0]
    assert ("/srv/large" in event["text"], event["actor"]) == (True, "root")
    assert b"exists already" in run_files(node, backup, "/etc/passwd", "--output", tmp_path / "copy").stderr
    assert b"no file /none" in run_files(node, backup, "/none", "--output", tmp_path / "other").stderr
    assert os.listdir(tmp_path) == ["copy"]
    alone = run_files(node, backup, "large", "--filesystem", "sdb", "--output", "-")
    assert checksum(alone.stdout) == checksum(LARGE)


def test_any_name_is_listed_and_read(node: BackupNode, backup: Any) -> None:
    names, cursor = [], ""
    while cursor or not names:
        page = node.call("GET", f"/v1/vm-backups/{backup['id']}/files?path=/odd&limit=3&cursor={quote(cursor)}")
        names, cursor = names + [item["name"] for item in page["items"]], page["next"]
    assert names == [escape_name(name) for name in sorted(ODD_NAMES)]
    assert [download(node, backup, f"/odd/{name}")[1] for name in names] == sorted(ODD_NAMES)
    assert run_files(node, backup, r"/odd/\xff\xfe", "--output", "-").stdout == b"\xff\xfe"
    assert members(download(node, backup, "/odd")[1]) == {name: name for name in ODD_NAMES}
    assert members(download(node, backup, "-it's $(a) b")[1]) == {b"empty": b""}
    assert download(node, backup, "/two\nlines/file")[1] == b"inside"
    status, refusal = download(node, backup, "/two\nlines")
    assert (status, b"its path has a line break" in refusal) == (409, True)


def test_links_stay_in_the_guest_and_special_files_are_refused(node: BackupNode, backup: Any) -> None:
    for path in ("/passwd", "/up/passwd", "/../../etc/passwd"):
        assert download(node, backup, path) == (200, b"the guest's\n")
    assert members(download(node, backup, "/up")[1]).keys() == {b"fstab", b"passwd"}
    refused = {"/shadow": 404, "/etc/passwd\\x00x": 404, "/etc/passwd/x": 404, "/loop": 409, "/pipe": 409}
    assert {path: download(node, backup, path)[0] for path in refused} == refused
    items = node.call("GET", f"/v1/vm-backups/{backup['id']}/files?path=/")["items"]
    assert [(item["kind"], item["target"]) for item in items if item["name"] == "shadow"] == [("link", "/etc/shadow")]


def begin_download(node: BackupNode, backup: Any, path: str) -> Any:
    connection = UnixConnection(node.root / "run/girginosvm/agent.sock")
    connection.request("GET", f"/v1/vm-backups/{backup['id']}/files/content?path={path}")
    return connection, connection.getresponse()


@pytest.mark.parametrize(("path", "name"), [("/srv/large", "large"), ("/srv", "srv.tar")])
def test_an_abandoned_download_leaves_the_backup_usable(node: BackupNode, backup: Any, path: str, name: str) -> None:
    workers = workers_of(node)
    connection, response = begin_download(node, backup, path)
    assert response.headers["Content-Disposition"] == f"attachment; filename*=UTF-8''{name}"
    response.close()
    connection.close()
    assert run_files(node, backup, "/passwd", "--output", "-").stdout == b"the guest's\n"
    assert workers_of(node) == workers


def test_an_open_backup_delays_neither_the_next_one_nor_its_deletion(node: BackupNode, backup: Any) -> None:
    newer = node.back_up("web")
    connection, response = begin_download(node, backup, "/srv")
    for deleted in (backup, newer):
        assert node.finish("DELETE", f"/v1/vm-backups/{deleted['id']}")["ended"]["state"] == "done"
    with pytest.raises((http.client.IncompleteRead, ConnectionError)):
        response.read()
    connection.close()
    assert not (node.share / backup["repository"]).exists()
    node.wait_until(lambda: not workers_of(node), "the worker to end")

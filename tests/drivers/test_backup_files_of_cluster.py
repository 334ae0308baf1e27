"""Single files through another node and over HTTPS, from LVM without an operating system, and after a kill."""

from __future__ import annotations

import hashlib
import http.client
import json
import os
import random
import signal
import subprocess
from pathlib import Path

import pytest

from girginosvm.core.parsing.units import MIB
from tests.integration.test_vm_backups import BackupNode, workers_of
from tests.support.guest_disks import back_up_disks, make_disk, run_files
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import UnixConnection, free_port

pytestmark = [pytest.mark.host, pytest.mark.soak]

CONTENT = random.Random(2).randbytes(32 * MIB)


def make_lvm_disk(directory: Path) -> Path:
    (directory / "content").write_bytes(CONTENT)
    command = ["guestfish", "-N", "lvm.raw=lvfs:/dev/vg/data:ext4:96M", "-m", "/dev/vg/data", "upload", "content", "/f"]
    environment = os.environ | {"LIBGUESTFS_BACKEND": "direct", "LIBGUESTFS_BACKEND_SETTINGS": "force_tcg"}
    subprocess.run(command, cwd=directory, env=environment, check=True)
    return directory / "lvm.raw"


def test_another_node_passes_files_on_and_never_a_part_as_the_whole(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "empty").mkdir()
    plain = make_disk(tmp_path / "plain.raw", tmp_path / "empty", label="plain", is_partitioned=True)
    disks = [make_lvm_disk(tmp_path), plain]
    monkeypatch.setenv("GIRGINOSVM_ADDRESS", "127.0.0.1")
    monkeypatch.setenv("GIRGINOSVM_RAFT_PORT", str(free_port()))
    with BackupNode(tmp_path / "n1", tmp_path / "share") as first, run_nodes(tmp_path) as start:
        backup = back_up_disks(first.set_up(), "web", disks)
        join(second := start("n2").ready(), first, "n2")
        tokens = {
            role: first.call("POST", "/v1/tokens", {"name": role, "role": role})["token"]
            for role in ("viewer", "operator")
        }
        second.wait_for("/v1/tokens", lambda reply: len(reply.get("items", ())) == 2)
        remote = ("--url", f"https://127.0.0.1:{second.port}", "--token")
        for words in ((), ("/f", "--output", "-")):
            assert b"permission-missing" in run_files(second, backup, *words, *remote, tokens["viewer"]).stderr
        remote += (tokens["operator"],)

        listed = run_files(second, backup, "-f", "json", *remote)
        assert {row["name"] for row in json.loads(listed.stdout)} == {"/dev/vg/data", "/dev/sdb1"}, listed.stderr
        assert b"/dev/vg/data" in run_files(second, backup, "/f", *remote).stderr
        copy = run_files(second, backup, "/f", "--filesystem", "/dev/vg/data", "--output", "-", *remote)
        assert hashlib.sha256(copy.stdout).digest() == hashlib.sha256(CONTENT).digest(), copy.stderr
        events = second.call("GET", "/v1/events?filter=kind=vm.backup-file-downloaded")["items"]
        assert [event["actor"] for event in events] == ["operator"]
        assert not workers_of(second)

        connection = UnixConnection(second.root / "run/girginosvm/agent.sock")
        connection.request("GET", f"/v1/vm-backups/{backup['id']}/files/content?path=/&filesystem=vg/data")
        response = connection.getresponse()
        assert response.status == 200
        os.kill(*workers_of(first), signal.SIGTERM)
        first.wait_until(lambda: not workers_of(first), "the worker to end")
        with pytest.raises((http.client.IncompleteRead, ConnectionError)):
            response.read()
        connection.close()
        assert not list((first.share / backup["repository"] / "locks").iterdir())

"""A node passes a request for files to the node that has the backup. Tests with libguestfs are in tests/drivers."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.integration.test_vm_backups import BackupNode
from tests.support.guest_disks import run_files
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import free_port


def test_refusals_reach_the_user_of_another_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GIRGINOSVM_ADDRESS", "127.0.0.1")
    monkeypatch.setenv("GIRGINOSVM_RAFT_PORT", str(free_port()))
    with BackupNode(tmp_path / "n1", tmp_path / "share") as first, run_nodes(tmp_path) as start:
        first.set_up().create_vm("web")
        backup = first.back_up("web")
        shutil.rmtree(first.share / backup["repository"])  # so that it fails with libguestfs, too
        join(second := start("n2").ready(), first, "n2")
        token = first.call("POST", "/v1/tokens", {"name": "viewer", "role": "viewer"})["token"]
        second.wait_for("/v1/tokens", lambda reply: reply.get("items"))
        download = ("/etc/fstab", "--output", tmp_path / "copy")
        remote = ("--url", f"https://127.0.0.1:{second.port}", "--token", token)
        assert b"(permission-missing)" in run_files(second, backup, *download, *remote).stderr
        here, there = (run_files(node, backup, *download) for node in (first, second))
        assert here.returncode == there.returncode != 0
        assert here.stderr.splitlines()[-2:] == there.stderr.splitlines()[-2:]
        assert "backup.files-failed" not in (second.root / "log").read_text()
        assert not list(tmp_path.glob("*copy*"))

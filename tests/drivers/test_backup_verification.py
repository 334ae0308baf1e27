"""A node verifies and repairs backups with real workers and the real restic, which also restores them as documented."""

from __future__ import annotations

import hashlib
import json
import re
import subprocess
from pathlib import Path

import pytest

from tests.integration.test_vm_backups import BackupNode, text
from tests.support.repositories import change_byte, files_of

pytestmark = pytest.mark.host

PAGE = Path(__file__).parents[2] / "docs/backups/vm-restore.md"


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    directory = tmp_path_factory.mktemp("verification")
    with BackupNode(directory / "n1", directory / "share") as started:
        yield started.set_up()


def verify(node, backup):
    ended = node.finish("POST", f"/v1/vm-backups/{backup['id']}/verify")["ended"]
    return ended["problem"]["code"] if ended["state"] == "failed" else ended["state"]


def findings(node):
    return [check["code"] for check in node.call("GET", "/v1/doctor")["checks"] if "verification" in check["code"]]


def test_a_changed_byte_is_found_and_the_next_backup_replaces_the_chunk(node):
    vm = node.create_vm("web")
    node.write(vm, content := text(3))
    first = node.back_up(vm)
    change_byte(files_of(node.share / first["repository"], "data")[0], 1000)

    assert verify(node, first) == "backup-damaged"
    assert node.call("GET", f"/v1/vm-backups/{first['id']}")["state"] == "damaged"
    assert findings(node) == ["verification.damaged"]

    second = node.back_up(vm)
    assert second["read_bytes"] == first["read_bytes"]
    assert 0 < second["sent_bytes"] < first["sent_bytes"] / 2
    assert verify(node, second) == "done"
    for backup in (first, second):
        assert node.call("GET", f"/v1/vm-backups/{backup['id']}")["verified_at"]
        node.assert_has(backup, content)
    assert findings(node) == []
    assert node.key() not in (node.root / "log").read_text()


def test_the_documented_commands_restore_a_disk_with_restic_alone(node, tmp_path):
    vm = node.create_vm("shop")
    node.write(vm, content := text(2))
    backup = node.back_up(vm)
    (tmp_path / "recovery-key.txt").write_text(f"# made today\r\n{node.key()}\r\n")
    (commands,) = re.findall(r"```sh\n(.*?)```", PAGE.read_text().partition("## Without girginosvm")[2], re.S)
    commands = commands.replace("/mnt/backup/CLUSTER/vm/VM", str(node.share / backup["repository"]))

    environment = {"PATH": "/usr/bin", "HOME": str(tmp_path)}
    listed = subprocess.run(["bash", "-ec", commands], cwd=tmp_path, env=environment, check=True, capture_output=True)

    expected = content.encode().ljust(backup["size_bytes"], b"\0")
    assert hashlib.sha256((tmp_path / "disk0.raw").read_bytes()).digest() == hashlib.sha256(expected).digest()
    assert (tmp_path / "disk0.raw").stat().st_blocks * 512 < 2 * len(content)
    assert json.loads((tmp_path / "vm.json").read_text())["vm"]["name"] == "shop"
    assert b"vm=shop" in listed.stdout

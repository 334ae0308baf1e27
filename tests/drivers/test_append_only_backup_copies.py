"""Copies to a real server that refuses deletions, after a byte has changed there."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.drivers.test_append_only_destinations import DESTINATIONS, done, restored_content
from tests.integration.test_vm_backups import BackupNode, text
from tests.support.backup_servers import run_server
from tests.support.repositories import change_byte

pytestmark = [pytest.mark.host, pytest.mark.soak]


def copies(node: BackupNode) -> list[Any]:
    listed = node.call("GET", "/v1/vm-backups?filter=destination=vault")["items"]
    return [node.call("GET", f"/v1/vm-backups/{each['id']}") for each in listed]


@pytest.mark.parametrize("kind", ["rest-appending", "rclone-rest-appending"])
def test_copies_begin_a_new_repository_after_damage(kind: str, tmp_path: Path) -> None:
    with run_server(kind) as server, BackupNode(tmp_path / "node", tmp_path / "share") as node:
        node.set_up().write(vm := node.create_vm("web"), content := text(1))
        first = node.back_up(vm)
        assert node.call("POST", DESTINATIONS, server.request("vault", append_only=True))["deletion"] == "refused"
        done(node, "POST", f"{DESTINATIONS}/nas/copy", to="vault")
        pack = max(server.repositories.glob("*_vm_*/data/*/*"), key=lambda path: path.stat().st_size)
        change_byte(pack, pack.stat().st_size // 3)
        verified = node.finish("POST", f"/v1/vm-backups/{copies(node)[0]['id']}/verify")
        assert verified["ended"]["problem"]["code"] == "backup-damaged"

        second = done(node, "POST", f"/v1/vms/{vm}/backups", destination="nas")["backup"]
        done(node, "POST", f"{DESTINATIONS}/nas/copy", to="vault")
        expected = [("complete", f"{first['repository']}.n2")] * 2
        assert [(each["state"], each["repository"]) for each in copies(node)] == expected
        done(node, "POST", f"/v1/vm-backups/{copies(node)[0]['id']}/verify")

        # A new list has the intact snapshot of the first backup, although the damaged one is still there.
        for backup in (first["id"], second):
            done(node, "DELETE", f"/v1/vm-backups/{backup}")
        node.call_ok("DELETE", f"{DESTINATIONS}/vault")
        node.call_ok("POST", DESTINATIONS, server.request("vault", append_only=True))
        done(node, "POST", f"{DESTINATIONS}/vault/scan")
        assert [(each["state"], each["repository"]) for each in copies(node)] == expected
        assert restored_content(node, copies(node)[-1]["id"], "restored") == [content]

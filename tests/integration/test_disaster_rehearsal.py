"""A host rehearses the recovery from a disaster, and a real one follows: real processes on fake hosts."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from girginosvm.features.backup.center_backup.requests import RestoreCenter
from tests.integration.test_center_backup import add_destination, listed
from tests.support.center_archives import recovery_key, restore
from tests.support.node_cluster import StartNode, write_token
from tests.support.node_processes import Node, create_qcow2
from tests.support.vm_pair import run_vm, wait_for_end

POLICY = "/v1/backup-policies/nightly"
# A restore cannot be declared a rehearsal yet.
AS_REHEARSAL = {"rehearsal": True} if "rehearsal" in RestoreCenter.__struct_fields__ else {}


def run_policy(node: Node) -> None:
    """Wait for the backups of the policy, unless the node refuses to make them."""
    if "code" not in node.call("POST", f"{POLICY}/run", {}):
        node.wait_for(POLICY, lambda policy: policy["state"] != "running")


def restore_center(node: Node, share: Path, key: str, **options: Any) -> str:
    """Restore the first archive of the list and scan, as the manual says. Returns the backup of the missing VM."""
    add_destination(node.ready(), share)
    name = listed(node, "?destination=nas")[0]["name"]
    archive = node.call("POST", f"/v1/backups/{name}/download", {"destination": "nas"})["path"]
    restore(node, Path(archive), key=key, replace_cluster=True, **options)
    assert wait_for_end(node, node.call("POST", "/v1/backup-destinations/nas/scan", {}))["state"] == "done"
    (missing,) = node.call("GET", "/v1/cluster/restored")["missing"]
    return str(missing["backup"])


@pytest.mark.xfail(reason="nothing tells the backups of a rehearsal from those of its original", raises=AssertionError)
def test_recovery_after_a_rehearsal_takes_the_backups_of_the_original(start_node: StartNode, tmp_path: Path) -> None:
    original, share = start_node("n1").ready(), tmp_path / "nas"
    add_destination(original, share)
    original.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
    run_vm({"n1": original}, name="web")
    policy = {"name": "nightly", "destination": "nas", "all_vms": True, "center": True, "cron": "@yearly"}
    original.call("POST", "/v1/backup-policies", policy)
    run_policy(original)
    key = recovery_key(original)

    rehearsal = start_node("rehearsal")
    backup = restore_center(rehearsal, share, key, **AS_REHEARSAL)
    assert wait_for_end(rehearsal, rehearsal.call("POST", f"/v1/vm-backups/{backup}/restore", {}))["state"] == "done"
    rehearsal.call("POST", "/v1/cluster/restored", {"confirm": True})

    write_token(original, "added-later")
    run_policy(original)
    newest = original.call("GET", "/v1/vm-backups?vm=web")["items"][0]["id"]
    run_policy(rehearsal)
    for node in (original, rehearsal):
        node.stop()

    new = start_node("new")
    backup = restore_center(new, share, key)
    tokens = [token["name"] for token in new.call("GET", "/v1/tokens")["items"]]
    assert {"archive": tokens, "backup": backup} == {"archive": ["added-later"], "backup": newest}

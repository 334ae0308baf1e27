"""An upgraded node keeps using the repository that its earlier release has written, with the real restic."""

from __future__ import annotations

from pathlib import Path

import pytest

from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from tests.integration.test_released_backups import move_destination, run, run_instead_of_due_work
from tests.integration.test_vm_backups import BackupNode
from tests.support.released_center import port_of_released_center  # noqa: F401
from tests.support.released_files import (
    HOST,
    recorded_backups,
    releases_from_level_4,
    releases_in,
    saved_state,
    unpack,
    unpack_node,
)

pytestmark = [pytest.mark.host, pytest.mark.usefixtures("port_of_released_center")]


@pytest.mark.parametrize("release", releases_in("backups"))
def test_old_backups_are_verified_and_restored_and_a_new_one_survives_their_deletion(
    release: str, tmp_path: Path
) -> None:
    unpack("backups", release, tmp_path)
    unpack_node(release, root := tmp_path / "node")
    _, later = backups = recorded_backups(release)["vm_backups"]
    paths = [f"/v1/vm-backups/{backup['answer']['id']}" for backup in backups]
    with BackupNode(root, tmp_path / "share", **HOST) as node:
        node.wait_for("/v1/membership", lambda answer: answer.get("level") == HIGHEST_SUPPORTED)
        node.call("POST", "/v1/nodes/h1/uncordon", {})
        move_destination(node, "nas", node.share)
        copies = []
        if release in releases_from_level_4():
            move_destination(node, "usb", tmp_path / "copies")
            copies = [f"/v1/vm-backups/{backup['copy']['id']}" for backup in backups]
        for path in (*paths, *copies):
            run_instead_of_due_work(node, f"{path}/verify")
            verified = node.call("GET", path)
            assert (verified["state"], bool(verified["verified_at"])) == ("complete", True)
        vm = run(node, "POST", f"{paths[-1]}/restore", replace=True)["vm"]
        assert saved_state(node, vm) == later["state"]

        made = run(node, "POST", f"/v1/vms/{vm}/backups", destination="nas")["backup"]
        newest = node.call("GET", f"/v1/vm-backups/{made}")
        assert newest["repository"] == later["answer"]["repository"]
        for path in paths:
            run(node, "DELETE", path)
        assert len(node.snapshots(newest)) == 1
        copy = run(node, "POST", f"/v1/vm-backups/{newest['id']}/restore", name="copy")["vm"]
        assert saved_state(node, copy) == later["state"]

"""An upgraded node keeps using the repository that its earlier release has written, with the real restic."""

from __future__ import annotations

from pathlib import Path

import pytest

from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from tests.integration.test_released_backups import run
from tests.integration.test_vm_backups import BackupNode
from tests.support.released_files import HOST, recorded_backups, releases_in, saved_state, unpack, unpack_node
from tests.support.vm_pair import wait_for_end

pytestmark = pytest.mark.host


def verify(node: BackupNode, path: str) -> None:
    """Verify a backup.

    Once the recorded backups are a week old, the node begins its weekly check at its start. That check waits for the
    recorded path of the destination, so it is cancelled.
    """
    answers = []

    def is_accepted() -> bool:
        for operation in node.call("GET", "/v1/operations?filter=kind=vm.backup-verify,state=running")["items"]:
            node.call("POST", f"/v1/operations/{operation['id']}/cancel", {})
        answers.append(node.call("POST", f"{path}/verify", {}))
        return bool(answers[-1].get("code") != "backup-in-use")

    node.wait_until(is_accepted, "the end of the weekly check")
    assert wait_for_end(node, answers[-1])["state"] == "done"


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
        moved = node.call("POST", "/v1/backup-destinations/nas/settings", {"path": str(node.share)})
        assert "code" not in moved, moved
        for path in paths:
            verify(node, path)
            verified = node.call("GET", path)
            assert (verified["state"], bool(verified["verified_at"])) == ("complete", True)
        vm = run(node, "POST", f"{paths[-1]}/restore", replace=True)["vm"]
        assert saved_state(node, vm) == later["state"]

        newest = node.back_up(vm)
        assert newest["repository"] == later["answer"]["repository"]
        for path in paths:
            run(node, "DELETE", path)
        assert len(node.snapshots(newest)) == 1
        copy = run(node, "POST", f"/v1/vm-backups/{newest['id']}/restore", name="copy")["vm"]
        assert saved_state(node, copy) == later["state"]

"""Backups that an earlier release has written open whole: those of a VM, and the archive of the center.

``tests/golden/backups/RELEASE.tar.xz`` is a destination. ``RELEASE.json`` has its key, and what the backups contain.
``make_released_data.py`` creates both once per release; they are never changed.
What needs the program restic is in ``tests/drivers/test_released_repository.py``.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from tests.integration.test_center_restore import rows
from tests.integration.test_released_data import find_differences
from tests.integration.test_vm_backups import BackupNode
from tests.support.center_archives import recovery_key, restore
from tests.support.old_release import RELEASES
from tests.support.released_files import ADA, GOLDEN, recorded_backups, releases_in, saved_state, unpack

pytestmark = pytest.mark.parametrize("release", releases_in("backups"))

# What the center has without its nodes. The VMs, with all that belongs to them, return with their hosts.
PATHS_OF_THE_CENTER = (
    *("networks", "vpcs", "reservations", "security-groups", "plans", "offers", "retention", "alert-rules"),
    *("users", "tokens", "auth/settings", "customers", "customers/acme/users", "projects"),
    *("dcim/sites", "dcim/racks", "dcim/cables", "backup-keys", "backup-policies", "vm-backups"),
)
# What a restore changes in their items: no VM is back yet, and policies keep the backups from before.
AFTER_A_RESTORE = {
    "/v1/security-groups": {"vms": []},
    "/v1/customers": {"vms": 0},
    "/v1/projects": {"vms": 0, "retained_disks": 0},
    "/v1/backup-policies": {"selected_vms": 0, "keep_inherited": True},
    "/v1/vm-backups": {"vm_exists": False},
}


@pytest.fixture
def recorded(release: str) -> Any:
    return recorded_backups(release)


@pytest.fixture
def new_host(release: str, tmp_path: Path) -> Iterator[BackupNode]:
    """A new cluster that has nothing but the destination."""
    unpack("backups", release, tmp_path)
    with BackupNode(tmp_path / "new", tmp_path / "share") as node:
        yield node.set_up()


def run(node: BackupNode, method: str, path: str, **body: Any) -> Any:
    answer = node.finish(method, path, **body)
    assert answer["ended"]["state"] == "done", answer["ended"]["problem"]
    return answer


def test_new_cluster_finds_and_restores_each_backup_of_a_vm(new_host: BackupNode, recorded: Any) -> None:
    new_host.call("POST", "/v1/backup-keys", {"recovery_key": recorded["key"]})
    run(new_host, "POST", "/v1/backup-destinations/nas/scan")
    full, later = recorded["vm_backups"]
    assert new_host.listed("shop") == [later["answer"]["id"], full["answer"]["id"]]
    for name, backup in (("full", full), ("later", later)):
        path = f"/v1/vm-backups/{backup['answer']['id']}"
        found = new_host.call("GET", path)
        stored = ("state", "vm", "cluster", "taken_at", "consistency", "snapshot", "key", "vcpu", "disks", "nics")
        assert list(find_differences({field: backup["answer"][field] for field in stored}, found, path)) == []
        copy = run(new_host, "POST", f"{path}/restore", name=name)["vm"]
        assert saved_state(new_host, copy) == backup["state"]


def test_new_host_restores_the_center_with_its_objects(release: str, new_host: BackupNode, recorded: Any) -> None:
    answers = json.loads((GOLDEN / f"data/{release}.json").read_text(encoding="utf-8"))
    (found,) = new_host.call("GET", "/v1/backups?destination=nas")["items"]
    assert found["name"] == recorded["archive"]
    archive = new_host.call("POST", f"/v1/backups/{found['name']}/download", {"destination": "nas"})["path"]
    restored = restore(new_host, Path(archive), key=recorded["key"], replace_cluster=True)
    assert restored["level"] == RELEASES[release].level
    status = new_host.wait_for("/v1/membership", lambda answer: answer["level"] == HIGHEST_SUPPORTED)
    assert (status["cluster"], recovery_key(new_host)) == (answers["/v1/membership"]["cluster"], recorded["key"])

    for path, changes in AFTER_A_RESTORE.items():
        answers[path]["items"] = [item | changes for item in answers[path]["items"]]
    paths = [f"/v1/{path}" for path in PATHS_OF_THE_CENTER]
    assert [line for path in paths for line in find_differences(answers[path], new_host.call("GET", path), path)] == []
    expected = {row["vm"] for row in rows(new_host, "SELECT vm FROM expected_vm")}
    assert expected == {vm["id"] for vm in answers["/v1/vms"]["items"]}
    assert "code" not in new_host.call("POST", "/v1/auth/login", ADA)
    assert "code" not in new_host.call("GET", "/v1/events/verify")

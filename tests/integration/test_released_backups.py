"""Backups that an earlier release has written open whole: those of a VM, and the archive of the center.

``tests/golden/backups/RELEASE.tar.xz`` has the destinations, and ``RELEASE.json`` the key and what the backups contain.
``make_released_data.py`` creates both once per release; they are never changed.
What needs the program restic is in ``tests/drivers/test_released_repository.py``.
"""

from __future__ import annotations

import shutil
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
from tests.support.released_center import port_of_released_center  # noqa: F401
from tests.support.released_files import (
    ADA,
    HOST,
    recorded_answers,
    recorded_backups,
    releases_from_level_4,
    releases_in,
    saved_state,
    unpack,
    unpack_node,
)
from tests.support.vm_pair import wait_for_end

pytestmark = pytest.mark.usefixtures("port_of_released_center")

# What the center has without its nodes. The VMs, with all that belongs to them, return with their hosts.
PATHS_OF_THE_CENTER = (
    *("networks", "vpcs", "reservations", "security-groups", "plans", "offers", "retention", "alert-rules"),
    *("users", "tokens", "auth/settings", "customers", "customers/acme/users", "projects"),
    *("dcim/sites", "dcim/racks", "dcim/cables", "backup-keys", "backup-policies", "vm-backups"),
)
PATHS_FROM_LEVEL_4 = (
    *("access", "placement-rules", "device-mappings", "ssh-keys", "port-offers", "portal/default-quota"),
    *("customers/acme/language", "balance", "backup-deletion", "backup-sites"),
)
# What a restore changes in their items: no VM is back yet, and policies keep the backups from before.
AFTER_A_RESTORE = {
    "/v1/security-groups": {"vms": []},
    "/v1/customers": {"vms": 0},
    "/v1/projects": {"vms": 0, "retained_disks": 0},
    "/v1/backup-policies": {"selected_vms": 0, "keep_inherited": True},
    "/v1/vm-backups": {"vm_exists": False},
    "/v1/placement-rules": {"selected_vms": 0, "vms": [], "state": "unused"},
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


@pytest.fixture
def upgraded(release: str, tmp_path: Path) -> Iterator[BackupNode]:
    """The node that has made the backups. It knows its destinations only by their recorded paths, which are gone."""
    unpack("backups", release, tmp_path)
    unpack_node(release, tmp_path / "node")
    with BackupNode(tmp_path / "node", tmp_path / "share", **HOST) as node:
        node.wait_for("/v1/membership", lambda answer: answer.get("level") == HIGHEST_SUPPORTED)
        node.call("POST", "/v1/nodes/h1/uncordon", {})
        yield node


def move_destination(node: BackupNode, name: str, directory: Path) -> None:
    moved = node.call("POST", f"/v1/backup-destinations/{name}/settings", {"path": str(directory)})
    assert "code" not in moved, moved


def run_instead_of_due_work(node: BackupNode, path: str) -> None:
    """Run a scan or a verification.

    Once the recorded files are old enough, the node begins such work by itself at its start. That work waits for the
    recorded path of its destination, so it is cancelled.
    """
    answers = []

    def is_accepted() -> bool:
        for operation in node.call("GET", "/v1/operations?filter=state=running")["items"]:
            node.call("POST", f"/v1/operations/{operation['id']}/cancel", {})
        answers.append(node.request("POST", path, {})[1])
        return bool(answers[-1].get("code") != "backup-in-use")

    node.wait_until(is_accepted, "the end of the work that was due")
    assert wait_for_end(node, answers[-1])["state"] == "done"


def run(node: BackupNode, method: str, path: str, **body: Any) -> Any:
    answer = node.finish(method, path, **body)
    assert answer["ended"]["state"] == "done", answer["ended"]["problem"]
    return answer


@pytest.mark.parametrize("release", releases_in("backups"))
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


@pytest.mark.parametrize("release", releases_in("backups"))
def test_new_host_restores_the_center_with_its_objects(release: str, new_host: BackupNode, recorded: Any) -> None:
    answers = recorded_answers(release)
    (found,) = new_host.call("GET", "/v1/backups?destination=nas")["items"]
    assert found["name"] == recorded["archive"]
    archive = new_host.call("POST", f"/v1/backups/{found['name']}/download", {"destination": "nas"})["path"]
    restored = restore(new_host, Path(archive), key=recorded["key"], replace_cluster=True)
    assert restored["level"] == RELEASES[release].level
    status = new_host.wait_for("/v1/membership", lambda answer: answer["level"] == HIGHEST_SUPPORTED)
    assert (status["cluster"], recovery_key(new_host)) == (answers["/v1/membership"]["cluster"], recorded["key"])

    later_paths = PATHS_FROM_LEVEL_4 if release in releases_from_level_4() else ()
    paths = [f"/v1/{path}" for path in (*PATHS_OF_THE_CENTER, *later_paths)]
    for path in AFTER_A_RESTORE.keys() & paths:
        answers[path]["items"] = [item | AFTER_A_RESTORE[path] for item in answers[path]["items"]]
    if later_paths:  # balancing waits until the restore is confirmed, and the devices are those of the new host
        del answers["/v1/balance"]["waits"], answers["/v1/balance"]["waits_said"]
        for mapping in answers["/v1/device-mappings"]["items"]:
            del mapping["devices"], mapping["free"]
    assert [line for path in paths for line in find_differences(answers[path], new_host.call("GET", path), path)] == []
    expected = {row["vm"] for row in rows(new_host, "SELECT vm FROM expected_vm")}
    assert expected == {vm["id"] for vm in answers["/v1/vms"]["items"]}
    assert "code" not in new_host.call("POST", "/v1/auth/login", ADA)
    assert "code" not in new_host.call("GET", "/v1/events/verify")


@pytest.mark.parametrize("release", releases_from_level_4())
def test_upgraded_node_restores_each_copy_without_the_first_destination(upgraded: BackupNode, recorded: Any) -> None:
    shutil.rmtree(upgraded.share)
    move_destination(upgraded, "usb", upgraded.share.with_name("copies"))
    full, later = recorded["vm_backups"]
    for name, backup in (("full", full), ("later", later)):
        vm = run(upgraded, "POST", f"/v1/vm-backups/{backup['copy']['id']}/restore", name=name)["vm"]
        assert saved_state(upgraded, vm) == backup["state"]


@pytest.mark.parametrize("release", releases_from_level_4())
def test_upgraded_second_site_takes_the_vm_of_the_first_site_over(upgraded: BackupNode, recorded: Any) -> None:
    """The key of the first site, and the new names of its network and pool, are those that the release has stored."""
    move_destination(upgraded, "first-site", upgraded.share.with_name("first-site"))
    run_instead_of_due_work(upgraded, "/v1/backup-destinations/first-site/scan")
    newest = recorded["other_site"][-1]
    (found,) = upgraded.call("GET", "/v1/backup-site-vms")["items"]
    assert (found["backup"], found["problem"]) == (newest["answer"]["id"], "")
    run(upgraded, "POST", "/v1/batches/restore", destination="first-site")
    assert saved_state(upgraded, found["id"]) == newest["state"]
    vm = upgraded.call("GET", "/v1/vms/branch")
    assert (vm["network"], {disk["pool"] for disk in vm["disks"]}) == ("plain", {"fast"})

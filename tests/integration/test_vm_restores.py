"""Restores on fake hosts, with real workers and a directory: content, kills, damage and another cluster."""

from __future__ import annotations

import hashlib
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.integration.test_replicas import failpoints
from tests.integration.test_vm_backups import USER_DATA, BackupNode, text, workers_of
from tests.support import node_audit
from tests.support.node_processes import REPO
from tests.support.repositories import change_byte, directory_store, files_of, open_repository
from tests.support.vm_pair import host_of, power_of, wait_for_end

VM_RESTORE_FAILPOINTS = failpoints("volumes.ensure", "domains.power_off", "domains.define", "firmware.write_files")
CONTENT = text(3)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    directory = tmp_path_factory.mktemp("restores")
    with BackupNode(directory / "n1", directory / "share") as started:
        yield started.set_up()


@pytest.fixture(scope="module")
def backup(node: BackupNode) -> Any:
    """A backup of the running VM "web", which has UEFI and a TPM."""
    vm = node.create_vm("web", firmware="uefi", tpm=True, user_data=USER_DATA)
    write(node, vm, CONTENT, "saved")
    return node.back_up(vm)


def disk_of(node: BackupNode, vm: str) -> str:
    return str(node.root / node.call("GET", f"/v1/vms/{vm}")["disks"][0]["path"].lstrip("/"))


def write(node: BackupNode, vm: str, content: str, firmware: str) -> None:
    for section, key, value in (
        ("contents", disk_of(node, vm), content),
        ("uefi_variables", vm, firmware),
        ("tpms", vm, firmware),
    ):
        with host_of(node).edit(section) as entries:
            entries[key] = value


def assert_has(node: BackupNode, vm: str, content: str, firmware: str) -> None:
    state = node.host_state()
    checksums = [hashlib.sha256(each.encode()).hexdigest() for each in (state["contents"][disk_of(node, vm)], content)]
    assert checksums[0] == checksums[1]
    assert (state["uefi_variables"][vm], state["tpms"][vm]) == (firmware, firmware)


def restore(node: BackupNode, backup: Any, **options: Any) -> Any:
    return node.finish("POST", f"/v1/vm-backups/{backup['id']}/restore", **options)


def separate_backup(node: BackupNode, vm: str) -> Any:
    """Return a backup in a repository of its own, since damage is marked, and makes a repair due."""
    write(node, vm, CONTENT, "saved")
    return node.call("GET", f"/v1/vm-backups/{node.finish('POST', f'/v1/vms/{vm}/backups', full=True)['backup']}")


def delete_when_unused(node: BackupNode, backup: Any) -> None:
    path = f"/v1/vm-backups/{backup['id']}"
    node.wait_until(lambda: node.call("DELETE", path, {}).get("code") == "vm-backup-missing", "the deletion")


def wait_until_consistent(node: BackupNode) -> None:
    node.wait_until(lambda: not node_audit.find_differences(node.root), "database and host to agree")


def take_retained_disks(node: BackupNode) -> list[str]:
    """Delete the retained disks, and return what they had."""
    disks = node.wait_for("/v1/disks", lambda page: all(disk["state"] == "retained" for disk in page["items"]))["items"]
    contents = [node.host_state()["contents"][str(node.root / disk["path"].lstrip("/"))] for disk in disks]
    for disk in disks:
        node.finish("DELETE", f"/v1/disks/{disk['id']}/file")
    return contents


def test_copy_has_the_data_and_shows_no_secret(node: BackupNode, backup: Any) -> None:
    answer = restore(node, backup, name="copy")
    assert (answer["ended"]["state"], power_of(node, answer["vm"])) == ("done", "stopped")
    assert_has(node, answer["vm"], CONTENT, "saved")
    assert node.call("GET", "/v1/vms/copy/cloud-init")["user_data"] == USER_DATA
    visible = [node.get_bytes(path)[1] for path in ("/v1/events?limit=1000", "/v1/operations")]
    state = node.root / "var/lib/girginosvm"
    files = [node.root / "log", *(state / "db").iterdir(), *(state / "raft").rglob("*")]
    for content in (*visible, *(file.read_bytes() for file in files if file.is_file())):
        assert b"planted-secret" not in content
        assert node.key().encode() not in content
    node.finish("DELETE", "/v1/vms/copy", purge=True)


@pytest.mark.parametrize("point", VM_RESTORE_FAILPOINTS)
def test_restore_in_place_survives_a_kill_of_the_agent(node: BackupNode, backup: Any, point: str) -> None:
    write(node, backup["vm"], point, "later")
    killed = len(node.killed)
    (node.root / "fuse.new").write_text(point)
    (node.root / "fuse.new").rename(node.root / "fuse")
    assert restore(node, backup, replace=True)["ended"]["state"] == "done"
    assert (len(node.killed), power_of(node, backup["vm"])) == (killed + 1, "running")
    assert_has(node, backup["vm"], CONTENT, "saved")
    assert take_retained_disks(node) == [point]
    kept = (node.root / "var/lib/girginosvm/takeovers").glob("*/before-restore-*/*")
    assert {file.read_text() for file in kept} == {"later"}
    wait_until_consistent(node)


@pytest.mark.parametrize("options", [{"name": "copy", "start": True}, {"replace": True}], ids=["new", "in place"])
def test_changed_byte_leaves_the_old_state(node: BackupNode, backup: Any, options: Any) -> None:
    backup = separate_backup(node, backup["vm"])
    write(node, backup["vm"], "present", "later")
    last_event = node.last_domain_event()
    pack = files_of(node.share / backup["repository"], "data")[0]
    change_byte(pack, pack.stat().st_size // 2)
    assert restore(node, backup, **options)["ended"]["problem"]["code"] == "backup-damaged"
    assert node.call("GET", f"/v1/vm-backups/{backup['id']}")["state"] == "damaged"
    delete_when_unused(node, backup)
    node.wait_for("/v1/vms", lambda page: [vm["name"] for vm in page["items"]] == ["web"])
    assert_has(node, backup["vm"], "present", "later")
    assert (take_retained_disks(node), node.domain_events_after(last_event)) == ([], [])
    wait_until_consistent(node)


def test_repository_with_another_key_is_refused(node: BackupNode, backup: Any, tmp_path: Path) -> None:
    keys = node.share / backup["repository"] / "keys"
    open_repository(directory_store(tmp_path))
    keys.rename(tmp_path / "own")
    shutil.copytree(tmp_path / "repository/keys", keys)
    try:
        assert restore(node, backup, replace=True)["ended"]["problem"]["code"] == "repository-key-wrong"
    finally:
        shutil.rmtree(keys)
        (tmp_path / "own").rename(keys)
    assert (power_of(node, backup["vm"]), take_retained_disks(node)) == ("running", [])


@pytest.mark.parametrize(("how", "code"), [("kill", "worker-failed"), ("cancel", "cancelled")])
def test_worker_that_waits_for_its_destination_can_be_ended(node: BackupNode, backup: Any, how: str, code: str) -> None:
    away = node.share.rename(node.share.with_name("away"))
    try:
        answer = node.call("POST", f"/v1/vm-backups/{backup['id']}/restore", {"name": "copy", "start": True})
        node.wait_until(lambda: workers_of(node), "the worker")
        if how == "kill":
            os.kill(workers_of(node)[0], signal.SIGKILL)
        else:
            node.call("POST", f"/v1/operations/{answer['operation']}/cancel", {})
        assert wait_for_end(node, answer)["problem"]["code"] == code
    finally:
        away.rename(node.share)
    node.wait_for("/v1/vms", lambda page: len(page["items"]) == 1)
    assert workers_of(node) == []
    wait_until_consistent(node)


def test_another_cluster_restores_the_vm_with_the_key_alone(node: BackupNode, backup: Any, tmp_path: Path) -> None:
    with BackupNode(tmp_path / "new", node.share) as new:
        new.set_up().call("POST", "/v1/backup-keys", {"recovery_key": node.key()})
        new.finish("POST", "/v1/backup-destinations/nas/scan")
        answer = restore(new, backup, start=True)
        assert (answer["ended"]["state"], answer["vm"], power_of(new, answer["vm"])) == (
            "done",
            backup["vm"],
            "running",
        )
        assert_has(new, answer["vm"], CONTENT, "saved")


@pytest.mark.parametrize(
    "options",
    [
        {"replace": True, "name": "other"},
        {"replace": True, "networks": ["default=lan"]},
        {"name": "Not A Name"},
        {"name": "copy", "networks": ["default"]},
        {"name": "copy", "networks": ["default=a", "default=b"]},
    ],
    ids=str,
)
def test_options_that_contradict_each_other_are_refused(node: BackupNode, backup: Any, options: Any) -> None:
    assert node.call("POST", f"/v1/vm-backups/{backup['id']}/restore", options)["code"] == "body-invalid"


def test_restore_in_place_tells_a_deleted_vm_from_a_new_one_of_its_name(node: BackupNode) -> None:
    backup = node.back_up(old := node.create_vm("reused", start=False))
    node.finish("DELETE", f"/v1/vms/{old}", purge=True)
    new = node.create_vm("reused", start=False)
    refusal = node.call("POST", f"/v1/vm-backups/{backup['id']}/restore", {"replace": True})
    node.finish("DELETE", f"/v1/vms/{new}", purge=True)
    assert (refusal["code"], "another VM has its name" in refusal["detail"]) == ("vm-missing", True)


def test_command_line_previews_all_options_and_asks_only_in_place(node: BackupNode, backup: Any) -> None:
    def run(*options: str) -> tuple[int, str]:
        command = (sys.executable, "-m", "girginosvm", "vm", "backup", "restore", backup["id"][:8], *options)
        result = subprocess.run(
            (*command, "--root", node.root), input="", capture_output=True, text=True, cwd=REPO, check=False
        )
        return result.returncode, result.stdout + result.stderr

    assert (
        "would be refused: there is no network lan" in run("--name", "cli", "--network", "default=lan", "--dry-run")[1]
    )
    assert "powered off" in run("--replace", "--purge", "--dry-run")[1]
    code, output = run("--replace")
    assert (code, "--yes" in output) == (10, True)
    assert run("--name", "cli", "--pool", "default", "--network", "default=default")[0] == 0
    assert_has(node, node.call("GET", "/v1/vms/cli")["id"], CONTENT, "saved")
    node.finish("DELETE", "/v1/vms/cli", purge=True)

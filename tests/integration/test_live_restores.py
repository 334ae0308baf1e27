"""Live restores on fake hosts, with the real server: the guest's writes survive whatever interrupts the copy."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Iterator
from typing import Any

import pytest

from tests.integration.test_replicas import failpoints
from tests.integration.test_vm_backups import USER_DATA, BackupNode, workers_of
from tests.integration.test_vm_restores import CONTENT, assert_has, separate_backup, wait_until_consistent, write
from tests.support.repositories import change_byte, files_of
from tests.support.vm_pair import host_of, power_of, wait_for_end

LIVE_RESTORE_FAILPOINTS = failpoints("overlays.attach", "overlays.pull")
WRITTEN = "written by the guest"
EXPECTED = WRITTEN + CONTENT[len(WRITTEN) :]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    directory = tmp_path_factory.mktemp("live")
    with BackupNode(directory / "n1", directory / "share") as started:
        started.set_up().call("POST", "/v1/pools", {"name": "second", "path": "/srv/second"})
        yield started


@pytest.fixture(scope="module")
def backup(node: BackupNode) -> Any:
    vm = node.create_vm("web", firmware="uefi", tpm=True, user_data=USER_DATA)
    write(node, vm, CONTENT, "saved")
    return node.back_up(vm)


def restore(node: BackupNode, backup: Any, **options: Any) -> Any:
    body = {"name": "copy", "live": True} | options
    return node.call("POST", f"/v1/vm-backups/{backup['id']}/restore", body, key=os.urandom(8).hex())


@contextlib.contextmanager
def unfinished_restore(node: BackupNode, backup: Any) -> Iterator[Any]:
    """The guest runs and has written. A copy that begins during the block does not end."""
    with host_of(node).edit("delays") as delays:
        delays["overlays.pull"] = 600_000
    try:
        answer = restore(node, backup)
        node.wait_for("/v1/vms/copy", lambda vm: vm["state"] == "running")
        node.wait_for(f"/v1/operations/{answer['operation']}", lambda operation: operation.get("transfer"))
        write(node, answer["vm"], WRITTEN, "later")
        yield answer
    finally:
        with host_of(node).edit("delays") as delays:
            delays.clear()


def wait_for_step(node: BackupNode, answer: Any, words: str) -> None:
    node.wait_for(f"/v1/operations/{answer['operation']}", lambda operation: words in operation["step"])


def assert_completes(node: BackupNode, answer: Any, content: str, firmware: str, power: str = "running") -> None:
    assert (wait_for_end(node, answer)["state"], power_of(node, answer["vm"])) == ("done", power)
    assert_has(node, answer["vm"], content, firmware)
    assert (node.host_state()["overlays"], list(node.root.rglob("*.nbd"))) == ({}, [])
    node.finish("DELETE", "/v1/vms/copy", force=True, purge=True)


@pytest.mark.parametrize("point", LIVE_RESTORE_FAILPOINTS)
def test_live_restore_survives_a_kill_of_the_agent(node: BackupNode, backup: Any, point: str) -> None:
    killed = len(node.killed)
    (node.root / "fuse.new").write_text(point)
    (node.root / "fuse.new").rename(node.root / "fuse")
    assert_completes(node, restore(node, backup), CONTENT, "saved")
    assert len(node.killed) == killed + 1


def test_unfinished_vm_is_busy_and_keeps_its_writes_when_the_agent_is_killed(node: BackupNode, backup: Any) -> None:
    with unfinished_restore(node, backup) as answer:
        assert node.call("GET", f"/v1/operations/{answer['operation']}")["transfer"]["total_bytes"] == len(CONTENT)
        assert node.call("GET", "/v1/vms/copy/cloud-init")["user_data"] == USER_DATA
        for path, body in (
            ("snapshots", {"name": "early"}),
            ("migrate", {"pool": "second"}),
            ("disks", {"size_gb": 1}),
        ):
            assert node.request("POST", f"/v1/vms/copy/{path}", body)[1]["code"] == "vm-busy", path
        assert "vm.restore" in node.request("DELETE", f"/v1/vm-backups/{backup['id']}", {})[1]["detail"]
        assert node.request("POST", f"/v1/operations/{answer['operation']}/cancel", {})[0] == 409
        assert node.finish("POST", "/v1/vms/copy/stop")["ended"]["state"] == "done"
    node.kill("agent")
    node.wait_until(lambda: not node.host_state()["overlays"], "the copy")
    assert_completes(node.ready(), answer, EXPECTED, "later", "stopped")


@pytest.mark.soak
def test_restore_waits_for_its_destination_after_a_kill_of_the_worker(node: BackupNode, backup: Any) -> None:
    with unfinished_restore(node, backup) as answer:
        away = node.share.rename(node.share.with_name("away"))
    try:
        os.kill(workers_of(node)[0], signal.SIGKILL)
        wait_for_step(node, answer, "nas")
    finally:
        away.rename(node.share)
    assert_completes(node, answer, EXPECTED, "later")


@pytest.mark.soak
def test_damage_keeps_the_vm_until_a_user_deletes_it(node: BackupNode, backup: Any) -> None:
    backup = separate_backup(node, backup["vm"])
    pack = files_of(node.share / backup["repository"], "data")[0]
    with unfinished_restore(node, backup) as answer:
        change_byte(pack, position := pack.stat().st_size // 2)
    try:
        os.kill(workers_of(node)[0], signal.SIGKILL)
        wait_for_step(node, answer, "the VM can run until")
    finally:
        change_byte(pack, position)
    assert power_of(node, answer["vm"]) == "running"
    assert_has(node, answer["vm"], WRITTEN, "later")
    assert node.finish("DELETE", "/v1/vms/copy", force=True, purge=True)["ended"]["state"] == "done"
    assert (wait_for_end(node, answer)["problem"]["code"], workers_of(node)) == ("cancelled", [])
    assert node.call("GET", "/v1/disks")["items"] == []
    wait_until_consistent(node)


def test_restore_in_place_and_pools_without_overlays_are_refused(node: BackupNode, backup: Any) -> None:
    assert restore(node, backup, name="", replace=True)["errors"][0]["pointer"] == "/live"
    node.call("POST", "/v1/pools", {"name": "fast", "volume_group": "vg0"})
    assert restore(node, backup, pool="fast")["code"] == "live-restore-refused"
    preview = node.call("GET", f"/v1/vm-backups/{backup['id']}/restore?name=copy&pool=fast&live=true")
    assert "needs qcow2 files" in preview["refused"]
    node.call_ok("DELETE", "/v1/pools/fast", {})

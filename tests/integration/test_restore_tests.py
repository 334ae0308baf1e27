"""Restore tests on a fake host, with real workers: results, screenshots, isolation, cancellations and kills."""

from __future__ import annotations

import base64
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Any

import pytest

from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.integration.test_replicas import failpoints
from tests.integration.test_vm_backups import USER_DATA, BackupNode, text
from tests.integration.test_vm_restores import (
    assert_has,
    delete_when_unused,
    separate_backup,
    wait_until_consistent,
    write,
)
from tests.support.node_processes import REPO
from tests.support.repositories import change_byte, files_of
from tests.support.vm_pair import host_of, power_of, wait_for_end

RESTORE_TEST_FAILPOINTS = failpoints(
    *("volumes.ensure", "firmware.write_files", "seeds.ensure", "domains.start"),
    *("guest_probes.ask_agent", "guest_probes.screenshot", "domains.power_off", "domains.undefine"),
)
CONTENT = text(1)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    directory = tmp_path_factory.mktemp("restore-tests")
    with BackupNode(directory / "n1", directory / "share") as started:
        yield started.set_up()


@pytest.fixture(scope="module")
def backup(node: BackupNode) -> Any:
    """A backup of the running VM "web", which has UEFI, a TPM and a guest agent."""
    vm = node.create_vm("web", firmware="uefi", tpm=True, user_data=USER_DATA)
    write(node, vm, CONTENT, "saved")
    return node.back_up(vm)


def verify(node: BackupNode, backup: Any, **options: Any) -> Any:
    return node.call("POST", f"/v1/vm-backups/{backup['id']}/verify", {"boot": True, **options}, os.urandom(8).hex())


def start_silent_guest(node: BackupNode, backup: Any, **options: Any) -> tuple[Any, str]:
    """Start a test whose guest agent does not answer. The restore waits for its destination until that is set up."""
    away = node.share.rename(node.share.with_name("away"))
    try:
        answer = verify(node, backup, **options)
        (vm,) = (vm["id"] for vm in node.call("GET", "/v1/vms")["items"] if vm["name"] != "web")
        with host_of(node).edit("guest_faults") as faults:
            faults[vm] = "deaf"
    finally:
        away.rename(node.share)
    return answer, vm


def wait_for_boot(node: BackupNode, answer: Any) -> None:
    node.wait_for(f"/v1/operations/{answer['operation']}", lambda operation: "guest agent" in operation["step"])


def result_after_clean_up(node: BackupNode, backup: Any) -> tuple[str, str]:
    """Wait until nothing is left of the temporary VM, and return the result at the backup."""
    node.wait_for("/v1/vms", lambda page: [vm["name"] for vm in page["items"]] == ["web"])
    wait_until_consistent(node)
    state = node.host_state()
    assert (list(state["domains"]), node.call("GET", "/v1/disks")["items"]) == ([backup["vm"]], [])
    assert [backup["vm"] in path for path in state["volumes"]] == [True]
    assert power_of(node, backup["vm"]) == "running"
    shown = node.call("GET", f"/v1/vm-backups/{backup['id']}")
    return shown["restore_test"], shown["restore_test_problem"]


def screenshot(node: BackupNode, backup: Any) -> bytes:
    return base64.b64decode(node.call("GET", f"/v1/vm-backups/{backup['id']}/screenshot")["png"])


def warnings(node: BackupNode) -> list[str]:
    checks = node.call("GET", "/v1/doctor")["checks"]
    return [str(check) for check in checks if "restore test" in str(check)]


def girginosvm(node: BackupNode, *arguments: str) -> bytes:
    command = [sys.executable, "-m", "girginosvm", "--root", str(node.root), "vm", "backup", *arguments]
    return subprocess.run(command, cwd=REPO, capture_output=True, check=True, timeout=60).stdout


def test_command_line_shows_the_result_and_writes_the_screenshot(node: BackupNode, backup: Any) -> None:
    assert node.call("GET", f"/v1/vm-backups/{backup['id']}/screenshot")["code"] == "screenshot-missing"
    assert b"passed" in girginosvm(node, "verify", backup["id"][:8], "--boot")
    assert result_after_clean_up(node, backup) == ("passed", "")
    assert girginosvm(node, "screenshot", backup["id"][:8]).startswith(b"\x89PNG")


def test_temporary_vm_has_the_data_and_no_network_and_ends_with_a_cancellation(node: BackupNode, backup: Any) -> None:
    before = result_after_clean_up(node, backup)
    answer, vm = start_silent_guest(node, backup)
    wait_for_boot(node, answer)
    assert_has(node, vm, CONTENT, "saved")
    assert (power_of(node, vm), node.host_state()["domains"][vm]["live"].get("nics", [])) == ("running", [])
    assert node.request("POST", f"/v1/vms/{vm}/nics", {"network": "default"})[1]["code"] == "vm-busy"
    assert verify(node, backup)["code"] == "backup-in-use"
    assert node.call("DELETE", f"/v1/vm-backups/{backup['id']}")["code"] == "backup-in-use"
    node.call("POST", f"/v1/operations/{answer['operation']}/cancel", {})
    assert wait_for_end(node, answer)["problem"]["code"] == "cancelled"
    assert result_after_clean_up(node, backup) == before


def test_silent_agent_is_a_failure_until_a_test_passes(node: BackupNode, backup: Any) -> None:
    answer, _ = start_silent_guest(node, backup, boot_timeout_s=1)
    assert wait_for_end(node, answer)["problem"]["code"] == "restore-test-failed"
    assert result_after_clean_up(node, backup) == ("failed", "the guest agent has not answered within 1 seconds")
    assert (screenshot(node, backup)[:4], len(warnings(node))) == (b"\x89PNG", 1)
    wait_for_end(node, verify(node, backup))
    assert (result_after_clean_up(node, backup), warnings(node)) == (("passed", ""), [])
    directory = node.root / "var/lib/girginosvm/restore-tests"
    node.wait_until(lambda: len(list(directory.iterdir())) == 1, "the deletion of the older screenshots")


def test_guest_without_agent_is_no_failure(node: BackupNode, backup: Any) -> None:
    with host_of(node).edit("silent_agents") as silent:
        silent[backup["vm"]] = True
    agentless = node.back_up(backup["vm"])
    with host_of(node).edit("silent_agents") as silent:
        silent.clear()
    assert wait_for_end(node, start_silent_guest(node, agentless, boot_timeout_s=1)[0])["state"] == "done"
    assert result_after_clean_up(node, agentless) == ("unconfirmed", "")
    assert (screenshot(node, agentless)[:4], warnings(node)) == (b"\x89PNG", [])


def test_changed_byte_is_a_failure(node: BackupNode, backup: Any) -> None:
    backup = separate_backup(node, backup["vm"])
    pack = max(files_of(node.share / backup["repository"], "data"), key=lambda path: path.stat().st_size)
    change_byte(pack, pack.stat().st_size // 2)
    assert wait_for_end(node, verify(node, backup))["problem"]["code"] == "backup-damaged"
    assert result_after_clean_up(node, backup)[0] == "failed"
    delete_when_unused(node, backup)


@pytest.mark.parametrize("point", RESTORE_TEST_FAILPOINTS)
def test_kill_of_the_agent_changes_nothing(node: BackupNode, backup: Any, point: str) -> None:
    killed = len(node.killed)
    (node.root / "fuse.new").write_text(point)
    (node.root / "fuse.new").rename(node.root / "fuse")
    assert wait_for_end(node, verify(node, backup))["state"] == "done"
    assert (result_after_clean_up(node, backup), len(node.killed)) == (("passed", ""), killed + 1)
    assert screenshot(node, backup).startswith(b"\x89PNG")


def test_guest_is_started_again_after_a_power_failure(node: BackupNode, backup: Any) -> None:
    answer, vm = start_silent_guest(node, backup)
    wait_for_boot(node, answer)
    os.kill(node.pid("agent"), signal.SIGSTOP)
    for each in (vm, backup["vm"]):
        FakeDomains(host_of(node)).kill(each, reason="unknown")
    with host_of(node).edit("guest_faults") as faults:
        del faults[vm]
    node.kill("agent")
    assert wait_for_end(node, answer)["state"] == "done"
    node.wait_until(lambda: power_of(node, backup["vm"]) == "running", "the original VM")
    assert result_after_clean_up(node, backup) == ("passed", "")


def test_guest_that_stops_is_a_failure(node: BackupNode, backup: Any) -> None:
    answer, vm = start_silent_guest(node, backup)
    wait_for_boot(node, answer)
    FakeDomains(host_of(node)).kill(vm, reason="shutdown")
    assert wait_for_end(node, answer)["problem"]["code"] == "restore-test-failed"
    assert result_after_clean_up(node, backup) == ("failed", "the guest has stopped while it was booting")


@pytest.mark.parametrize(("method", "path"), [("DELETE", ""), ("POST", "/stop")])
def test_user_who_ends_the_temporary_vm_cancels_the_test(node: BackupNode, backup: Any, method: str, path: str) -> None:
    before = result_after_clean_up(node, backup)
    answer, vm = start_silent_guest(node, backup)
    wait_for_boot(node, answer)
    assert "operation" in node.call(method, f"/v1/vms/{vm}{path}", {"force": True})
    assert wait_for_end(node, answer)["problem"]["code"] == "cancelled"
    assert result_after_clean_up(node, backup) == before


@pytest.mark.parametrize("options", [{"boot": False, "boot_timeout_s": 5}, {"boot_timeout_s": 3601}])
def test_wrong_options_are_refused(node: BackupNode, backup: Any, options: Any) -> None:
    assert verify(node, backup, **options)["code"] == "body-invalid"


@pytest.mark.soak
def test_policy_starts_the_test(node: BackupNode, backup: Any) -> None:
    newest = node.back_up(backup["vm"])
    policy = {"name": "nightly", "destination": "nas", "all_vms": True, "restore_test": "1m", "cron": "0 0 29 2 *"}
    assert node.call("POST", "/v1/backup-policies", policy)["restore_test"] == "1m"
    due_s = time.monotonic() + 60
    node.wait_until(lambda: time.monotonic() > due_s, "the end of the interval")
    node.wait_for(f"/v1/vm-backups/{newest['id']}", lambda shown: shown["restore_test"])
    node.call("DELETE", "/v1/backup-policies/nightly")
    assert result_after_clean_up(node, newest) == ("passed", "")

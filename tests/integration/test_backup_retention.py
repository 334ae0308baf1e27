"""The backups that a policy must not delete, on a fake host with real workers and a directory."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.integration.test_vm_backups import BackupNode
from tests.support.vm_pair import host_of

POLICIES = "/v1/backup-policies"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BackupNode]:
    directory = tmp_path_factory.mktemp("retention")
    with BackupNode(directory / "n1", directory / "share", GIRGINOSVM_BIND="127.0.0.1") as started:
        yield started.set_up()


def create_vm_with_policy(node: BackupNode, name: str) -> str:
    """Create a VM, and a policy of the same name that keeps one backup of it."""
    vm = node.create_vm(name)
    policy = {"name": name, "destination": "nas", "vms": [name], "keep_last": 1, "cron": "@yearly"}
    assert node.call("POST", POLICIES, policy)["vms"] == [f"default/{name}"]
    return vm


def run_policy(node: BackupNode, name: str, vm: str, content: str) -> Any:
    """Let the policy back up this content, and return the backup when all deletions have ended."""
    node.write(vm, content)
    assert node.call("POST", f"{POLICIES}/{name}/run", {})["state"] == "running"
    node.wait_for(f"{POLICIES}/{name}", lambda policy: policy["state"] == "waiting")
    node.wait_for("/v1/operations", lambda reply: all(each["state"] != "running" for each in reply["items"]))
    return node.call("GET", f"/v1/vm-backups/{node.listed(vm)[0]}")


def test_policy_deletes_an_old_backup_but_not_a_protected_one(node: BackupNode) -> None:
    vm = create_vm_with_policy(node, "shop")
    protected = run_policy(node, "shop", vm, "monday")
    assert node.call("POST", f"/v1/vm-backups/{protected['id']}/protect", {})["protected"]
    old = run_policy(node, "shop", vm, "tuesday")
    newest = run_policy(node, "shop", vm, "wednesday")
    node.wait_until(lambda: old["id"] not in node.listed(vm), "the deletion of the old backup")
    assert node.listed(vm) == [newest["id"], protected["id"]]
    assert len(node.snapshots(newest)) == 2
    node.assert_has(protected, "monday")
    node.assert_has(newest, "wednesday")


def test_policy_keeps_the_last_good_backup_when_the_next_one_fails(node: BackupNode) -> None:
    vm, other = create_vm_with_policy(node, "mail"), create_vm_with_policy(node, "wiki")
    old = run_policy(node, "mail", vm, "monday")
    good = run_policy(node, "mail", vm, "tuesday")
    node.wait_until(lambda: old["id"] not in node.listed(vm), "the deletion of the old backup")

    host_of(node).fail("disk_exports.begin", "libvirt-refused", "the disk cannot be read")
    node.call("POST", f"{POLICIES}/mail/run", {})
    node.wait_for("/v1/events?filter=kind=vm.backup-failed", lambda reply: reply["items"])
    run_policy(node, "wiki", other, "later")  # so the node has planned the steps of all policies since the failure
    assert node.listed(vm) == [good["id"]]
    node.assert_has(good, "tuesday")

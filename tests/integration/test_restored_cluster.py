"""Hosts join the cluster that was restored from an older backup of their own: real processes on fake hosts."""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import Any

from girginosvm.hypervisor.fake.replicas import FakeReplicas
from tests.integration.test_center_backup import add_destination
from tests.integration.test_replicas import copies, prepare, wait_until_in_sync
from tests.support.center_archives import back_up, recovery_key, restore
from tests.support.comparisons import compare
from tests.support.node_cluster import StartNode, join, start_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.vm_pair import disks_of, host_of, migrate, power_of, run_vm, wait_for_end


def status(node: Node) -> Any:
    return node.call("GET", "/v1/cluster/restored")


def warns_of_restore(node: Node) -> bool:
    return any(check["name"] == "restore" for check in node.call("GET", "/v1/doctor")["checks"])


def events_of(node: Node, *vms: str) -> list[Any]:
    return [event for event in node.host_state()["happened"]["events"] if event[1] in vms]


def checksum(node: Node, vm: str) -> str:
    (disk,) = disks_of(node, vm)
    return hashlib.sha256(node.host_state()["contents"][disk].encode()).hexdigest()


def write(node: Node, vm: str, content: str) -> None:
    with host_of(node).edit("contents") as contents:
        contents[disks_of(node, vm)[0]] = content


def test_hosts_without_quorum_join_a_center_on_a_new_host(start_node: StartNode, tmp_path: Path) -> None:
    """No member is left to tell the hosts that their cluster was restored."""
    nodes = start_voters(start_node, 3)
    first, second, third = nodes.values()
    first.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
    moved, deleted = run_vm(nodes, name="moved"), run_vm(nodes, name="deleted")
    archive, key = back_up(first), recovery_key(first)
    assert wait_for_end(first, migrate(first, moved, target="n2"))["state"] == "done"
    wait_for_end(first, first.call("DELETE", f"/v1/vms/{deleted}", {"purge": True, "force": True}))
    replicated = run_vm(nodes, name="replicated")
    first.call("POST", "/v1/nodes/n3/cordon", {})
    assert prepare(first, replicated)["state"] == "done"
    wait_until_in_sync(first, replicated)
    assert set(copies(first, replicated)) == {"n1", "n2"}
    write(second, moved, "the last record")
    before = checksum(second, moved), events_of(first, replicated), events_of(second, moved)
    third.remove()
    first.stop()

    center = start_node("new").ready()
    restore(center, archive, key=key, replace_cluster=True)
    join(second, center, "n2", confirm=True)
    center.wait_for(f"/v1/vms/{moved}", lambda vm: vm.get("state") == "running")
    assert replicated in second.host_state()["replicas"]
    first = start_node("n1", again=True)
    first.wait_for("/v1/membership", lambda found: found.get("members"))
    FakeReplicas(host_of(first)).write(replicated, "written meanwhile")
    join(first, center, "n1", confirm=True)
    wait_until_in_sync(center, replicated)

    assert (checksum(second, moved), events_of(first, replicated), events_of(second, moved)) == before
    assert FakeReplicas(host_of(first)).read(replicated) == "written meanwhile"
    found = status(center)
    assert (found["absent_nodes"], [vm["name"] for vm in found["missing"]]) == (["n3"], ["deleted"])
    assert {vm["name"]: vm["changes"] for vm in found["changed"]} == {"moved": "moved modified", "replicated": "new"}
    assert warns_of_restore(center)
    assert center.call("POST", "/v1/cluster/restored", {"confirm": True})["vms_missing"] == 1
    assert not warns_of_restore(center)
    assert wait_for_end(center, migrate(center, replicated))["state"] == "done"
    assert FakeReplicas(host_of(second)).read(replicated) == "written meanwhile"
    assert compare([center, first, second]) == ["equal"] * 3


def test_vm_from_its_backup_stays_the_only_one_when_its_old_host_joins(start_node: StartNode, tmp_path: Path) -> None:
    old = start_node("n1").ready()
    add_destination(old, tmp_path / "nas")
    old.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
    vm = run_vm({"n1": old}, name="web")
    write(old, vm, "in the backup")
    in_backup, address = checksum(old, vm), old.call("GET", f"/v1/vms/{vm}")["nics"][0]["address"]
    assert wait_for_end(old, old.call("POST", f"/v1/vms/{vm}/backups", {}))["state"] == "done"
    archive, key = back_up(old), recovery_key(old)
    write(old, vm, "written later")
    later = checksum(old, vm)
    old.stop()

    center = start_node("new").ready()
    restore(center, archive, key=key, replace_cluster=True)
    center.wait_for("/v1/pools", lambda pools: pools["items"][0]["nodes"])
    (missing,) = status(center)["missing"]
    answer = center.call("POST", f"/v1/vm-backups/{missing['backup']}/restore", {"start": True})
    assert "operation" in answer, answer
    assert wait_for_end(center, answer)["state"] == "done"
    shown = center.wait_for(f"/v1/vms/{vm}", lambda found: found["state"] == "running")
    assert (shown["name"], shown["nics"][0]["address"], checksum(center, vm)) == ("web", address, in_backup)

    old = start_node("n1", again=True).ready()
    join(old, center, "n1", confirm=True)
    old.wait_until(lambda: not power_of(old, vm), "the old guest to be removed")
    assert (power_of(center, vm), checksum(center, vm), checksum(old, vm)) == ("running", in_backup, later)
    assert [disk["node"] for disk in center.call("GET", "/v1/disks")["items"]] == ["n1"]
    assert [each["changes"] for each in status(center)["changed"]] == ["restored twice"]

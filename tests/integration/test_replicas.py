"""VMs whose disks another node has too: real processes on fake hosts. Most tests share the nodes."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.replica_link import ReplicaLink
from girginosvm.state import sqlite
from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.vm_pair import (
    Pair,
    disks_of,
    host_of,
    migrate,
    power_of,
    request_until_accepted,
    run_pair,
    run_vm,
    wait_for_end,
)


def failpoints(*methods: str) -> tuple[str, ...]:
    return tuple(f"agent/{method}:{side}" for method in methods for side in ("before", "after"))


# Driver methods during which the agent of a node is killed, while disks become replicated, a VM moves, copies are
# deleted, and separated copies are connected.
PREPARE_FAILPOINTS = failpoints(
    "replicas.ensure", "replicas.skip_first_sync", "replicas.promote", "migrations.copy_disks"
)
MOVE_FAILPOINTS = failpoints("replicas.allow_two_primaries", "replicas.demote")
REMOVE_FAILPOINTS = failpoints("replicas.remove", "leases.remove")
RECONNECT_FAILPOINTS = failpoints("replicas.reconnect")
PROTECTION_FAILPOINTS = failpoints(
    "leases.ensure", "leases.confirm_agent", "replicas.set_fencing", "replicas.resume_writes"
)
TAKEOVER_FAILPOINTS = failpoints("replicas.disconnect")
# These methods only read.
READ_FAILPOINTS = failpoints("replicas.observe", "replicas.problem", "leases.observe")
REPLICA_FAILPOINTS = (
    *PREPARE_FAILPOINTS,
    *MOVE_FAILPOINTS,
    *REMOVE_FAILPOINTS,
    *RECONNECT_FAILPOINTS,
    *PROTECTION_FAILPOINTS,
    *TAKEOVER_FAILPOINTS,
    *READ_FAILPOINTS,
)


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with run_pair(tmp_path_factory.mktemp("nodes")) as nodes:
        yield nodes


@pytest.fixture
def vm(pair: Pair) -> str:
    """A VM that runs on n1, from a disk that only n1 has."""
    return run_vm(pair)


def prepare(node: Node, vm: str) -> Any:
    """Replicate the disks of a VM, and wait for it."""
    return wait_for_end(node, request_until_accepted(node, f"/v1/vms/{vm}/replicas"))


def copies(node: Node, vm: str) -> dict[str, Any]:
    """What the cluster knows of the copies of a VM's disks, by node."""
    return {row["node"]: row for row in node.call("GET", "/v1/replicas?limit=1000")["items"] if row["vm_id"] == vm}


def wait_until_in_sync(node: Node, vm: str) -> None:
    def states() -> list[tuple[str, str]]:
        return [(row["disk"], row["connection"]) for row in copies(node, vm).values()]

    node.wait_until(lambda: states() == [("up-to-date", "connected")] * 2, "both copies to be up to date")


def test_disks_are_replicated_while_vm_runs_and_back(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    before = disks_of(first, vm)
    assert prepare(first, vm)["state"] == "done"
    wait_until_in_sync(first, vm)
    assert {node: row["role"] for node, row in copies(second, vm).items()} == {"n1": "primary", "n2": "secondary"}
    (disk,) = first.call("GET", f"/v1/vms/{vm}")["disks"]
    assert disk["path"].startswith("/dev/drbd")
    assert first.host_state()["domains"][vm]["live"]["disks"][0]["path"] == disk["path"]
    first.wait_until(lambda: not set(before) & set(disks_of(first, vm)), "the old disk to be deleted")
    names = [[os.path.basename(path) for path in disks_of(node, vm)] for node in (first, second)]
    assert names[0] == names[1] != []
    answer = first.call("DELETE", f"/v1/vms/{vm}/replicas")
    assert wait_for_end(first, answer)["state"] == "done"
    first.wait_until(lambda: not copies(first, vm) and not disks_of(second, vm), "the copies to be deleted")
    (disk,) = first.call("GET", f"/v1/vms/{vm}")["disks"]
    assert disks_of(first, vm) == [f"{first.root}{disk['path']}"]
    assert power_of(first, vm) == "running"


def test_replicated_vm_moves_without_copying_its_disks(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    prepare(first, vm)
    wait_until_in_sync(first, vm)
    disks = disks_of(second, vm)
    assert wait_for_end(first, migrate(first, vm))["state"] == "done"
    assert (power_of(second, vm), disks_of(second, vm)) == ("running", disks)
    first.wait_until(lambda: not power_of(first, vm), "the domain to leave n1")
    first.wait_until(
        lambda: {node: row["role"] for node, row in copies(first, vm).items()} == {"n1": "secondary", "n2": "primary"},
        "the roles to change",
    )


def test_stopped_replicated_vm_moves_and_stays_off(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    prepare(first, vm)
    wait_until_in_sync(first, vm)
    assert wait_for_end(first, first.call("POST", f"/v1/vms/{vm}/stop", {"force": True}))["state"] == "done"
    assert wait_for_end(first, migrate(first, vm))["state"] == "done"
    assert power_of(second, vm) == "stopped"
    first.wait_until(lambda: not power_of(first, vm), "the domain to leave n1")


def test_disks_move_to_another_pool_while_vm_runs(pair: Pair, vm: str) -> None:
    first = pair["n1"]
    first.call("POST", "/v1/pools", {"name": "fast", "path": "/srv/fast"})
    answer = migrate(first, vm, pool="fast")
    assert wait_for_end(first, answer)["state"] == "done"
    (disk,) = first.call("GET", f"/v1/vms/{vm}")["disks"]
    first.wait_until(lambda: disks_of(first, vm) == [f"{first.root}{disk['path']}"], "the old disk to be deleted")
    assert disk["path"].startswith("/srv/fast/")
    assert power_of(first, vm) == "running"


def test_cancelled_copy_ends_also_when_the_agent_is_killed(pair: Pair, vm: str) -> None:
    first = pair["n1"]
    first.call("POST", "/v1/pools", {"name": "slow", "path": "/srv/slow"})
    host_of(first).delay("migrations.copy_disks", 60_000)
    answer = migrate(first, vm, pool="slow")
    first.wait_until(lambda: vm in first.host_state().get("copies", {}), "the copy to begin")
    (first.root / "fuse").write_text("agent/migrations.cancel:before")
    first.call("POST", f"/v1/vms/{vm}/migrate-cancel", {})
    assert wait_for_end(first, answer)["problem"]["code"] == "migration-cancelled"
    host_of(first).delay("migrations.copy_disks", 0)
    assert not (first.root / "fuse").exists()
    assert (first.host_state()["copies"], power_of(first, vm)) == ({}, "running")


def test_failed_preparation_leaves_vm_on_its_old_disk(pair: Pair, vm: str) -> None:
    first, second = pair.values()
    before = disks_of(first, vm)
    host_of(second).fail("replicas.ensure", "program-failed", "drbdadm: no such module", times=1000)
    try:
        operation = prepare(first, vm)
    finally:
        with host_of(second).edit("faults") as faults:
            faults.clear()
    assert (operation["state"], operation["problem"]["code"]) == ("failed", "program-failed")
    assert "no such module" in operation["problem"]["detail"]
    first.wait_until(lambda: disks_of(first, vm) == before and not disks_of(second, vm), "the copies to be deleted")
    assert power_of(first, vm) == "running"


@pytest.mark.parametrize("point", PREPARE_FAILPOINTS)
def test_killed_process_leaves_vm_with_its_data(pair: Pair, vm: str, point: str) -> None:
    """Either the VM has a replicated disk afterwards, or it has its old one and nothing else."""
    first, second = pair.values()
    before = disks_of(first, vm)
    (first.root / "fuse").write_text(point)
    operation = prepare(first, vm)
    first.wait_until(lambda: not (first.root / "fuse").exists(), "the kill")
    first.wait_until(lambda: power_of(first, vm) == "running", "the VM to run")
    if operation["state"] == "done":
        wait_until_in_sync(first, vm)
        first.wait_until(lambda: not set(before) & set(disks_of(first, vm)), "the old disk to be deleted")
    else:
        first.wait_until(lambda: disks_of(first, vm) == before and not disks_of(second, vm), "the copies to be deleted")
    used = [disk["path"] for disk in first.host_state()["domains"][vm]["live"]["disks"]]
    assert first.call("GET", f"/v1/vms/{vm}")["disks"][0]["path"] in (used[0], used[0].removeprefix(str(first.root)))


@pytest.mark.parametrize("point", MOVE_FAILPOINTS)
def test_killed_process_leaves_replicated_vm_on_one_node(pair: Pair, vm: str, point: str) -> None:
    """Fails if the migration never reaches the failpoint or never ends, or if the VM does not then run only on the node
    that the operation's result implies, with two up-to-date copies of which one is primary."""
    first, second = pair.values()
    prepare(first, vm)
    wait_until_in_sync(first, vm)
    (first.root / "fuse").write_text(point)
    operation = wait_for_end(first, migrate(first, vm))
    first.wait_until(lambda: not (first.root / "fuse").exists(), "the kill")
    here, other = (second, first) if operation["state"] == "done" else (first, second)
    here.wait_until(lambda: power_of(here, vm) == "running" and not power_of(other, vm), "the VM to be on one node")
    wait_until_in_sync(first, vm)
    here.wait_until(
        lambda: sorted(row["role"] for row in copies(first, vm).values()) == ["primary", "secondary"], "the roles"
    )


@pytest.mark.parametrize("point", REMOVE_FAILPOINTS)
def test_killed_process_deletes_its_copy_afterwards(pair: Pair, vm: str, point: str) -> None:
    first, second = pair.values()
    prepare(first, vm)
    wait_until_in_sync(first, vm)
    (second.root / "fuse").write_text(point)
    assert wait_for_end(first, first.call("DELETE", f"/v1/vms/{vm}/replicas"))["state"] == "done"
    second.wait_until(lambda: not copies(second, vm) and not disks_of(second, vm), "the copies to be deleted")
    assert not (second.root / "fuse").exists()


@pytest.mark.parametrize("point", RECONNECT_FAILPOINTS)
def test_split_copies_are_connected_after_one_was_chosen(pair: Pair, vm: str, point: str) -> None:
    first, second = pair.values()
    prepare(first, vm)
    wait_until_in_sync(first, vm)
    separate(vm)
    first.wait_until(lambda: {row["connection"] for row in copies(first, vm).values()} == {"off"}, "the split brain")
    assert first.call("POST", "/v1/replicas/reconnect", {"vm": vm, "discard": "n1"})["code"] == "replica-in-use"
    (second.root / "fuse").write_text(point)
    first.call("POST", "/v1/replicas/reconnect", {"vm": vm, "discard": "n2"})
    wait_until_in_sync(first, vm)
    assert not (second.root / "fuse").exists()
    assert power_of(first, vm) == "running"


def separate(vm: str) -> None:
    """Let both copies be written while they are not connected."""
    with resource_of(vm).edit() as resource:
        resource.cut = True
    with resource_of(vm).edit() as resource:
        for node in resource.copies:
            resource.begin_generation(node)
        resource.cut = False


def test_other_node_takes_vm_over_when_its_host_fails(start_node: StartNode) -> None:
    nodes = start_voters(start_node, 3)
    first, second = nodes["n1"], nodes["n2"]
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    vm = run_vm(nodes)
    assert wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/replicas", target="n2"))["state"] == "done"
    wait_until_in_sync(first, vm)
    assert second.call("POST", f"/v1/vms/{vm}/replicas/promote", {})["code"] == "node-answers"
    old_node = lose_power(first, vm)
    answer = request_until_accepted(second, f"/v1/vms/{vm}/replicas/promote")
    assert wait_for_end(second, answer)["state"] == "done"
    assert power_of(second, vm) == "running"
    nodes["n1"] = first = start_node("n1", again=True)
    second.wait_until(lambda: not power_of(first, vm), "the VM's domain to be removed from the host that has failed")
    wait_until_in_sync(second, vm)
    assert {node: row["role"] for node, row in copies(second, vm).items()} == {"n1": "secondary", "n2": "primary"}
    assert second.call("GET", f"/v1/vms/{vm}")["node"] == "n2"
    assert not resource_of(vm).read().copies[old_node].primary


@pytest.mark.parametrize("takeover_point", TAKEOVER_FAILPOINTS)
def test_protected_vm_fails_over_after_kills_of_both_agents(start_node: StartNode, takeover_point: str) -> None:
    """The VM's node is also the leader of Raft, and the settings switch failover on."""
    start = partial(start_node, GIRGINOSVM_HA_VM_LIVE="true", GIRGINOSVM_STALE_AFTER="10s")
    nodes = start_voters(start, 3)
    first, second, third = nodes.values()
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    vm = run_vm(nodes)
    wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/replicas", target="n2"))

    def wait_for_protection(expected: bool) -> None:
        third.wait_for(f"/v1/vms/{vm}/ha/explanation?fresh=1", lambda reply: reply["facts"]["protected"] == expected)

    for point in PROTECTION_FAILPOINTS[1::2]:
        wait_for_protection(True)
        (first.root / "fuse").write_text(point)
        third.call("POST", f"/v1/vms/{vm}/ha/pause", {})
        first.wait_until(lambda: not (first.root / "fuse").exists(), "the kill")
        wait_for_protection(False)
        assert not third.call("POST", f"/v1/admin/ha/vm/{vm}/drill")["would_fail_over"]
        third.call("POST", f"/v1/vms/{vm}/ha/resume", {})
    wait_for_protection(True)
    third.wait_until(lambda: count_reported_voters(third) == 3, "the leader's report of the voters")
    (second.root / "fuse").write_text(takeover_point)
    old_node = lose_power(first, vm)
    history = third.wait_for("/v1/ha/history", lambda reply: any(row["running_at"] for row in reply["items"]))
    assert (history["items"][0]["action"], power_of(second, vm)) == ("failover", "running")
    assert third.call("GET", "/v1/admin/ha/vm/flaps")["items"][0]["failovers"] == 1
    assert third.call("GET", "/v1/ha/summary?window=1h")["stale_after_s"] == 10
    assert not (second.root / "fuse").exists()
    first = start("n1", again=True)
    second.wait_until(lambda: not power_of(first, vm), "the VM's domain to be removed from the host that has failed")
    wait_until_in_sync(second, vm)
    assert [copy.primary for copy in resource_of(vm).read().peers(old_node)] == [True]
    assert not resource_of(vm).read().copies[old_node].primary
    resource_of(vm).path.unlink()


def count_reported_voters(node: Node) -> int:
    with closing(sqlite.open_reader(node.root / "var/lib/girginosvm/db/state.db")) as reader:
        return len(sqlite.fetch_all(reader, "SELECT member FROM member_vote ORDER BY member"))


def resource_of(vm: str) -> ReplicaLink:
    """The connection of a VM's copies. ``run_pair`` gives its nodes a temporary directory of their own."""
    name, directory = f"girginosvm-replica-{vm}.json", Path(tempfile.gettempdir())
    (path,) = (*directory.glob(name), *directory.glob(f"gvm-*/{name}"))
    link = ReplicaLink(vm)
    link.path = path
    return link


def lose_power(node: Node, vm: str) -> str:
    """Stop a node with its VM and its DRBD. Returns the node's id."""
    node.stop()
    FakeDomains(host_of(node)).kill(vm, reason="crashed")
    with resource_of(vm).edit() as resource:
        (name,) = (name for name, copy in resource.copies.items() if copy.primary)
        resource.copies[name].up = False
    return name


def test_vm_that_moves_refuses_other_moves(pair: Pair, vm: str) -> None:
    first = pair["n1"]
    host_of(first).delay("migrations.send", 60_000)
    answer = migrate(first, vm)
    for path in ("migrate", "replicas"):
        assert first.call("POST", f"/v1/vms/{vm}/{path}", {})["code"] == "vm-migrating"
    assert first.call("POST", f"/v1/vms/{vm}/migrate", {"pool": "default"})["code"] == "vm-migrating"
    first.call("POST", f"/v1/vms/{vm}/migrate-cancel", {})
    assert wait_for_end(first, answer)["state"] == "failed"
    host_of(first).delay("migrations.send", 0)


def test_standby_node_is_removed_when_the_node_of_its_vm_has_confirmed_the_own_copy(tmp_path: Path) -> None:
    with run_pair(tmp_path) as pair:
        first, second = pair.values()
        vm = run_vm(pair)
        assert prepare(first, vm)["state"] == "done"
        wait_until_in_sync(second, vm)
        assert first.request("GET", "/v1/replicas/checks")[0] == 403  # only nodes may ask
        assert second.call("GET", "/v1/membership/members/n2/parting")["refused"] == ""
        assert first.call("DELETE", "/v1/membership/members/n2", {})["name"] == "n2"

"""Agents are killed while replicated disks change and while uplinks are watched. The hosts are fake."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from girginosvm.core.clock import SystemClock
from girginosvm.core.host.leases import OFFER_MS
from girginosvm.core.host.selftest_names import DRILL_VM
from girginosvm.hypervisor.fake.leases import LEASE_DIRECTORY
from girginosvm.hypervisor.lease.files import LeaseFiles
from girginosvm.state import sqlite
from tests.integration.test_replicas import failpoints, prepare, resource_of, wait_until_in_sync
from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.vm_pair import (
    Pair,
    disks_of,
    host_of,
    power_of,
    request_until_accepted,
    run_pair,
    run_vm,
    wait_for_end,
)

GROW_FAILPOINTS = failpoints("replicas.make_room", "replicas.grow")
ADD_FAILPOINTS = failpoints("replicas.activate_disk")
DISK_CHANGE_FAILPOINTS = (*GROW_FAILPOINTS, *ADD_FAILPOINTS)
UPLINK_FAILPOINTS = failpoints("bridges.lost_uplinks")
OFFER_FAILPOINTS = failpoints("leases.offer")
DRILL_FAILPOINTS = failpoints("replicas.compare", "replicas.erase_signature")
GIB = 1 << 30


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    with run_pair(tmp_path_factory.mktemp("nodes")) as nodes:
        yield nodes


def run_replicated_vm(pair: Pair, **options: object) -> str:
    vm = run_vm(pair, **options)
    assert prepare(pair["n1"], vm)["state"] == "done"
    wait_until_in_sync(pair["n1"], vm)
    return vm


@contextmanager
def killed_at(node: Node, point: str) -> Iterator[None]:
    """Kill the agent of a node at a failpoint, and wait for that at the end of the block."""
    killed = len(node.killed)
    (node.root / "fuse").write_text(point)
    yield
    node.wait_until(lambda: len(node.killed) > killed, f"the kill at {point}")


@pytest.mark.parametrize("point", GROW_FAILPOINTS)
def test_disk_grows_on_both_nodes_after_a_kill(pair: Pair, point: str) -> None:
    """The standby node makes room, and the VM's node lets the disk grow."""
    first, vm = pair["n1"], run_replicated_vm(pair, disk_gb=1)
    with killed_at(pair["n2" if "make_room" in point else "n1"], point):
        operation = wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/disks/resize", size_gb=2))
        assert operation["state"] == "done", operation
    (disk,) = first.call("GET", f"/v1/vms/{vm}")["disks"]
    assert (disk["size_gb"], host_of(first).section("device_sizes")[disk["path"]]) == (2, 2 * GIB)
    assert [list(copy.sizes.values()) for copy in resource_of(vm).read().copies.values()] == [[2 * GIB]] * 2
    wait_until_in_sync(first, vm)
    assert power_of(first, vm) == "running"


@pytest.mark.parametrize("point", ADD_FAILPOINTS)
def test_disk_is_added_once_on_both_nodes_after_a_kill(pair: Pair, point: str) -> None:
    first, vm = pair["n1"], run_replicated_vm(pair)
    with killed_at(first, point):
        operation = wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/disks", size_gb=1))
        assert operation["state"] == "done", operation
    _, added = first.call("GET", f"/v1/vms/{vm}")["disks"]
    assert first.host_state()["domains"][vm]["live"]["disks"][1]["path"] == added["path"]
    assert [(len(copy.sizes), copy.new_disks) for copy in resource_of(vm).read().copies.values()] == [(2, [])] * 2
    first.wait_until(lambda: [len(disks_of(node, vm)) for node in pair.values()] == [2, 2], "two volumes on each node")
    wait_until_in_sync(first, vm)
    assert power_of(first, vm) == "running"


@pytest.mark.parametrize("point", UPLINK_FAILPOINTS)
def test_loss_and_return_of_an_uplink_are_reported_after_a_kill(pair: Pair, point: str) -> None:
    first, second = pair.values()
    bridge = f"br-lan{UPLINK_FAILPOINTS.index(point)}"
    first.call_ok("POST", "/v1/networks", {"name": bridge, "bridge": bridge, "kind": "bridge"})
    vm = run_replicated_vm(pair, network=bridge)
    with killed_at(first, point), host_of(first).edit("lost_uplinks") as lost:
        lost[bridge] = True
    first.wait_until(lambda: reported_losses(second) == [bridge], "the report of the loss")
    with killed_at(first, point), host_of(first).edit("lost_uplinks") as lost:
        lost.clear()
    first.wait_until(lambda: not reported_losses(second), "the report that the uplink is back")
    assert power_of(first, vm) == "running"


@pytest.mark.parametrize("point", OFFER_FAILPOINTS)
def test_offer_is_made_and_withdrawn_after_a_kill(start_node: StartNode, point: str) -> None:
    """Fails if an agent that starts without a leader makes no offer, or keeps it when the link is back."""
    nodes = start_voters(start_node, 3)
    first, *others = nodes.values()
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    first.call("POST", "/v1/networks", {"name": "lan", "bridge": "br-lan", "kind": "bridge"})
    vm = run_vm(nodes, network="lan")
    wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/replicas", target="n2"))
    first.call("POST", "/v1/ha/arm", {})
    first.wait_for(f"/v1/vms/{vm}/ha/explanation", lambda reply: reply["facts"]["protected"])
    files = LeaseFiles(Path(host_of(first).path).with_name(LEASE_DIRECTORY))
    for node in others:
        node.pause()
    with killed_at(first, point), host_of(first).edit("lost_uplinks") as lost:
        lost["br-lan"] = True
    killed_ms = SystemClock().monotonic_ms()
    first.wait_until(lambda: files.offers().get(vm, 0) > killed_ms + OFFER_MS, "the offer of the new agent")
    with host_of(first).edit("lost_uplinks") as lost:
        lost.clear()
    first.wait_until(lambda: not files.offers(), "the end of the offer")
    for node in others:
        node.resume()
    for node in nodes.values():
        node.stop()
    resource_of(vm).path.unlink()


def reported_losses(node: Node) -> list[str]:
    with closing(sqlite.open_reader(node.root / "var/lib/girginosvm/db/state.db")) as reader:
        return [row["bridge"] for row in sqlite.fetch_all(reader, "SELECT bridge FROM lost_uplink ORDER BY bridge")]


@pytest.mark.parametrize("point", [*DRILL_FAILPOINTS, "agent/guest_probes.ask_agent:before"])
def test_drill_passes_and_leaves_nothing(pair: Pair, point: str) -> None:
    vm = run_replicated_vm(pair)
    node, depth = (pair["n1"], "compare") if "compare" in point else (pair["n2"], "boot")
    (node.root / "fuse").write_text(point)
    answer = request_until_accepted(pair["n1"], f"/v1/vms/{vm}/drills", depth=depth)
    assert wait_for_end(pair["n1"], answer)["state"] == "done"
    assert not (node.root / "fuse").exists()
    assert not [name for kind in ("volumes", "domains") for name in host_of(node).section(kind) if DRILL_VM in name]

"""`net test` and `node interface` from the command line, on three nodes with fake hosts and a VM."""

from __future__ import annotations

import subprocess
import sys

import pytest

from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.host_network.interface import HostNetworking
from tests.support.driver_failpoints import failpoint_names
from tests.support.node_cluster import run_nodes, start_voters
from tests.support.node_processes import REPO, create_qcow2

HOST_NETWORK_FAILPOINTS = tuple(f"agent/{name}" for name in failpoint_names(HostNetworking, "networking"))


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with run_nodes(tmp_path_factory.mktemp("host-network")) as start_node:
        nodes = start_voters(start_node, 3)
        first = nodes["n1"]
        first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
        first.call("POST", "/v1/networks", {"name": "tagged", "bridge": "br-tagged", "vlan": 100})
        first.call("POST", "/v1/vms", {"name": "web", "image": "tiny", "node": "n2", "network": "tagged"})
        first.wait_for("/v1/vms/web", lambda vm: vm["state"] == "running")
        yield nodes


def run(nodes, line, *, succeeds=True):
    command = [sys.executable, "-m", "girginosvm", *line.split(), "--root", nodes["n1"].root]
    done = subprocess.run(command, cwd=REPO, capture_output=True, text=True, timeout=300, check=False)
    print(line, done.stdout, done.stderr, sep="\n")
    assert (done.returncode == 0) == succeeds
    return " ".join((done.stdout + done.stderr).split())


def set_switch(node, **values):
    with FakeHostState(node.root / "var/lib/girginosvm/fake-host.json").edit("switch") as switch:
        switch.clear()
        switch.update(values)


def devices(nodes, name, field):
    items = nodes["n1"].call("GET", "/v1/network-devices")["items"]
    return {item["node"]: item[field] for item in items if item["name"] == name}


def test_network_test_names_the_node_whose_switch_port_is_too_narrow(nodes):
    assert "n3 eth2 card yes 10000" in run(nodes, "node interfaces -f table")
    assert "n2 198.51.100.1 ok" in run(nodes, "net test -f table")
    set_switch(nodes["n3"], largest_bytes=1400)
    output = run(nodes, "net test tagged -f table", succeeds=False)
    set_switch(nodes["n3"])
    assert "n1 n2 ok 1500 1500 tagged n1 n3 too-small 1400 1500" in output


def test_refusal_of_one_host_is_foreseen_and_changes_none(nodes):
    set_switch(nodes["n3"], unmanaged=["eth1"])
    line, reason = "node interface set bond0 --bond eth0,eth1 --all", "n3 cannot make this change: NetworkManager"
    outputs = run(nodes, f"{line} --dry-run"), run(nodes, line, succeeds=False)
    set_switch(nodes["n3"])
    assert all(reason in output for output in outputs)
    assert "none of these hosts has a device bond0" in run(nodes, "node interface delete bond0 --all", succeeds=False)


def test_dry_run_says_for_each_host_which_address_moves(nodes):
    output = run(nodes, "node interface set bond0 --bond eth0,eth1 --all --dry-run -f table")
    assert [name for name in nodes if f"on {name}, 198.51.100.10/24 moves from eth0 to bond0" in output] == list(nodes)


def test_run_stops_at_the_host_that_undoes_its_change_and_continues_after_the_repair(nodes):
    first = nodes["n1"]
    for node in nodes.values():
        set_switch(node, largest_bytes=1500)
    line = "node interface set bond1 --bond eth1,eth2 --mtu 9000 --replication-address 10.20.0.11/24 --all"
    assert "undone: packets of 9000 bytes do not reach" in run(nodes, line, succeeds=False)
    assert len(devices(nodes, "bond1", "mtu")) == 1
    for node in nodes.values():
        set_switch(node)
    first.call("POST", "/v1/host-run/resume", {})
    first.wait_for("/v1/host-run", lambda status: status["state"] == "done")
    assert devices(nodes, "bond1", "ports") == {name: ["eth1", "eth2"] for name in nodes}
    found = {node["name"]: node["replication_address"] for node in first.call("GET", "/v1/nodes")["items"]}
    assert found == {"n1": "10.20.0.11", "n2": "10.20.0.12", "n3": "10.20.0.13"}
    vm = first.call("GET", "/v1/vms/web")
    assert (vm["node"], vm["state"]) == ("n2", "running")
    assert run(nodes, f"{line} --dry-run -f table").count("nothing to do") == 3
    taken = "node interface set bond1 --replication-address 10.20.0.11/24 --node n3"
    assert "n1 has the address 10.20.0.11 already" in run(nodes, taken, succeeds=False)
    run(nodes, "node interface delete bond1 --node n3")
    assert devices(nodes, "eth1", "addresses") == {"n1": [], "n2": [], "n3": ["10.20.0.13/24"]}


@pytest.mark.parametrize("point", HOST_NETWORK_FAILPOINTS)
def test_killed_agent_leaves_the_old_network_or_the_new_one(nodes, point):
    first, node, old = nodes["n1"], nodes["n3"], devices(nodes, "eth0", "mtu")["n3"]
    killed = len(node.killed)
    (node.root / "fuse").write_text(point)
    body = {"mtu": old + 1, "nodes": ["n3"]}
    first.wait_until(lambda: "id" in first.call("POST", "/v1/network-devices/eth0", body), "the start of the run")
    status = first.wait_for("/v1/host-run", lambda status: status["state"] in ("done", "stopped"))
    assert len(node.killed) == killed + 1
    if point.endswith(("begin:after", "save:before")):
        assert (status["code"], devices(nodes, "eth0", "mtu")["n3"]) == ("interface-undone", old)
        first.call("POST", "/v1/host-run/resume", {})
    first.wait_for("/v1/host-run", lambda status: status["state"] == "done")
    assert devices(nodes, "eth0", "mtu")["n3"] == old + 1
    assert not node.host_state()["host_network"]["unfinished"]

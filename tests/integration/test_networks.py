"""Networks and firewalls on two nodes: a join brings them along, and crashes lose nothing."""

from __future__ import annotations

import pytest

from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.hypervisor.fake.state import FakeHostState
from tests.support.node_cluster import join, run_nodes
from tests.support.node_processes import create_qcow2

# For each step, a request that reaches it.
REQUESTS = {
    "filter.counters": ("GET", "/v1/vms/web/firewall", None),
    "filter.pin_gateways": (
        "POST",
        "/v1/arpguard/pins",
        {"bridge": "pub", "macs": ["02-00-00-00-00-0A"], "force": True},
    ),
    "filter.meter": ("POST", "/v1/plans/metered/traffic", {"volume_gb": 1}),
    "routing.problem": ("POST", "/v1/vpcs", {"name": "a{n}", "cidr": "10.0.0.0/24"}),
    "routing.apply": ("POST", "/v1/networks", {"name": "b{n}", "bridge": "br{n}"}),
    "routing.existing_taps": ("POST", "/v1/networks", {"name": "f{n}", "bridge": "br{n}"}),
    "routing.answered_addresses": ("POST", "/v1/vms/web/nics/change", {"mac": "auto"}),
    "routing.devices": ("GET", "/v1/network-devices", None),
    "routing.tap_faults": ("POST", "/v1/networks", {"name": "d{n}", "bridge": "br{n}"}),
    "routing.repair_taps": ("POST", "/v1/networks", {"name": "e{n}", "bridge": "br{n}"}),
    "neighbours.announce": ("POST", "/v1/vms/web/arp-flush", {}),
    "neighbours.forget": ("POST", "/v1/vms/web/arp-flush", {}),
    "neighbours.probe": ("POST", "/v1/leases/sync", {}),
    "domains.guest_addresses": ("POST", "/v1/leases/sync", {}),
    "neighbours.advertise": ("POST", "/v1/vms", {"name": "c{n}", "image": "tiny", "network": "pub"}),
}
NETWORK_FAILPOINTS = tuple(f"agent/{step}:{side}" for step in REQUESTS for side in ("before", "after"))


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    """The second node has joined with a VM in a routed network of its own."""
    with run_nodes(tmp_path_factory.mktemp("networks")) as start_node:
        first, second = start_node("n1"), start_node("n2").ready()
        second.upload_image("tiny", create_qcow2(second.root / "tiny.qcow2"))
        document = "- {name: pub, bridge: br-pub, cidr: 203.0.113.8/29, cidr6: '2001:db8::/56', slaac: yes, node: n2}"
        for path, body in (
            ("networks/import", {"document": document}),
            ("security-groups", {"name": "ssh", "document": "[{protocol: tcp, ports: 22}]"}),
            ("vms", {"name": "web", "image": "tiny", "network": "pub", "address6": "2001:db8:0:7::/64"}),
            ("vms/web/firewall", {"groups": ["ssh"]}),
        ):
            second.call_ok("POST", f"/v1/{path}", body)
        second.wait_for("/v1/vms/web", lambda vm: vm["state"] == "running")
        join(second, first.ready(), "n2", confirm=True)
        first.wait_for("/v1/vms/web", lambda vm: vm.get("state") == "running")
        yield first, second


def test_vm_joins_with_its_addresses_and_its_firewall(nodes):
    first, _ = nodes
    assert first.call("GET", "/v1/vms/web")["addresses"] == ["203.0.113.8", "2001:db8:0:7::/64"]
    network = first.call("GET", "/v1/networks/pub")
    assert (network["kind"], network["node"], network["firewall"], network["slaac"]) == ("routed", "n2", "locked", True)
    assert first.wait_for("/v1/vms/web/firewall", lambda answer: answer["state"] == "active")["preset"] == "ssh-only"
    assert first.call("POST", "/v1/leases/repair", {})["complete"]


def test_bridge_without_a_card_is_reported_for_each_node(nodes):
    first, second = nodes
    with FakeHostState(first.root / "var/lib/girginosvm/fake-host.json").edit("bridges") as bridges:
        bridges["vmbr0"] = {"name": "vmbr0", "up": True, "ports": ["eth0"]}
    first.call("POST", "/v1/networks", {"name": "lan", "bridge": "vmbr0"})
    second.wait_for("/v1/networks/lan", lambda network: "id" in network)
    answer = first.call("GET", "/v1/network-devices")
    assert (answer["without_card"], answer["unknown"]) == ([{"network": "lan", "bridge": "vmbr0", "node": "n2"}], [])
    assert {item["node"] for item in first.call("GET", "/v1/network-devices?node=n2")["items"]} == {"n2"}
    for node, is_warned in ((first, False), (second, True)):
        assert ("vmbr0 has no network card" in str(node.call("GET", "/v1/doctor")["checks"])) == is_warned


@pytest.mark.parametrize("point", NETWORK_FAILPOINTS)
def test_request_completes_after_kill(nodes, point):
    node, number = nodes[1], NETWORK_FAILPOINTS.index(point)
    method, path, body = REQUESTS[point.removeprefix("agent/").partition(":")[0]]
    body = body and {name: value.format(n=number) if isinstance(value, str) else value for name, value in body.items()}
    tap = tap_name(node.call("GET", "/v1/vms/web")["id"], 0)
    if "meter" in point:
        node.call("POST", "/v1/plans", {"name": "metered", "vcpu": 1, "memory_mb": 64}, key="metered")
    killed = len(node.killed)
    (node.root / "fuse").write_text(point)
    if "repair_taps" in point:
        # The agent waits for the lock of this file, so no request may be sent inside the block.
        with FakeHostState(node.root / "var/lib/girginosvm/fake-host.json").edit("taps") as faults:
            faults[tap] = "it is down"
    answer = node.call_ok(method, path, body, key=f"k{number}" * (method == "POST"))
    node.wait_until(lambda: len(node.killed) > killed, point)
    if "operation" in answer:
        node.wait_for(f"/v1/operations/{answer['operation']}", lambda operation: operation["state"] == "done")
    assert node.wait_for("/v1/vms/web/firewall", lambda answer: answer["state"] == "active")["preset"] == "ssh-only"

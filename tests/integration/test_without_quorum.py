"""What a host does that boots while the other nodes are unreachable. Real processes on fake hosts."""

from __future__ import annotations

import json

from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.state import FakeHostState
from tests.integration.test_center_certificate import run_cli
from tests.integration.test_frozen_vms import say
from tests.support.node_cluster import StartNode, join, start_voters, wait_for_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.vm_pair import host_of, run_vm

OVERRIDE_FAILPOINTS = ("agent/start-without-quorum.rename:before", "agent/start-without-quorum.rename:after")


def power_states(node: Node) -> list[str]:
    return [domain["power"] for domain in node.host_state()["domains"].values()]


def test_one_of_two_voters_starts_its_vms_without_quorum_after_boot(start_node: StartNode) -> None:
    nodes = start_voters(start_node, 2)
    node = nodes["n1"]
    node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    vm = str(node.call("POST", "/v1/vms", {"name": "web", "image": "tiny", "memory_mb": 256, "node": "n1"})["vm"])
    node.wait_for(f"/v1/vms/{vm}", lambda answer: answer["state"] == "running")
    for running_node in nodes.values():
        running_node.stop()
    host = FakeHostState(node.root / "var/lib/girginosvm/fake-host.json")
    FakeDomains(host).kill(vm, reason="")  # libvirt keeps no reason over a reboot
    for section_name in ("bridges", "guards"):
        with host.edit(section_name) as section:
            section.clear()
    rebooted = start_node("n1", again=True)
    rebooted.wait_until(lambda: power_states(rebooted) == ["running"], "the VM to run")
    assert not rebooted.call("GET", "/v1/membership")["quorum"]


def test_one_of_three_voters_starts_its_vms_without_quorum_only_when_it_is_told_to(start_node: StartNode) -> None:
    nodes = start_voters(start_node, 3)
    nodes["n1"].upload_image("tiny", create_qcow2(nodes["n1"].root / "tiny.qcow2"))
    vm = run_vm(nodes, name="web")
    assert json.loads(say(nodes["n1"], "node start-waiting-vms --yes -f json"))["vms"] == []
    for running_node in nodes.values():
        running_node.stop()
    FakeDomains(host_of(nodes["n1"])).kill(vm, reason="")
    node = start_node("n1", again=True)

    def wait_for_the_wait() -> None:
        node.wait_for("/v1/host/vms", lambda reply: [each["waits_for_quorum"] for each in reply["items"]] == [True])

    wait_for_the_wait()
    for line in ("vm local -f table", "doctor -f table", "quorum -f table"):
        text = say(node, line).lower()
        assert all(part in text for part in ("waiting for a quorum on this host: web", "node start-waiting-vms")), text
    assert "will run twice" in say(node, "node start-waiting-vms --dry-run -f table")
    assert "needs confirmation" in say(node, "node start-waiting-vms")
    assert node.call("POST", "/v1/host/waiting-vms/start", {})["code"] == "confirm-missing"
    for point in OVERRIDE_FAILPOINTS:  # an agent that ends before it has noted the request starts nothing
        (fuse := node.root / "fuse").write_text(point)
        node.wait_until(
            lambda fuse=fuse: not fuse.exists() or not say(node, "node start-waiting-vms --yes"), "the kill"
        )
        wait_for_the_wait()
    assert power_states(node) == ["stopped"]
    assert json.loads(run_cli(node, "node", "start-waiting-vms", "--yes", "-f", "json").stdout)["vms"] == ["web"]
    node.wait_until(lambda: power_states(node) == ["running"], "the VM to run")

    start_node("n2", again=True)
    events = node.wait_for("/v1/events?filter=kind=node.started-without-quorum", lambda reply: len(reply["items"]) == 2)
    assert all(event["text"].endswith("without a quorum: web") for event in events["items"])


def test_user_can_sign_in_to_read_without_quorum(start_node: StartNode) -> None:
    first, second = start_node("n1").ready(), start_node("n2").ready()
    join(second, first, "n2")
    wait_for_voters(second, 2)
    account = {"email": "ada@example.org", "password": "a long enough password"}
    second.call("POST", "/v1/users", {**account, "must_change": False})
    first.wait_for("/v1/users", lambda reply: "ada@example.org" in {user["email"] for user in reply["items"]})
    second.stop()
    first.wait_for("/v1/membership", lambda reply: not reply["quorum"])
    assert first.call("POST", "/v1/auth/login", account)["role"] == "viewer"

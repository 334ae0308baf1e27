"""Alerts in clusters of real processes: a lost leader, a crashed VM, and a finding of `doctor`."""

import pytest

from girginosvm.core.host.host_types import PowerState
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.state import FakeHostState
from tests.support.node_cluster import membership, run_nodes, start_voters
from tests.support.node_processes import create_qcow2


@pytest.fixture
def start(tmp_path):
    with run_nodes(tmp_path) as start_node:
        yield start_node


def run_vm(node, tmp_path, /, **options):
    node.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
    node.wait_until(lambda: "vm" in node.call("POST", "/v1/vms", {"name": "web", "image": "tiny", **options}), "space")
    return node.wait_for("/v1/vms/web", lambda vm: vm.get("state") == "running")


def wait_for_alert(node):
    (alert,) = node.wait_for("/v1/alerts", lambda answer: answer["items"])["items"]
    return alert


def series(nodes, name):
    lines = [line for node in nodes for line in node.get_bytes("/metrics")[1].decode().splitlines()]
    return [line for line in lines if line.startswith(f"girginosvm_{name}{{")]


def test_lost_leader_is_one_alert_that_keeps_its_id_under_the_next_leaders(start, tmp_path):
    nodes = start_voters(start, 3)
    lost_name = membership(nodes["n1"])["leader"]
    run_vm(nodes["n1"], tmp_path, node=lost_name)
    nodes["n1"].call("PATCH", "/v1/alert-rules/node-unreachable", {"delay": "2s"})
    lost = nodes.pop(lost_name)
    first, second = nodes.values()
    first.wait_for("/v1/alert-rules", lambda answer: answer["items"][0]["changed"])
    lost.pause()
    alert = wait_for_alert(first)
    assert (alert["rule"], alert["text"]) == ("node-unreachable", f"node {lost_name} is unreachable; VMs on it: 1")
    first.wait_until(lambda: len(series(nodes.values(), "alert")) == 1, "the alert in /metrics")
    assert ['state="unknown"' in line for line in series(nodes.values(), "vm_state")] == [True]

    for node in (first, second):
        node.kill("raft")
        node.kill("agent")
    second.wait_until(lambda: second.call("POST", f"/v1/alerts/{alert['id'][:8]}/ack", {}).get("state"), "a leader")
    assert [(each["id"], each["state"]) for each in second.call("GET", "/v1/alerts")["items"]] == [
        (alert["id"], "acknowledged")
    ]
    lost.resume()
    lost.wait_for(f"/v1/alerts/{alert['id']}", lambda answer: answer.get("state") in ("recovering", "ended"))


def test_vm_that_crashes_and_is_started_again_raises_an_alert(start, tmp_path):
    node = start("only").ready()
    vm = run_vm(node, tmp_path)
    node.call("PATCH", "/v1/alert-rules/vm-crashed", {"delay": "0"})
    domains = FakeDomains(FakeHostState(node.root / "var/lib/girginosvm/fake-host.json"))
    domains.kill(vm["id"], power=PowerState.CRASHED, reason="crashed")
    node.kill("agent")  # it does not hear of a change that another process makes to its fake host
    assert wait_for_alert(node)["text"] == "VM web has crashed, and was started again"


@pytest.mark.soak
def test_critical_finding_of_a_follower_starts_and_ends_an_alert(start, tmp_path):
    first, second = start_voters(start, 3)["n1"], tmp_path / "n2/var/lib/girginosvm/images"
    run_vm(first, tmp_path, node="n2")
    first.call("PATCH", "/v1/alert-rules/doctor", {"delay": "0"})
    (image,) = second.glob("*.qcow2")
    hidden = image.rename(tmp_path / "image")
    alert = wait_for_alert(first)
    assert (alert["rule"], alert["text"]) == ("doctor", "node n2: the file of 1 image is missing on this node: tiny")
    hidden.rename(image)
    first.wait_for(f"/v1/alerts/{alert['id']}", lambda answer: answer["state"] != "active")


def test_list_is_outdated_while_the_node_has_no_leader(start):
    """Fails if the list of alerts does not become outdated while the two other voters are paused, or is not current
    before and afterwards. Each wait lasts at most 90 s."""
    first, *others = start_voters(start, 3).values()
    first.wait_for("/v1/alerts", lambda answer: answer["outdated"] is False)
    for node in others:
        node.pause()
    first.wait_for("/v1/alerts", lambda answer: answer["outdated"])
    for node in others:
        node.resume()
    first.wait_for("/v1/alerts", lambda answer: answer["outdated"] is False)

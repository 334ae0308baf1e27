"""What a node knows about its VMs and their disks is not lost when it joins a cluster."""

from __future__ import annotations

import shutil

import pytest

from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.crash_cases import create_running_vm, create_stopped_vm
from tests.support.node_cluster import StartNode, create_join_token, join, request_join, wait_for_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.vm_pair import disks_of, host_of, power_of, request_until_accepted, wait_for_end


@pytest.fixture
def nodes(start_node: StartNode) -> tuple[Node, Node]:
    """Two clusters of one node. The second one has the image ``tiny``."""
    center, node = start_node("n1"), start_node("n2")
    node.ready().upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    return center.ready(), node


def test_join_is_refused_while_a_clone_is_being_copied(nodes: tuple[Node, Node]) -> None:
    center, node = nodes
    vm = create_running_vm(node)
    host_of(node).delay("snapshots.export", 600_000)
    clone = node.call("POST", f"/v1/vms/{vm}/clone", {"name": "copy"})["vm"]
    node.wait_until(lambda: disks_of(node, clone), "the copy to begin")
    status, answer = request_join(node, center, create_join_token(center), confirm=True)
    assert status == 409, answer


def test_vm_whose_disk_is_missing_does_not_start_after_a_join(nodes: tuple[Node, Node]) -> None:
    center, node = nodes
    vm = create_stopped_vm(node)
    with host_of(node).edit("volumes") as volumes:  # its file system is not mounted
        volumes.clear()
    assert wait_for_end(node, node.call("POST", f"/v1/vms/{vm}/start", {}))["problem"]["code"] == "volume-lost"
    join(node, center, "n2", confirm=True)
    center.wait_for(f"/v1/vms/{vm}", lambda reply: "state" in reply)
    started = wait_for_end(center, request_until_accepted(center, f"/v1/vms/{vm}/start"))
    assert (started["state"], disks_of(node, vm)) == ("failed", [])


def test_image_cannot_be_removed_while_an_adopted_linked_clone_needs_it(
    nodes: tuple[Node, Node], start_node: StartNode
) -> None:
    """The steps of "Join as a new node" in docs/repair/recovery.md."""
    center, node = nodes
    center.upload_image("tiny", node.root / "tiny.qcow2")
    join(node, center, "n2", confirm=True)
    body = {"name": "web", "image": "tiny", "node": "n2"}
    center.wait_until(lambda: "vm" in center.call("POST", "/v1/vms", body), "space on n2")
    vm = center.wait_for("/v1/vms/web", lambda reply: reply["state"] == "running")["id"]
    center.call("POST", "/v1/membership/drain", {"node": "n2", "keep_vms": True})  # in place of a third node
    wait_for_voters(center, 1)
    node.stop()
    for name in ("db", "raft", "pki"):
        shutil.rmtree(node.root / "var/lib/girginosvm" / name)
    center.wait_until(lambda: "name" in center.call("DELETE", "/v1/membership/members/n2", {"lost": True}), "removal")
    join(start_node("n2", again=True).ready(), center, "n2", confirm=True)
    center.wait_for("/v1/vms?foreign=true", lambda reply: any(each["id"] == vm for each in reply["items"]))
    assert wait_for_end(center, center.call("POST", f"/v1/vms/{vm}/adopt", {"name": "web"}))["state"] == "done"
    status, answer = center.request("DELETE", "/v1/images/tiny")
    assert (status, answer.get("code")) == (409, "image-in-use")
    assert wait_for_end(center, center.call("POST", f"/v1/vms/{vm}/snapshots", {"name": "again"}))["state"] == "done"


def test_guest_that_has_shut_down_stays_off_after_a_join(nodes: tuple[Node, Node]) -> None:
    center, node = nodes
    vm = create_running_vm(node)
    FakeDomains(host_of(node)).kill(vm, reason="shutdown")
    node.wait_for(f"/v1/vms/{vm}", lambda reply: reply["state"] == "stopped")
    join(node, center, "n2", confirm=True)
    center.wait_for(f"/v1/vms/{vm}", lambda reply: "state" in reply)
    # The node ends this change only after it has carried out what the join has imported.
    change = request_until_accepted(center, f"/v1/vms/{vm}/settings", vcpu=2)
    assert (wait_for_end(center, change)["state"], power_of(node, vm)) == ("done", "stopped")


def test_draft_of_user_data_is_encrypted_with_the_key_of_the_cluster_after_a_join(nodes: tuple[Node, Node]) -> None:
    center, node = nodes
    vm, draft = create_running_vm(node), {"user_data": "#cloud-config\npassword: in-the-draft\n"}
    node.call("POST", f"/v1/vms/{vm}/cloud-init", draft)
    join(node, center, "n2", confirm=True)
    shown = center.wait_for(f"/v1/vms/{vm}/cloud-init", lambda reply: "draft" in reply)
    assert shown == draft | {"draft": True}
    files = (file for name in ("db", "raft") for file in (center.root / "var/lib/girginosvm" / name).rglob("*"))
    assert not [file for file in files if file.is_file() and b"in-the-draft" in file.read_bytes()]

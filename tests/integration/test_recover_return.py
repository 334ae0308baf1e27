"""After a recovery: lost nodes, and survivors that were not recovered, join the recovered cluster again."""

from __future__ import annotations

import ssl

import pytest

from tests.integration.test_join import port_refuses
from tests.support.node_cluster import StartNode, create_join_token, join, membership, request_join, wait_for_voters
from tests.support.recovery_cluster import (
    PROOF,
    create_token,
    member_id,
    recover,
    recovery_preview,
    request_recovery,
    start_cluster_with_vm,
    start_voting_nodes,
    stop_others,
    token_names,
    wait_for_recovery_notice,
)


def test_lost_node_that_returns_can_start_over(start_node: StartNode) -> None:
    vm, (first, second) = start_cluster_with_vm(start_node, "n1", "n2")
    stop_others(second, first)
    assert [vm_text.partition(" ")[2] for vm_text in recover(second, "n1")["machines_there"]] == ["(n1)"]
    term = membership(second)["term"]
    first = start_node("n1", again=True)
    # It still shows the members before the recovery.
    assert [member["name"] for member in wait_for_recovery_notice(first)["members"]] == ["n1", "n2"]
    status, problem = first.request("POST", "/v1/pools", {"name": "late", "path": "/srv/late"})
    assert (status, problem["code"]) == (409, "member-gone")
    create_token(second, "meanwhile")
    assert membership(second)["term"] == term
    assert [member["name"] for member in membership(second)["members"]] == ["n2"]
    assert second.call("GET", f"/v1/vms/{vm}")["node"] == "n1"  # the records of its VMs are kept
    # It cannot recover on its own, either.
    assert request_recovery(first, "n2", proof=PROOF)[1]["code"] == "member-gone"

    images = set((first.root / "var/lib/girginosvm/images").iterdir())
    first.call("POST", "/v1/membership/leave", {"confirm": True})
    first.wait_for("/v1/membership", lambda answer: len(answer["members"]) == 1 and not answer["problems"])
    first.ready()
    assert images  # the disk of its VM is a linked clone
    assert images <= set((first.root / "var/lib/girginosvm/images").iterdir())
    status, problem = request_join(first, second, create_join_token(second))
    assert (status, problem["code"]) == (409, "join-conflicts")
    assert "girginosvm cluster remove n1 --lost" in problem["detail"]
    assert second.call("DELETE", "/v1/membership/members/n1", {})["code"] == "node-has-machines"
    assert len(second.call("DELETE", "/v1/membership/members/n1", {"lost": True})["lost"]) == 1
    assert second.call("DELETE", "/v1/membership/members/n1", {"lost": True})["code"] == "member-missing"
    join(first, second, "n1")
    wait_for_voters(first, 2)
    first.wait_for("/v1/tokens", lambda answer: "meanwhile" in {item["name"] for item in answer["items"]})


def test_lost_node_rejoins_with_running_vm(start_node: StartNode) -> None:
    vm, (first, second) = start_cluster_with_vm(start_node, "n1", "n2")
    stop_others(second, first)
    recover(second, "n1")
    first = start_node("n1", again=True)
    wait_for_recovery_notice(first)
    vm_events = [event for event in first.host_state()["happened"]["events"] if event[1] == vm]
    old_id = member_id(first, "n1")
    join(first, second, "n1", confirm=True)
    assert member_id(second, "n1") != old_id
    vm_view = second.wait_for(f"/v1/vms/{vm}", lambda answer: answer.get("state") == "running")
    assert vm_view["node"] == "n1"
    assert [event for event in first.host_state()["happened"]["events"] if event[1] == vm] == vm_events
    assert [item["name"] for item in second.call("GET", "/v1/images")["items"]] == ["tiny"]
    assert sorted(item["name"] for item in second.call("GET", "/v1/nodes")["items"]) == ["n1", "n2"]


def test_split_clusters_stay_separate_and_report_it(start_node: StartNode) -> None:
    first, second, third = start_voting_nodes(start_node, 3)
    stop_others(third, first, second)
    recover(third, "n1", "n2")
    first, second = start_node("n1", again=True), start_node("n2", again=True)
    for node in (first, second):
        status = node.wait_for(
            "/v1/membership", lambda answer: any("two clusters" in problem for problem in answer["problems"])
        )
        assert any("n3 was recovered without this node" in problem for problem in status["problems"])
        assert status["parted"] == "n3"
        report = node.call("GET", "/v1/doctor")
        assert (report["verdict"], report["checks"][0]["says"][:31]) == ("fail", "split cluster: n3 was recovered")
        quorum = node.call("GET", "/v1/quorum")
        assert (quorum["quorum"], "two clusters" in quorum["says"]) == (True, True)
    assert "parted" not in membership(third)
    create_token(first, "theirs")
    create_token(third, "ours")
    assert "ours" not in token_names(second)
    assert "theirs" not in token_names(third)
    assert [member["name"] for member in membership(third)["members"]] == ["n3"]
    # The nodes of the old cluster join the recovered one. What they wrote without n3 is lost.
    for node, name in ((first, "n1"), (second, "n2")):
        join(node, third, name)
        node.wait_for("/v1/tokens", lambda answer: "ours" in {item["name"] for item in answer["items"]})
    for node in (first, second, third):
        wait_for_voters(node, 3)
    third.stop()
    create_token(first, "without-it")
    assert "theirs" not in token_names(first)


@pytest.mark.soak
def test_other_survivor_is_told_to_rejoin(start_node: StartNode) -> None:
    """Of three voters and an observer, two voters are lost: a voter and the observer are left."""
    first, second, third = start_voting_nodes(start_node, 3)
    fourth = start_node("n4").ready()
    join(fourth, first, "n4")
    wait_for_voters(fourth, 3)
    # If n4 gets a last entry that n3 lacks, n3 must not recover. So n3 is the one that writes the last entries.
    third.call("POST", "/v1/membership/lead", {"node": "n3", "order": "first"})
    third.wait_for("/v1/membership", lambda cluster: cluster["leader"] == "n3")
    stop_others(third, first, second)
    third.wait_until(lambda: recovery_preview(third)["rejoin"] == ["n4"], "n4 to be reached")
    answer = recover(third, "n1", "n2")
    assert answer["command"] == "girginosvm cluster token create"
    wait_for_recovery_notice(fourth)
    join(fourth, third, "n4")
    assert sorted(member["name"] for member in membership(third)["members"]) == ["n3", "n4"]
    wait_for_voters(fourth, 2)


def test_credentials_of_lost_node_are_invalid(start_node: StartNode) -> None:
    first, second = start_voting_nodes(start_node, 2)
    pki = [node.root / "var/lib/girginosvm/pki" for node in (first, second)]
    old_ca = (pki[1] / "ca.crt").read_bytes()
    assert old_ca == (pki[0] / "ca.crt").read_bytes()
    stop_others(second, first)
    recover(second, "n1")

    def has_only_new_ca() -> bool:
        ca = (pki[1] / "ca.crt").read_bytes()
        return ca != old_ca and ca.count(b"BEGIN CERT") == 1

    second.wait_until(has_only_new_ca, "the new CA to be the only one")
    assert len((pki[1] / "cluster.key").read_text().split()) == 2
    assert len((pki[0] / "cluster.key").read_text().split()) == 1
    third = start_node("n3").ready()
    join(third, second, "n3")  # a cluster of one has no Raft port
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(pki[0] / "server.pem")
    address = next(member["address"] for member in membership(second)["members"] if member["here"])
    assert port_refuses(int(address.rpartition(":")[2]), context)

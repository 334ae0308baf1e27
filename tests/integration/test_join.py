"""Joins nodes into one cluster, with real processes on fake hosts: with VMs, with conflicts, and with a kill at every
failpoint of the join."""

from __future__ import annotations

import base64
import contextlib
import json
import socket
import ssl
from typing import Any

import pytest
from cryptography import x509

from tests.support.crash_cases import create_running_vm, create_vm
from tests.support.node_cluster import StartNode, create_join_token, is_member, join, membership, request_join
from tests.support.node_processes import Node, create_qcow2

# Every step of the joining node: the files that it writes, and what the next start does with them.
JOIN_FAILPOINTS = (
    "agent/join.ready:before",
    "agent/join.ready:after",
    *(f"raft/join.{step}-{part}:before" for part in ("pki", "db", "raft") for step in ("archive", "place")),
    "raft/join.done:before",
)
# While the database is being replaced.
REMOVAL_FAILPOINTS = ("raft/join.place-db:before",)


def change_token(token: str, *, fingerprint: bool) -> str:
    """Return the token with a changed last byte, which is in the fingerprint, or first byte, which is in the secret."""
    data = bytearray(base64.urlsafe_b64decode(token.removeprefix("ops-")))
    data[-1 if fingerprint else 0] ^= 1
    return "ops-" + base64.urlsafe_b64encode(data).decode()


def test_join_token_is_valid_on_center_with_fast_clock(start_node: StartNode) -> None:
    center, node = start_node("n1", module="tests.support.agent_clock_ahead").ready(), start_node("n2").ready()
    status, answer = request_join(node, center, create_join_token(center))
    assert status == 202, answer
    center.wait_until(lambda: is_member(center, "n2"), "n2 to join")
    view = node.wait_for("/v1/membership", lambda reply: reply["cluster"] == answer["cluster"])
    assert "n2" in {member["name"] for member in view["members"] if member["here"]}


def test_three_nodes_join_and_accept_writes(start_node: StartNode) -> None:
    # The setting counts only on the node that creates the cluster.
    event_days = {"n1": "700", "n2": "20", "n3": "400"}
    nodes = {name: start_node(name, GIRGINOSVM_EVENT_DAYS=event_days[name]) for name in ("n1", "n2", "n3")}
    for node in nodes.values():
        node.ready()
    first = nodes["n1"]
    for name in ("n2", "n3"):
        join(nodes[name], first, name)
    for name, node in nodes.items():
        view = node.wait_for("/v1/membership", lambda reply: len(reply["members"]) == 3)
        assert [member["name"] for member in view["members"]] == ["n1", "n2", "n3"]
        assert [member["name"] for member in view["members"] if member["here"]] == [name]
        node.wait_for("/v1/nodes", lambda reply: len(reply["items"]) == 3)
    assert [node.call("GET", "/v1/retention")["event_days"] for node in nodes.values()] == [700] * 3
    nodes["n2"].call("POST", "/v1/retention", {"event_days": 30})
    for node in nodes.values():
        assert node.wait_for("/v1/retention", lambda reply: reply["event_days"] == 30)["operation_days"] == 90
    # A write on one node can be read on the others.
    token = nodes["n3"].call("POST", "/v1/tokens", {"name": "billing", "role": "viewer"})
    for node in nodes.values():
        node.wait_for("/v1/tokens", lambda reply: token["id"] in {row["id"] for row in reply["items"]})


def test_join_keeps_running_vm(start_node: StartNode) -> None:
    first, second = start_node("n1").ready(), start_node("n2").ready()
    for node in (first, second):
        node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
    create_vm(first, name="mail")  # has the same NAT address as the VM on the other host
    vm = create_running_vm(second)
    before = second.call("GET", f"/v1/vms/{vm}")
    events = [event for event in second.host_state()["happened"]["events"] if event[1] == vm]

    status, answer = request_join(second, first, create_join_token(first), rehearse=True)
    assert (status, answer["brings"], answer["conflicts"]) == (200, "1 VM, 1 image", [])
    status, answer = request_join(second, first, create_join_token(first))
    assert (status, answer["code"]) == (409, "join-brings")
    join(second, first, "n2", confirm=True)

    after = first.wait_for(f"/v1/vms/{vm}", lambda reply: reply.get("state") == "running")
    assert {key: before[key] for key in ("name", "generation", "memory_mb")} == {
        key: after[key] for key in ("name", "generation", "memory_mb")
    }
    assert [event for event in second.host_state()["happened"]["events"] if event[1] == vm] == events
    leases = first.call("GET", "/v1/leases")["items"]
    assert [lease["address"] for lease in leases] == ["192.168.196.2"] * 2
    # The VM belongs to the cluster now, so the other node can stop it.
    first.call("POST", f"/v1/vms/{vm}/stop", {"force": True})
    first.wait_for(f"/v1/vms/{vm}", lambda reply: reply["state"] == "stopped")


def test_join_keeps_retained_disks_and_their_image(start_node: StartNode) -> None:
    first, second = start_node("n1").ready(), start_node("n2").ready()
    second.upload_image("tiny", create_qcow2(second.root / "tiny.qcow2"))
    vm = create_running_vm(second)
    second.call("DELETE", f"/v1/vms/{vm}", {"force": True})
    (kept,) = second.wait_for("/v1/disks", lambda reply: reply["items"])["items"]
    join(second, first, "n2", confirm=True)
    (disk,) = first.wait_for("/v1/disks", lambda reply: reply["items"])["items"]
    assert (disk["path"], disk["node"], disk["image"]) == (kept["path"], "n2", "tiny")
    assert first.call("DELETE", "/v1/images/tiny")["code"] == "image-in-use"
    # They stay with the node when it leaves.
    second.call("POST", "/v1/membership/leave", {"confirm": True})
    second.wait_for("/v1/membership", lambda reply: len(reply["members"]) == 1)
    (disk,) = second.wait_for("/v1/disks", lambda reply: reply["items"])["items"]
    assert (disk["path"], disk["image"]) == (kept["path"], "tiny")
    assert second.call("DELETE", "/v1/images/tiny")["code"] == "image-in-use"
    checks = {check["name"]: check for check in second.call("GET", "/v1/doctor")["checks"]}
    assert checks["images"]["state"] == "ok", checks["images"]


def test_join_conflicts_are_reported_first(start_node: StartNode) -> None:
    first, second = start_node("n1").ready(), start_node("n2").ready()
    for node in (first, second):
        node.upload_image("tiny", create_qcow2(node.root / "tiny.qcow2"))
        create_vm(node, name="web", start=False)
    status, answer = request_join(second, first, create_join_token(first), confirm=True)
    assert (status, answer["code"]) == (409, "join-conflicts")
    assert "the cluster already has a VM named web in project default" in answer["detail"]
    assert "192.168.196.2" not in answer["detail"]  # equal addresses on the NAT networks of two hosts are no conflict
    assert not (second.root / "var/lib/girginosvm/join").exists()
    assert [member["name"] for member in membership(first)["members"]] == ["n1"]


def test_join_token_admits_one_node(start_node: StartNode) -> None:
    first, second, third = (start_node(name).ready() for name in ("n1", "n2", "n3"))
    secret = create_join_token(first)
    status, answer = request_join(second, third, secret)  # a node of another cluster
    assert (status, answer["code"]) == (401, "cluster-other")
    status, answer = request_join(second, first, change_token(secret, fingerprint=True))
    assert (status, answer["code"]) == (401, "cluster-other")
    status, answer = request_join(second, first, "ops-short-as-it-is")
    assert (status, answer["code"]) == (422, "join-token-unreadable")
    status, answer = request_join(second, first, change_token(secret, fingerprint=False))
    assert (status, answer["code"]) == (401, "join-token")
    status, answer = request_join(second, first, secret)
    assert status == 202, answer
    first.wait_until(lambda: is_member(first, "n2"), "n2 to join")
    status, answer = request_join(third, first, secret)
    assert (status, answer["code"]) == (401, "join-token")


def test_removed_member_id_cannot_return(start_node: StartNode) -> None:
    first, second = start_node("n1").ready(), start_node("n2").ready()
    join(second, first, "n2")
    (row,) = [member for member in membership(first)["members"] if member["name"] == "n2"]
    answer = first.call("DELETE", f"/v1/membership/members/{row['id']}", {})
    assert answer == {"member": row["id"], "name": "n2", "lost": []}
    assert [member["name"] for member in membership(first)["members"]] == ["n1"]
    first.wait_for("/v1/membership", lambda reply: reply["voters"] == 1)
    status, answer = first.request("POST", "/v1/tokens", {"name": "still-writing", "role": "viewer"})
    assert status == 201, answer


def cluster_ca(node: Node) -> str:
    """Return the certificate of the CA that signs for the cluster. Join tokens contain its fingerprint."""
    return str(node.call("GET", "/v1/membership/authority")["certificate"]).partition("-----END")[0]


def test_node_leaves_and_joins_with_new_id(start_node: StartNode) -> None:
    first, second = start_node("n1").ready(), start_node("n2").ready()
    cluster = membership(first)["cluster"]
    assert second.call("POST", "/v1/membership/leave", {"confirm": True})["code"] == "alone"
    join(second, first, "n2")
    (id_before,) = [member["id"] for member in membership(first)["members"] if member["name"] == "n2"]
    assert second.call("POST", "/v1/membership/leave", {})["code"] == "confirm-missing"
    ca_before = cluster_ca(first)
    status, answer = second.request("POST", "/v1/membership/leave", {"confirm": True})
    assert (status, answer["cluster"]) == (202, cluster)
    second.wait_for("/v1/membership", lambda reply: reply["cluster"] != cluster and len(reply["members"]) == 1)
    first.wait_for("/v1/membership", lambda reply: [member["name"] for member in reply["members"]] == ["n1"])
    second.ready()
    first.wait_until(lambda: cluster_ca(first) != ca_before, "a new CA")
    join(second, first, "n2")
    (id_after,) = [member["id"] for member in membership(first)["members"] if member["name"] == "n2"]
    assert id_after != id_before


def test_witness_votes_without_vms(start_node: StartNode) -> None:
    first, second = start_node("n1").ready(), start_node("w1", GIRGINOSVM_WITNESS="true")
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    second.wait_for("/v1/membership", lambda reply: reply["members"])
    body = {"center": f"https://127.0.0.1:{first.port}", "token": create_join_token(first)}
    assert first.call("POST", "/v1/witness", body)["code"] == "no-witness"
    status, answer = second.request("POST", "/v1/witness", body)
    assert status == 202, answer
    first.wait_until(lambda: is_member(first, "w1"), "w1 to join")
    assert [member["name"] for member in membership(first)["members"] if member["witness"]] == ["w1"]
    assert [node["name"] for node in first.call("GET", "/v1/nodes")["items"]] == ["n1"]  # a witness runs no VMs
    second.wait_for("/v1/images", lambda reply: [image["name"] for image in reply["items"]] == ["tiny"])
    refused = second.call("POST", "/v1/images/upload/other", b"no image")
    assert refused["code"] == "witness-only"


def test_leave_is_refused_with_vms(start_node: StartNode) -> None:
    first, second = start_node("n1").ready(), start_node("n2").ready()
    second.upload_image("tiny", create_qcow2(second.root / "tiny.qcow2"))
    create_running_vm(second)
    join(second, first, "n2", confirm=True)
    answer = second.call("POST", "/v1/membership/leave", {"confirm": True})
    assert answer["code"] == "node-has-machines"
    assert "it has these VMs: " in answer["detail"]


@pytest.mark.soak
def test_node_removed_while_off_can_start_over(start_node: StartNode) -> None:
    first, second, third = (start_node(name).ready() for name in ("n1", "n2", "n3"))
    for node, name in ((second, "n2"), (third, "n3")):
        join(node, first, name)
    first.wait_for("/v1/membership", lambda reply: reply["voters"] == 3)
    (member_id,) = [member["id"] for member in membership(first)["members"] if member["name"] == "n2"]
    second.pause()
    first.call("DELETE", f"/v1/membership/members/{member_id}", {})
    first.wait_for("/v1/membership", lambda reply: len(reply["members"]) == 2 and reply["voters"] == 2)
    second.resume()
    view = second.wait_for(
        "/v1/membership", lambda reply: any("was removed" in problem for problem in reply["problems"])
    )
    assert "n2" in [member["name"] for member in view["members"]]  # it keeps its data until it leaves
    status, answer = second.request("POST", "/v1/tokens", {"name": "late", "role": "viewer"})
    assert (status, answer["code"]) == (409, "member-gone")
    second.call("POST", "/v1/membership/leave", {"confirm": True})
    second.wait_for("/v1/membership", lambda reply: len(reply["members"]) == 1 and not reply["problems"])


def test_removed_node_with_vms_is_told_to_join_again(start_node: StartNode) -> None:
    """Also right after its return: it asks the other members when it is told to leave."""
    first, second = start_node("n1").ready(), start_node("n2").ready()
    second.upload_image("tiny", create_qcow2(second.root / "tiny.qcow2"))
    create_running_vm(second)
    join(second, first, "n2", confirm=True)
    third = start_node("n3").ready()
    join(third, first, "n3")
    first.wait_for("/v1/membership", lambda reply: reply["voters"] == 3)
    second.stop()
    first.wait_for("/v1/nodes/n2", lambda reply: reply["state"] == "silent")
    first.call("DELETE", "/v1/membership/members/n2", {"lost": True})
    second = start_node("n2", again=True)
    second.wait_for("/v1/membership", lambda reply: len(reply["members"]) == 3)
    status, answer = second.request("POST", "/v1/membership/leave", {})
    assert (status, answer["code"]) == (409, "confirm-missing")
    assert "removed from its cluster and has 1 VM" in answer["detail"]
    assert "girginosvm cluster join" in answer["hint"]
    (check,) = [check for check in second.call("GET", "/v1/doctor")["checks"] if check["name"] == "raft"]
    assert "girginosvm cluster join" in check["next"]


def test_node_without_quorum_answers_reads_only(start_node: StartNode) -> None:
    first, second = start_node("n1").ready(), start_node("n2").ready()
    join(second, first, "n2")
    second.wait_for("/v1/nodes", lambda reply: len(reply["items"]) == 2)
    second.wait_for("/v1/membership", lambda reply: reply["voters"] == 2)
    first.stop()
    second.kill("agent")  # the restarted agent has not seen a leader
    view = second.wait_for("/v1/membership", lambda reply: not reply["leader"])
    assert view["quorum"] is False
    problem = (
        "no quorum, so no changes are possible: 1 of 2 voting nodes are reachable, and 2 are needed; unreachable: n1"
    )
    assert problem in view["problems"]
    assert len(second.call("GET", "/v1/nodes")["items"]) == 2
    status, answer = second.request("GET", "/v1/nodes?fresh=1")
    assert (status, answer["code"]) == (503, "no-fresh-read")
    status, answer = second.request("POST", "/v1/pools", {"name": "late", "path": "/srv/late"})
    assert (status, answer["code"], answer["family"]) == (503, "no-leader", "NoQuorum")


def test_removal_rotates_ca_and_keys(start_node: StartNode) -> None:
    nodes = [start_node(name).ready() for name in ("n1", "n2", "n3")]
    first, second, third = nodes
    for node, name in ((second, "n2"), (third, "n3")):
        join(node, first, name)
    pki = [node.root / "var/lib/girginosvm/pki" for node in nodes]
    ca_before = (pki[0] / "ca.crt").read_bytes()
    (member_id,) = [member["id"] for member in membership(first)["members"] if member["name"] == "n3"]
    # The request goes to a node that is neither the leader nor the removed one.
    second.call("DELETE", f"/v1/membership/members/{member_id}", {})

    def is_rotated() -> bool:
        certificates = [(folder / "ca.crt").read_bytes() for folder in pki[:2]]
        return certificates[0] == certificates[1] != ca_before and all(
            certificate.count(b"BEGIN CERT") == 1 for certificate in certificates
        )

    first.wait_until(is_rotated, "the new CA to be the only one")
    for folder in pki[:2]:
        authority = x509.load_pem_x509_certificate((folder / "ca.crt").read_bytes())
        certificate = x509.load_pem_x509_certificate((folder / "server.pem").read_bytes())
        certificate.verify_directly_issued_by(authority)
        assert len((folder / "cluster.key").read_text().split()) == 2
    assert len((pki[2] / "cluster.key").read_text().split()) == 1
    # The members' Raft ports refuse the certificate of the removed node.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(pki[2] / "server.pem")
    port = int(next(member["address"] for member in membership(first)["members"] if member["here"]).rpartition(":")[2])
    first.wait_until(lambda: port_refuses(port, context), "the Raft port to refuse the old CA")
    # The two members still accept writes, and a new node can join with the new CA.
    second.call("POST", "/v1/tokens", {"name": "after", "role": "viewer"})
    first.wait_for("/v1/tokens", lambda reply: "after" in {token["name"] for token in reply["items"]})
    fourth = start_node("n4").ready()
    join(fourth, second, "n4")


def port_refuses(port: int, context: ssl.SSLContext) -> bool:
    """Return whether the local port closes the TLS connection before it sends data."""
    with socket.create_connection(("127.0.0.1", port), 5) as connection:
        connection.settimeout(5)
        try:
            with context.wrap_socket(connection) as encrypted:
                return encrypted.recv(1) == b""
        except ssl.SSLError:
            return True
        except OSError:
            return False


@pytest.mark.parametrize("point", JOIN_FAILPOINTS)
def test_join_survives_kill_at_every_step(start_node: StartNode, point: str) -> None:
    first, second = start_node("n1").ready(), start_node("n2").ready()
    own_cluster = membership(second)["cluster"]
    (second.root / "fuse").write_text(point)
    with contextlib.suppress(OSError, json.JSONDecodeError):
        request_join(second, first, create_join_token(first))
    second.wait_until(lambda: second.killed, f"{point} to be reached")
    assert not (second.root / "fuse").exists()
    after = second.wait_for("/v1/membership", lambda reply: "cluster" in reply)
    if point == "agent/join.ready:before":
        assert after["cluster"] == own_cluster
        join(second, first, "n2")
    first.wait_until(lambda: is_member(first, "n2"), "n2 to be a member")
    second.wait_for("/v1/membership", lambda reply: reply["cluster"] == membership(first)["cluster"])
    home = second.root / "var/lib/girginosvm"
    assert not (home / "join").exists()
    assert [sorted(path.name for path in archive.iterdir()) for archive in (home / "archive").iterdir()] == [
        ["db", "pki", "raft"]
    ]


@pytest.mark.parametrize(
    "point",
    [
        "",
        # Half a minute each, so the others are in the long tests.
        *(
            pytest.param(point, marks=() if point in REMOVAL_FAILPOINTS else pytest.mark.soak)
            for point in JOIN_FAILPOINTS
        ),
    ],
)
def test_node_removed_during_join_is_restored(start_node: StartNode, point: str) -> None:
    """The node returns to its own cluster, also when it is killed at any step of that."""
    # This failpoint kills each start of n2, so that it never gets further than its admission.
    first, second = (
        start_node("n1").ready(),
        start_node("n2", GIRGINOSVM_POINTS_KILL="raft/join.archive-pki:before").ready(),
    )
    second.upload_image("tiny", create_qcow2(second.root / "tiny.qcow2"))
    vm = create_running_vm(second)
    name, own_cluster = second.call("GET", f"/v1/vms/{vm}")["name"], membership(second)["cluster"]
    events = [event for event in second.host_state()["happened"]["events"] if event[1] == vm]
    status, answer = request_join(second, first, create_join_token(first), confirm=True)
    assert status == 202, answer
    second.wait_until(lambda: second.killed, "n2 to start as a member")
    second.stop()
    first.call("DELETE", "/v1/membership/members/n2", {})
    second = start_node("n2", again=True)
    answers: list[Any] = []

    def is_waiting() -> bool:
        with contextlib.suppress(OSError):
            answers.append(second.request("GET", "/v1/membership")[1])
        return bool(answers) and answers[-1].get("code") == "state-awaited"

    second.wait_until(is_waiting, "n2 to report that it waits")
    assert "cluster leave --confirm" in answers[-1]["hint"]
    if point:
        (second.root / "fuse").write_text(point)

    def is_restored() -> Any:
        """Repeat the request to leave. The node refuses it for some seconds, because the state may still arrive."""
        with contextlib.suppress(OSError, json.JSONDecodeError):
            if second.request("GET", "/v1/membership")[1].get("cluster") == own_cluster:
                return not (second.root / "fuse").exists()
            second.request("POST", "/v1/membership/leave", {"confirm": True})
        return False

    second.wait_until(is_restored, "n2 to return to its own cluster")
    assert second.killed == (["raft" if point.startswith("raft") else "agent"] if point else [])
    second.wait_for("/v1/membership", lambda reply: reply["cluster"] == own_cluster and reply["quorum"])
    assert second.wait_for(f"/v1/vms/{vm}", lambda reply: reply["state"] == "running")["name"] == name
    assert [event for event in second.host_state()["happened"]["events"] if event[1] == vm] == events
    if not point:
        join(second, first, "n2", confirm=True)
        assert first.wait_for(f"/v1/vms/{vm}", lambda reply: reply.get("state") == "running")["name"] == name

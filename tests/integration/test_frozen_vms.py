"""What a node says after it has lost both other hosts at once. Real processes on fake hosts."""

from __future__ import annotations

from typing import Any

import pytest

from girginosvm.features.administration.cluster.quorum_loss import MIN_LOSS_MS
from girginosvm.features.shared.timestamps import parse_time_ms
from tests.integration.test_center_certificate import run_cli
from tests.integration.test_replicas import count_reported_voters, resource_of
from tests.support.node_cluster import StartNode, start_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.vm_pair import request_until_accepted, run_vm, wait_for_end

LEADERLESS_FAILPOINTS = ("agent/leaderless.rename:before", "agent/leaderless.rename:after")


def say(node: Node, line: str) -> str:
    done = run_cli(node, *line.split())
    return done.stdout + done.stderr


def losses(node: Node) -> list[Any]:
    return list(node.call("GET", "/v1/events?filter=kind=cluster.quorum-lost")["items"])


def test_frozen_vm_is_named_without_a_quorum_and_the_loss_is_an_event_afterwards(start_node: StartNode) -> None:
    nodes = start_voters(start_node, 3)
    first, second, third = nodes.values()
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    vm = run_vm(nodes)
    name = first.call("GET", f"/v1/vms/{vm}")["name"]
    wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/replicas", target="n2"))
    run_cli(first, "ha", "arm", "--dead-after", "3s")
    first.wait_until(lambda: count_reported_voters(first) == 3, "the leader's report of the voters")
    first.wait_for(f"/v1/vms/{vm}/ha/explanation", lambda reply: reply["facts"]["protected"])
    assert "Warning" not in say(first, "vm list")

    for node in (second, third):
        node.pause()
    link = resource_of(vm)
    with link.edit() as resource:
        resource.cut = True
    frozen = first.wait_for(f"/v1/vms/{vm}", lambda reply: reply["state"] == "frozen")
    for line in ("doctor", "quorum", "vm list", f"vm show {vm}", "vm local", "ha status", f"ha explain {vm}"):
        text = say(first, line)
        assert all(part in text.lower() for part in (name, "frozen on this host since", "explain vm-frozen")), text
        assert not any(claim in text.lower() for claim in ("not affected", "quorum holds", "standby online")), text
    assert "may be outdated" in say(first, "storage pool list -f json")

    first.wait_until((first.root / "var/lib/girginosvm/leaderless.json").exists, "the note of the loss")
    first.wait_for("/v1/quorum", lambda reply: reply["leader_age_ms"] > MIN_LOSS_MS)
    first.stop()
    first = start_node("n1", again=True)
    first.wait_for("/v1/quorum", lambda reply: reply["code"] == "quorum.lost")
    third.resume()
    first.wait_for("/v1/quorum", lambda reply: reply["quorum"])
    first.wait_for(f"/v1/vms/{vm}", lambda reply: reply["state"] == "running" and "frozen_since" not in reply)
    first.wait_until(lambda: losses(first), "the event")
    (event,) = losses(first)
    seen = event["text_said"]["values"]
    assert (event["text_said"]["code"], seen["name"]) == ("event.cluster.quorum-lost", "n1")
    assert parse_time_ms(seen["since"]) <= parse_time_ms(frozen["frozen_since"]) < parse_time_ms(seen["until"])

    def has_resumed() -> bool:
        with link.edit() as resource:
            return not any(copy.suspended for copy in resource.copies.values())

    # The writes resume one entry of the log after the quorum has returned, and while the standby node is still away.
    first.wait_until(has_resumed, "the end of the suspension")
    second.resume()
    for node in (first, second):
        node.stop()
    link.path.unlink()


@pytest.mark.parametrize("failpoint", LEADERLESS_FAILPOINTS)
def test_loss_is_one_event_although_the_agent_dies_while_it_notes_it(start_node: StartNode, failpoint: str) -> None:
    first, second = start_voters(start_node, 2).values()
    (first.root / "fuse").write_text(failpoint)
    second.stop()
    first.wait_until(lambda: first.killed, "the crash")
    first.wait_for("/v1/quorum", lambda reply: reply["leader_age_ms"] > MIN_LOSS_MS + 2000)
    start_node("n2", again=True)
    first.wait_until(lambda: losses(first), "the event")
    assert [event["text_said"]["values"]["name"] for event in losses(first)] == ["n1"]

"""Schedules on three real nodes. A test waits for full minutes."""

import time
from datetime import datetime

import pytest

from tests.support.crash_cases import run_operation
from tests.support.node_cluster import run_nodes, start_voters, wait_for_voters
from tests.support.node_processes import create_qcow2

pytestmark = pytest.mark.soak


@pytest.fixture
def nodes(tmp_path):
    with run_nodes(tmp_path) as start:
        yield start_voters(start, 3)


def leader_of(nodes):
    return wait_for_voters(nodes["n3"], 3)["leader"]


def show_schedule(node):
    (schedule,) = node.call("GET", "/v1/vms/web/schedules")["items"]
    return schedule


def wait_until_almost_due(node):
    """Return the time of the next run, shortly before it."""
    due_at = show_schedule(node)["next_at"]
    node.wait_until(lambda: time.time() > datetime.fromisoformat(due_at).timestamp() - 0.5, "the next minute")
    return due_at


def wait_for_run(node, due_at):
    def has_run(reply):
        return [(each["last_at"], each["last_result"]) for each in reply["items"]] == [(due_at, "done")]

    node.wait_for("/v1/vms/web/schedules", has_run)


def test_each_run_happens_once_when_the_leader_fails_at_its_time(nodes, tmp_path):
    own = nodes["n3"]
    own.upload_image("tiny", create_qcow2(tmp_path / "tiny.qcow2"))
    own.wait_for("/v1/pools", lambda reply: len(reply["items"][0]["nodes"]) == 3)
    run_operation(own, "POST", "/v1/vms", {"name": "web", "image": "tiny", "node": "n3"})
    own.wait_until(lambda: time.time() % 60 < 55, "enough time before the first run")
    own.call("POST", "/v1/vms/web/schedules", {"action": "snapshot", "cron": "* * * * *"})

    # The leader dies when it has applied the run, so the VM's node gets no answer.
    first_leader, due_at = leader_of(nodes), wait_until_almost_due(own)
    (nodes[first_leader].root / "fuse").write_text("raft/machine.apply:after")
    wait_for_run(own, due_at)
    own.wait_until(lambda: leader_of(nodes) != first_leader, "another leader")
    assert nodes[first_leader].killed == ["raft"]

    # The leader hangs while the run is sent to it, and continues when the next one has applied the run.
    own.call("POST", "/v1/membership/lead", {"node": "n3", "order": "last"})
    own.wait_until(lambda: leader_of(nodes) != "n3", "a leader that does not have the VM")
    second_leader, due_at = leader_of(nodes), wait_until_almost_due(own)
    nodes[second_leader].pause()
    wait_for_run(own, due_at)
    assert leader_of(nodes) != second_leader
    nodes[second_leader].resume()

    for name, node in nodes.items():
        wait_for_voters(node, 3)
        node.call("POST", "/v1/tokens", {"name": name, "role": "viewer"})  # follows all that the node still had to send
    for node in nodes.values():
        wait_for_run(node, due_at)
        operations = node.call("GET", "/v1/operations")["items"]
        assert [each["state"] for each in operations if each["kind"] == "vm.snapshot"] == ["done", "done"]
        assert "schedule.failed" not in str(node.call("GET", "/v1/events"))
    assert len(own.host_state()["snapshots"]) == 2

"""The fast and the slow rule with real processes and a real election, on fake hosts."""

from __future__ import annotations

import os
import signal
from functools import partial

from girginosvm.core.clock import SystemClock
from girginosvm.hypervisor.fake.probes import silence_path
from tests.integration.test_center_certificate import run_cli
from tests.integration.test_replicas import count_reported_voters, resource_of
from tests.support.node_cluster import StartNode, membership, start_voters
from tests.support.node_processes import create_qcow2
from tests.support.vm_pair import power_of, request_until_accepted, run_vm, wait_for_end


def test_vm_of_a_leader_that_loses_power_is_taken_over_by_the_fast_rule(start_node: StartNode) -> None:
    """The slow rule would take an hour."""
    settings = {"GIRGINOSVM_STALE_AFTER": "1h", "GIRGINOSVM_HA_DEAD_AFTER": "900ms"}
    nodes = start_voters(partial(start_node, **settings), 3)
    first, second, third = nodes.values()
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    vm = run_vm(nodes)
    wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/replicas", target="n2"))
    assert "cut off for 0.9 s, its VMs are restarted" in run_cli(third, "ha", "arm").stderr
    second.wait_until(lambda: count_reported_voters(second) == 3, "the leader's report of the voters")
    second.wait_for(f"/v1/vms/{vm}/ha/explanation", lambda reply: reply["facts"]["protected"])
    checks = second.call("GET", "/v1/doctor")["checks"]
    assert [check["code"] for check in checks if check["name"] == "probes"] == ["probes.ok"]
    link = resource_of(vm)
    silence = silence_path(next(member["id"] for member in membership(second)["members"] if member["name"] == "n1"))
    try:
        first.pause()  # its connections stay open, as after a power failure
        silence.touch()
        history = third.wait_for("/v1/ha/history", lambda reply: any(row["running_at"] for row in reply["items"]))
    finally:
        first.resume()
        first.stop()
        silence.unlink()
    assert (history["items"][0]["facts"]["rule"], power_of(second, vm)) == ("fast", "running")
    second.stop()
    link.path.unlink()


def test_guard_keeps_a_vm_protected_and_connected_while_its_agent_hangs(start_node: StartNode) -> None:
    nodes = start_voters(partial(start_node, GIRGINOSVM_HA_VM_LIVE="true", GIRGINOSVM_STALE_AFTER="10s"), 3)
    first, second, third = nodes.values()
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    vm = run_vm(nodes)
    wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/replicas", target="n2"))
    second.wait_for(f"/v1/vms/{vm}/ha/explanation", lambda reply: reply["facts"]["protected"])
    renewed, began_ms = first.root / f"var/lib/girginosvm/fake-leases/{vm}.renewed", SystemClock().monotonic_ms()
    os.kill(first.pid("agent"), signal.SIGSTOP)
    first.wait_until(lambda: int(renewed.read_text()) > began_ms + 15_000, "a lease after more than stale_after")
    assert [row for row in third.call("GET", "/v1/ha/history")["items"] if row["action"] == "failover"] == []

    os.kill(first.pid("guard"), signal.SIGSTOP)
    history = third.wait_for("/v1/ha/history", lambda reply: any(row["running_at"] for row in reply["items"]))
    assert (history["items"][0]["facts"]["rule"], power_of(second, vm)) == ("slow", "running")
    for node in nodes.values():
        node.stop()
    resource_of(vm).path.unlink()

"""Three nodes of an earlier release are upgraded as docs/operate/upgrade.md says, with writes and a protected VM."""

from __future__ import annotations

import time
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from girginosvm import __version__
from girginosvm.core.clock import SystemClock
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from girginosvm.hypervisor.fake.probes import silence_path
from girginosvm.hypervisor.fake.replicas import FakeReplicas
from tests.integration.test_center_certificate import run_cli
from tests.integration.test_replicas import count_reported_voters, lose_power, resource_of
from tests.integration.test_upgrade import Writer, have_equal_state, releases, token_names
from tests.support.comparisons import compare
from tests.support.node_cluster import StartNode, membership, start_voters, wait_for_voters
from tests.support.node_processes import Node, create_qcow2
from tests.support.old_release import RELEASES, unpack_old_release
from tests.support.vm_pair import host_of, power_of, request_until_accepted, run_vm, wait_for_end

OLD_RULES = {"dead_after_ms": 0, "lease_wait_ms": 20_000, "reserve": "none"}
NEW_RULES = {"dead_after_ms": 800, "lease_wait_ms": 6000, "reserve": "node"}
# The rules with which each release arms failover, and the one by which a host without power is found.
ARMED_BY = {"0.2.0": (OLD_RULES, "slow"), "0.3.0": (NEW_RULES, "fast"), "0.4.0": (NEW_RULES, "fast")}
# The codes of an old node's answers to a new one. 0.2.0 has neither request, and a fake host has no journal.
LOG_AND_METRICS = {
    "0.2.0": ["level-low", "level-low"],
    "0.3.0": ["system-log-missing", None],
    "0.4.0": ["system-log-missing", None],
}


@pytest.mark.parametrize(
    ("version", "order", "down_s"),
    [
        pytest.param("0.4.0", "n1 n3 n2", 0, id="0.4.0-own-node-first"),
        pytest.param("0.4.0", "n2 n3 n1", 0, id="0.4.0-standby-node-first", marks=pytest.mark.soak),
        pytest.param("0.3.0", "n1 n3 n2", 0, id="0.3.0-own-node-first", marks=pytest.mark.soak),
        pytest.param("0.3.0", "n2 n3 n1", 0, id="0.3.0-standby-node-first", marks=pytest.mark.soak),
        pytest.param("0.2.0", "n1 n3 n2", 0, id="0.2.0-own-node-first", marks=pytest.mark.soak),
        pytest.param("0.2.0", "n2 n3 n1", 0, id="0.2.0-standby-node-first", marks=pytest.mark.soak),
        # From level 3 on, a node whose services are down for so long counts as hung, and its VM fails over.
        pytest.param("0.2.0", "n2 n1 n3", 25, id="0.2.0-down-for-longer-than-stale-after", marks=pytest.mark.soak),
    ],
)
def test_protected_vm_runs_through_the_upgrade_and_fails_over_afterwards(
    request: pytest.FixtureRequest, start_node: StartNode, tmp_path: Path, version: str, order: str, down_s: int
) -> None:
    """The VM runs on n1, and n2 is its standby node."""
    old, (rules, rule) = RELEASES[version], ARMED_BY[version]
    prefix = unpack_old_release(old, tmp_path / "old")
    nodes = start_voters(partial(start_node, prefix=prefix, needs_guard=old.level >= 4), 3)
    expected = dict.fromkeys(nodes, (old.version, old.level))
    vm = _run_protected_vm(nodes)
    before = _domain_events(nodes["n1"])
    writer = Writer(lambda number: nodes[f"n{number % 3 + 1}"])
    request.addfinalizer(writer.end)
    for name in order.split():
        writer.wait_for_writes(nodes[name])
        assert membership(nodes[name])["level"] == old.level
        nodes[name].stop()
        time.sleep(down_s)
        node = nodes[name] = start_node(name, again=True)
        expected[name] = (__version__, HIGHEST_SUPPORTED)
        node.wait_until(lambda node=node: releases(node) == expected, f"the releases {expected}")
        wait_for_voters(node, 3)
        _wait_for_protection(nodes, vm)
        _check_health(node)
        for other in (other for other, (release, _) in expected.items() if release == version):
            codes = [
                node.call("GET", f"/v1/nodes/{other}/{path}").get("code") for path in ("log", "metrics?range=year")
            ]
            assert codes == LOG_AND_METRICS[version]
        FakeReplicas(host_of(nodes["n1"])).write(vm, f"after {name}")
        assert _domain_events(nodes["n1"]) == before
    for node in nodes.values():
        node.wait_for("/v1/membership", lambda answer: answer["level"] == HIGHEST_SUPPORTED)
        node.wait_until(lambda node=node: count_reported_voters(node) == 3, "the leader's report of the voters")
    _wait_for_protection(nodes, vm)
    third = nodes["n3"]
    writer.wait_for_writes(third)
    writer.end()
    third.wait_until(lambda: have_equal_state(list(nodes.values())), "all three to be equal")
    assert compare(list(nodes.values())) == ["equal"] * 3
    assert token_names(third) >= set(writer.acknowledged)
    assert _domain_events(nodes["n1"]) == before
    assert third.call("GET", "/v1/ha/summary")["failovers"] == 0
    assert _rules(third) == rules

    failover = _fail_first_node(request, nodes, vm)
    assert failover["facts"]["rule"] == rule
    assert FakeReplicas(host_of(nodes["n2"])).read(vm) == f"after {name}"

    assert (run_cli(third, "ha", "arm").returncode, _rules(third)) == (0, rules)
    armed = run_cli(third, "ha", "arm", "--dead-after", "800ms", "--reserve", "node")
    assert (armed.returncode, _rules(third)) == (0, NEW_RULES)
    nodes["n2"].stop()
    resource_of(vm).path.unlink()


def _rules(node: Node) -> dict[str, Any]:
    summary = node.call("GET", "/v1/ha/summary")
    (scope,) = {row["scope"] for row in node.call("GET", "/v1/ha/reserve")["items"]}
    return {"dead_after_ms": summary["dead_after_ms"], "lease_wait_ms": summary["lease_wait_ms"], "reserve": scope}


def _check_health(node: Node) -> None:
    """Check what the manual asks for after each node. A fake host always has a warning about libvirt."""

    def is_healthy(answer: Any) -> bool:
        return {check["name"] for check in answer["checks"] if check["state"] != "ok"} <= {"libvirt", "releases"}

    node.wait_for("/v1/doctor", is_healthy)
    assert run_cli(node, "quorum").returncode == 0


def _run_protected_vm(nodes: dict[str, Node]) -> str:
    first = nodes["n1"]
    first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
    for node in nodes.values():
        with host_of(node).edit("bridges") as bridges:
            bridges["br0"] = {"name": "br0", "up": True, "ports": ["eth0"]}
    assert "code" not in (answer := first.call("POST", "/v1/networks", {"name": "office", "bridge": "br0"})), answer
    vm = run_vm(nodes, network="office")
    assert wait_for_end(first, request_until_accepted(first, f"/v1/vms/{vm}/replicas", target="n2"))["state"] == "done"
    assert "code" not in (answer := first.call("POST", "/v1/ha/arm", {})), answer
    _wait_for_protection(nodes, vm)
    return vm


def _wait_for_protection(nodes: dict[str, Node], vm: str) -> None:
    """Wait until the standby node grants the next lease, and all nodes know the VM as protected."""
    renewed = nodes["n1"].root / f"var/lib/girginosvm/fake-leases/{vm}.renewed"
    now_ms = SystemClock().monotonic_ms()
    nodes["n1"].wait_until(lambda: renewed.exists() and int(renewed.read_text()) > now_ms, "a new lease")
    for node in nodes.values():
        node.wait_for(f"/v1/vms/{vm}/ha/explanation?fresh=1", lambda reply: reply["facts"]["protected"])
    assert [power_of(node, vm) == "running" for node in nodes.values()] == [True, False, False]


def _domain_events(node: Node) -> Any:
    """Return each start, stop and pause of the domains on a host."""
    return node.host_state()["happened"]


def _fail_first_node(request: pytest.FixtureRequest, nodes: dict[str, Node], vm: str) -> Any:
    """Cut the power of n1, and return the entry of the history when the VM runs on n2."""
    silence = silence_path(next(each["id"] for each in membership(nodes["n2"])["members"] if each["name"] == "n1"))
    silence.touch()
    request.addfinalizer(silence.unlink)  # an earlier answer would teach the cluster that its network has gaps
    lose_power(nodes["n1"], vm)
    history = nodes["n3"].wait_for("/v1/ha/history", lambda reply: any(row["running_at"] for row in reply["items"]))
    assert power_of(nodes["n2"], vm) == "running"
    (failover,) = (row for row in history["items"] if row["action"] == "failover")
    return failover

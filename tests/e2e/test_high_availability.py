"""A protected VM on hosts with a real kernel, DRBD, libvirt and nftables: it moves, and survives failures."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.hypervisor.lease.frame_filter import TABLE
from tests.support.lab.counting_vm import CountingVm
from tests.support.lab.drbd_nodes import DrbdNode, EmulatedNode, SplitNode
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.kernel_host import KernelHost
from tests.support.lab.lab_node import LabNode
from tests.support.lab.warm_standbys import has_warm_standby

pytestmark = pytest.mark.lab


@pytest.fixture(
    scope="module", params=[SplitNode, pytest.param(EmulatedNode, marks=[pytest.mark.soak, pytest.mark.alone])]
)
def shared_vm(request: pytest.FixtureRequest) -> Iterator[CountingVm]:
    with KernelCluster(request.param) as cluster:
        yield CountingVm(cluster)


@pytest.fixture
def vm(shared_vm: CountingVm) -> CountingVm:
    """The cluster has forgotten the failovers and the gaps of earlier tests."""
    shared_vm.cluster.api.call("POST", f"/v1/vms/{shared_vm.id}/ha/unflap", {})
    shared_vm.wait_until_protected()
    shared_vm.cluster.api.call("POST", "/v1/ha/arm", {})
    return shared_vm


def is_in_set(vm: CountingVm, node: DrbdNode, name: str) -> bool:
    """Whether the VM's tap is in one of the sets enforced, leased and closed of a node's kernel."""
    table = "bridge girginosvm_closed" if name == "closed" else TABLE
    return tap_name(vm.id, 0) in node.host.run("nft", f"list set {table} {name}").stdout


def wait_for_network(vm: CountingVm) -> None:
    vm.cluster.wait_for("/v1/ha/history?limit=1", lambda page: page["items"][0]["network_open_at"], "open interfaces")


@contextmanager
def programs_stopped(node: DrbdNode) -> Iterator[None]:
    """Stop agent, Raft process and guard. The kernel goes on, and with it DRBD and the guest."""
    if isinstance(node, SplitNode):
        pids = [str(pid) for pid in {*node.agent_pids(), *LabNode(node.host).pids("-m", "girginosvm")}]
    else:
        pids = node.host.run("sh", "-c", "pgrep --session $(cat /run/girginosvm.pid)").stdout.split()

    def send(signal: str) -> None:
        argv = ("kill", signal, *pids)
        subprocess.check_call(argv) if isinstance(node, SplitNode) else node.host.run(*argv)

    send("-STOP")
    try:
        yield
    finally:
        send("-CONT")


def test_vm_continues_with_its_last_write_after_power_failure(vm: CountingVm) -> None:
    old, standby = vm.node, vm.standby
    last = vm.wait_for_write(old)[-1]
    old.power_off()
    vm.wait_for_failover(standby)
    assert vm.wait_for_write(standby)[0] > last
    old.boot()
    vm.wait_until_protected()
    assert (vm.node, old.qemu_pids()) == (standby, [])


def test_isolated_vm_loses_disk_and_network_before_it_gets_them_elsewhere(vm: CountingVm) -> None:
    old, standby = vm.node, vm.standby
    assert (is_in_set(vm, old, "closed"), is_in_set(vm, standby, "closed")) == (False, True)
    vm.cluster.wait_for("/v1/vms", lambda _: has_warm_standby(standby.host, vm.id), "the warm standby")
    old.isolate()
    vm.cluster.wait_for("/v1/vms", lambda _: not is_in_set(vm, standby, "closed"), "open interfaces")
    assert [is_in_set(vm, old, name) for name in ("enforced", "leased")] == [True, False]
    assert vm.wait_for_failover(standby)["facts"]["rule"] == "fast"
    wait_for_network(vm)
    assert "unpaused" in standby.host.run("virsh", "domstate", "--reason", vm.id).stdout  # not started cold
    assert old.qemu_pids()
    # The standby node may have one more write, whose answer was lost.
    assert vm.wait_for_write(standby)[0] - vm.counts(old)[-1] in (1, 2)
    vm.cluster.switch.restore_links()
    vm.wait_until_protected()
    assert (vm.node, old.qemu_pids()) == (standby, [])


@pytest.mark.soak
def test_host_that_returns_during_the_takeover_closes_its_interfaces_and_ends_its_guest(vm: CountingVm) -> None:
    old, standby = vm.node, vm.standby
    last = vm.wait_for_write(old)[-1]
    old.isolate()
    vm.cluster.wait_for("/v1/vms", lambda _: vm.node is standby, "the decision")
    vm.cluster.switch.restore_links()
    assert vm.wait_for_write(standby)[0] > last
    vm.wait_until_protected()
    assert (vm.node, old.qemu_pids(), is_in_set(vm, old, "closed")) == (standby, [], True)


@pytest.mark.soak
def test_gap_that_is_shorter_than_dead_after_restarts_nothing(vm: CountingVm) -> None:
    node, pids = vm.node, vm.node.qemu_pids()
    vm.cluster.api.call("POST", "/v1/ha/arm", {"dead_after": "5s"})  # the lab needs time to change its links
    node.isolate()
    time.sleep(0.5 * vm.cluster.slowdown)
    vm.cluster.switch.restore_links()
    counts = vm.wait_for_write(node)
    vm.wait_until_protected()
    vm.cluster.api.call("POST", "/v1/ha/arm", {"dead_after": "800ms"})
    assert (vm.node, node.qemu_pids(), is_in_set(vm, node, "closed")) == (node, pids, False)
    assert counts == list(range(counts[0], counts[-1] + 1))


@pytest.mark.soak
@pytest.mark.alone
@pytest.mark.parametrize("shared_vm", [EmulatedNode], indirect=True)
def test_step_of_a_clock_restarts_nothing(vm: CountingVm) -> None:
    """Hosts of namespaces share the clock of this computer, so only those with a kernel of their own can step it."""
    node, pids, before = vm.node, vm.node.qemu_pids(), vm.cluster.api.call("GET", "/v1/ha/history")["items"]
    vm.cluster.wait_for("/v1/vms", lambda _: is_in_set(vm, node, "leased"), "a lease")
    for host, step in ((node.host, "+1 hour"), (vm.standby.host, "-1 hour")):
        assert isinstance(host, KernelHost)
        for change in (step, f"{step} ago"):
            host.run("date", "--set", change)
            time.sleep(8 * vm.cluster.slowdown)  # longer than a lease
            vm.wait_for_write(node)
            assert is_in_set(vm, node, "leased")
    assert (node.qemu_pids(), vm.cluster.api.call("GET", "/v1/ha/history")["items"]) == (pids, before)


@pytest.mark.soak
def test_host_whose_programs_hang_is_disconnected_by_force(vm: CountingVm) -> None:
    old, standby = vm.node, vm.standby
    with programs_stopped(old):
        facts = vm.wait_for_failover(standby)["facts"]
        assert (facts["rule"], facts["connected"]) == ("slow", True)
        assert vm.wait_for_write(standby)[0] - vm.counts(old)[-1] in (1, 2)
        assert "suspended:fencing" in old.kernel.run("drbdsetup", "events2", "--now").stdout
    vm.wait_until_protected()
    assert (vm.node, old.qemu_pids()) == (standby, [])


def test_vm_continues_without_its_standby_node(vm: CountingVm) -> None:
    node, pids = vm.node, vm.node.qemu_pids()
    vm.standby.isolate()
    vm.cluster.wait_for(
        f"/v1/vms/{vm.id}/ha/explanation", lambda reply: not reply["facts"]["protected"], "the end of protection"
    )
    vm.wait_for_write(node)
    vm.cluster.switch.restore_links()
    vm.wait_until_protected()
    assert node.qemu_pids() == pids


@pytest.mark.soak
def test_vm_starts_after_reboot_without_its_standby_node(vm: CountingVm) -> None:
    node, switch = vm.node, vm.cluster.switch
    last, standby = vm.counts(node)[-1], vm.standby
    node.power_off()
    standby.isolate()
    node.boot()
    vm.cluster.wait_for("/v1/replicas", lambda page: "after a boot" in str(page), "the wait for the other copy")
    vm.cluster.wait_for(f"/v1/vms/{vm.id}", lambda reply: reply["state"] == "starting", "the report of the VM")
    assert vm.cluster.api.call("POST", "/v1/replicas/reconnect", {"vm": vm.id, "force": True}) == {"vms": 1}
    assert vm.wait_for_write(node)[-1] > last
    switch.restore_links()


def test_vm_moves_without_missing_a_write(vm: CountingVm) -> None:
    target = vm.standby
    vm.cluster.run(f"/v1/vms/{vm.id}/migrate")
    counts = vm.wait_for_write(target)
    assert counts == list(range(counts[0], counts[-1] + 1))


@pytest.mark.soak
def test_stopped_vm_moves_and_starts_there_with_its_last_write(vm: CountingVm) -> None:
    source, target = vm.node, vm.standby
    vm.cluster.run(f"/v1/vms/{vm.id}/stop", force=True)
    last = vm.counts(source)[-1]
    vm.cluster.run(f"/v1/vms/{vm.id}/migrate")
    assert (vm.node, source.qemu_pids(), target.qemu_pids()) == (target, [], [])
    vm.cluster.run(f"/v1/vms/{vm.id}/start")
    assert vm.wait_for_write(target)[0] > last


def cut_link_during_migration(vm: CountingVm, stage: str) -> str:
    """Begin a migration, and separate its two hosts. Both still reach the witness. Returns the operation's path."""
    cluster, source, target = vm.cluster, vm.node, vm.standby
    path = f"/v1/operations/{cluster.request(f'/v1/vms/{vm.id}/migrate', bandwidth_mib_s=1)['operation']}"
    conditions = {
        "requested": "true",
        "two-primaries": "drbdsetup events2 --now | grep -q '^exists resource.*Primary'",
        "two-processes": "grep -qs -e '-incomin[g]' /proc/[0-9]*/cmdline",
    }
    (target.kernel if stage == "two-primaries" else target.host).run(
        "sh", "-c", f"until {conditions[stage]}; do sleep 0.3; done", timeout=120
    )
    cluster.switch.partition((source.host.name, source.kernel.name), (target.host.name, target.kernel.name))
    return path


@pytest.mark.soak
@pytest.mark.parametrize("stage", ["requested", "two-primaries", "two-processes"])
def test_link_that_fails_during_migration_leaves_one_vm_with_its_writes(vm: CountingVm, stage: str) -> None:
    cluster, source, target = vm.cluster, vm.node, vm.standby
    cluster.choose_leader(source.host.name)  # a source that loses the leader as well loses its VM; see the next test
    path = cut_link_during_migration(vm, stage)
    last = vm.counts(source)[-1]
    cluster.wait_for(
        "/v1/replicas", lambda reply: any(row["connection"] != "connected" for row in reply["items"]), "DRBD"
    )
    cluster.switch.restore_links()
    operation = cluster.wait_for(path, lambda reply: reply["state"] != "running", "the end of the migration")
    vm.wait_until_protected()
    assert vm.node is (target if operation["state"] == "done" else source)
    counts = vm.wait_for_write(vm.node)
    assert counts[-1] > last
    assert counts == sorted(set(counts))
    assert vm.standby.qemu_pids() == []


@pytest.mark.soak
def test_migrating_vm_fails_over_when_its_source_loses_the_target_that_leads(vm: CountingVm) -> None:
    cluster, source, target = vm.cluster, vm.node, vm.standby
    cluster.choose_leader(target.host.name)
    path = cut_link_during_migration(vm, "two-primaries")
    cluster.wait_for("/v1/vms", lambda _: vm.node is target, "the decision")
    assert vm.wait_for_failover(target)["facts"]["rule"] == "fast"
    assert vm.wait_for_write(target)[0] - vm.counts(source)[-1] in (1, 2)
    cluster.switch.restore_links()
    vm.wait_until_protected()
    assert cluster.api.call("GET", path)["state"] == "failed"
    assert (vm.node, source.qemu_pids()) == (target, [])

"""A protected VM on hosts with a real kernel, DRBD, libvirt and nftables: it moves, and survives failures."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from girginosvm.features.vm.desired_state import tap_name
from girginosvm.hypervisor.lease.frame_filter import TABLE
from tests.support.lab.counting_vm import CountingVm
from tests.support.lab.drbd_nodes import EmulatedNode, SplitNode
from tests.support.lab.kernel_cluster import KernelCluster

pytestmark = pytest.mark.lab


@pytest.fixture(scope="module", params=[SplitNode, pytest.param(EmulatedNode, marks=pytest.mark.soak)])
def shared_vm(request: pytest.FixtureRequest) -> Iterator[CountingVm]:
    with KernelCluster(request.param) as cluster:
        yield CountingVm(cluster)


@pytest.fixture
def vm(shared_vm: CountingVm) -> CountingVm:
    shared_vm.wait_until_protected()
    return shared_vm


def test_vm_continues_with_its_last_write_after_power_failure(vm: CountingVm) -> None:
    old, standby = vm.node, vm.standby
    last = vm.wait_for_write(old)[-1]
    old.power_off()
    vm.wait_for_failover(standby)
    assert vm.wait_for_write(standby)[0] > last
    old.boot()
    vm.wait_until_protected()
    assert (vm.node, old.qemu_pids()) == (standby, [])


def test_isolated_vm_loses_disk_and_network_before_it_starts_elsewhere(vm: CountingVm) -> None:
    old, standby = vm.node, vm.standby
    old.isolate()
    vm.wait_for_failover(standby)
    sets = [old.host.run("nft", f"list set {TABLE} {name}").stdout for name in ("enforced", "leased")]
    assert [tap_name(vm.id, 0) in text for text in sets] == [True, False]
    assert old.qemu_pids()
    # The standby node may have one more write, whose answer was lost.
    assert vm.wait_for_write(standby)[0] - vm.counts(old)[-1] in (1, 2)
    vm.cluster.switch.restore_links()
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


@pytest.mark.soak
@pytest.mark.parametrize("stage", ["requested", "two-primaries", "two-processes"])
def test_link_that_fails_during_migration_leaves_one_vm_with_its_writes(vm: CountingVm, stage: str) -> None:
    cluster, source, target = vm.cluster, vm.node, vm.standby
    path = f"/v1/operations/{cluster.request(f'/v1/vms/{vm.id}/migrate', bandwidth_mib_s=1)['operation']}"
    conditions = {
        "requested": "true",
        "two-primaries": "drbdsetup events2 --now | grep -q '^exists resource.*Primary'",
        "two-processes": "pidof qemu-system-x86_64",
    }
    (target.kernel if stage == "two-primaries" else target.host).run(
        "sh", "-c", f"until {conditions[stage]}; do sleep 0.3; done", timeout=120
    )
    cluster.switch.partition((source.host.name, source.kernel.name), (target.host.name, target.kernel.name))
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

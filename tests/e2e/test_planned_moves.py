"""A protected VM leaves a host that goes off, or has lost its disk or uplink: with DRBD, libvirt and nftables."""

from __future__ import annotations

import sys
from collections.abc import Iterator

import pytest

from girginosvm.features.vm.vm.on_host.serial_log import moved_path
from tests.support.lab.counting_vm import CountingVm, shown_counts
from tests.support.lab.drbd_nodes import DrbdNode, SplitNode
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.lab_node import CHECKOUT

pytestmark = [pytest.mark.lab, pytest.mark.soak]

# These hosts have no systemd, so its answers are given here. tests/e2e/test_host_shutdown.py has the real one.
SHUT_DOWN = """
import sys
from girginosvm.daemon import guest_shutdown
from girginosvm.hypervisor import systemd_units

async def answer(*arguments):
    return "stopping" if arguments == ("is-system-running",) else "active"

systemd_units._ask = answer
guest_shutdown.main(["--root", sys.argv[1]])
"""


@pytest.fixture(scope="module")
def shared_vm() -> Iterator[CountingVm]:
    with KernelCluster(SplitNode) as cluster:
        yield CountingVm(cluster)


@pytest.fixture
def vm(shared_vm: CountingVm) -> CountingVm:
    shared_vm.wait_until_protected()
    return shared_vm


def shut_down(node: DrbdNode, *variables: str) -> str:
    """Stop ``girginosvm-guests.service`` as systemd does, and switch the host off. Returns the log of the unit."""
    environment = ("env", f"PYTHONPATH={CHECKOUT}", "GIRGINOSVM_SHUTDOWN_TIMEOUT=3s", *variables)
    done = node.host.run(*environment, sys.executable, "-c", SHUT_DOWN, str(node.root), timeout=200)
    node.power_off()
    return done.stdout + done.stderr


def wait_for_arrival(vm: CountingVm, node: DrbdNode) -> list[int]:
    """Wait until the guest writes on this node. Returns all its values, also those from before its migrations."""

    def has_arrived(reply: dict[str, str]) -> bool:
        return (reply["node"], reply["state"]) == (node.host.name, "running")

    vm.cluster.wait_for(f"/v1/vms/{vm.id}", has_arrived, f"the VM on {node.host.name}")
    vm.wait_for_write(node)
    return all_counts(vm, node)


def all_counts(vm: CountingVm, node: DrbdNode) -> list[int]:
    log = vm.serial_log(node)
    return shown_counts(node.host.run("cat", str(moved_path(log)), str(log), check=False).stdout)


def has_no_gap(counts: list[int]) -> bool:
    return counts == list(range(counts[0], counts[-1] + 1))


def test_vm_runs_through_the_reboot_of_its_host_and_returns(vm: CountingVm) -> None:
    node, standby = vm.node, vm.standby
    first = all_counts(vm, node)[0]
    log = shut_down(node)
    assert ("guest.shutting-down" in log, vm.node) == (False, standby), log
    vm.wait_for_write(standby)
    node.boot()
    counts = wait_for_arrival(vm, node)
    assert (counts[0], has_no_gap(counts)) == (first, True)


def test_vm_leaves_a_host_without_its_link_and_fails_back(vm: CountingVm) -> None:
    node, standby = vm.node, vm.standby
    first = all_counts(vm, node)[0]
    node.host.run("ip", "link", "set", "vsw0", "down")
    counts = wait_for_arrival(vm, standby)
    assert (counts[0], has_no_gap(counts)) == (first, True)
    node.host.run("ip", "link", "set", "vsw0", "up")
    assert vm.cluster.api.call("POST", f"/v1/nodes/{node.host.name}/failback", {})["vms"] == ["counter"]
    assert has_no_gap(wait_for_arrival(vm, node))


def test_vm_leaves_a_host_without_its_disk(vm: CountingVm) -> None:
    node, standby = vm.node, vm.standby
    first = all_counts(vm, node)[0]
    (disk,) = vm.cluster.api.call("GET", f"/v1/vms/{vm.id}")["disks"]
    node.kernel.run("drbdsetup", "detach", disk["path"].removeprefix("/dev/drbd"), "--force")
    counts = wait_for_arrival(vm, standby)
    assert (counts[0], has_no_gap(counts)) == (first, True)
    vm.cluster.api.call("POST", "/v1/replicas/reconnect", {"vm": vm.id})
    vm.wait_until_protected()


def test_vm_whose_migration_is_too_slow_is_shut_down_and_starts_on_its_standby_node(vm: CountingVm) -> None:
    node, standby = vm.node, vm.standby
    last = vm.counts(node)[-1]
    vm.cluster.request(f"/v1/vms/{vm.id}/migrate", bandwidth_mib_s=1)
    log = shut_down(node, "GIRGINOSVM_SHUTDOWN_MIGRATION_TIMEOUT=1s")
    assert ("guest.powered-off" in log, vm.node) == (True, standby), log
    assert vm.wait_for_write(standby)[0] > last

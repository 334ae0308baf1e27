"""Routine work on a host restarts no protected VM, and the loss of its main card moves it. With default settings."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest

from tests.e2e.test_standby_replacement import is_connected_on_replication_network, use_replication_network
from tests.support.lab.counting_vm import CountingVm
from tests.support.lab.drbd_nodes import SplitNode
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.namespaces import wait_until
from tests.support.network_services import RESTART_FIREWALLD

pytestmark = [pytest.mark.lab, pytest.mark.soak]

# Stops firewalld in the middle of a reload, when it lets only tracked connections pass, as a slow host would.
_BEGIN_RELOAD = """
pid=$(pidof -x firewalld)
firewall-cmd --reload >/dev/null 2>&1 </dev/null &
until kill -STOP $pid; nft list chain inet firewalld_policy_drop filter_input 2>/dev/null | grep -q established; do
    kill -CONT $pid
    sleep 0.02
done
"""
_RESTART_NETWORK_MANAGER = """
pid=$(pidof NetworkManager)
kill $pid
while grep -qs '^State:.[^Z]' /proc/$pid/status; do sleep 0.05; done
setsid --fork unshare --mount sh -c 'mount -o remount,bind,ro /sys && exec NetworkManager --no-daemon' >/dev/null 2>&1
until nmcli general status >/dev/null 2>&1; do sleep 0.2; done
"""


@pytest.fixture(scope="module")
def shared_vm() -> Iterator[CountingVm]:
    with KernelCluster(SplitNode) as cluster:
        yield CountingVm(cluster)


@pytest.fixture
def vm(shared_vm: CountingVm) -> CountingVm:
    shared_vm.wait_until_protected()
    shared_vm.cluster.api.call("POST", "/v1/ha/arm", {})  # forgets the gaps of earlier tests
    return shared_vm


def wait_for_firewalld(node: SplitNode) -> None:
    wait_until(lambda: node.host.run("firewall-cmd", "--state", check=False).stdout == "running\n", 120, "firewalld")


def reload_firewalld(node: SplitNode) -> None:
    """DRBD runs in a host of its own here. That loses its link meanwhile, as it would behind this firewall."""
    node.host.run("sh", "-c", _BEGIN_RELOAD, timeout=120)
    node.kernel.switch.take_link_down(node.kernel.name)
    time.sleep(3)
    node.host.run("sh", "-c", "kill -CONT $(pidof -x firewalld)")
    node.kernel.switch.restore_links()
    wait_for_firewalld(node)


def restart_firewalld(node: SplitNode) -> None:
    node.host.run("sh", "-ec", RESTART_FIREWALLD)
    wait_for_firewalld(node)


def restart_network_manager(node: SplitNode) -> None:
    node.host.run("sh", "-ec", _RESTART_NETWORK_MANAGER, timeout=120)


def restart_libvirt(node: SplitNode) -> None:
    node.host.kill_libvirtd()
    time.sleep(3)
    node.host.start_libvirtd()


@pytest.mark.parametrize("work", [reload_firewalld, restart_firewalld, restart_network_manager, restart_libvirt])
def test_routine_work_on_either_host_restarts_no_vm(vm: CountingVm, work) -> None:
    node, pids = vm.node, vm.node.qemu_pids()
    for host in (node, vm.standby):
        work(host)
        time.sleep(3)  # a failover would have been decided by now
        counts = vm.wait_for_write(vm.node)
        assert (vm.node, node.qemu_pids()) == (node, pids)
        assert counts == list(range(counts[0], counts[-1] + 1))
        vm.wait_until_protected()


def test_vm_leaves_a_host_whose_main_card_has_lost_its_link_beside_a_replication_network(vm: CountingVm) -> None:
    old, standby = vm.node, vm.standby
    for node in (old, standby):
        use_replication_network(node)
    wait_until(lambda: is_connected_on_replication_network(old), 120, "the replication network")
    vm.wait_until_protected()

    old.isolate()  # only the cluster network
    old.host.run("ip", "link", "set", "vsw0", "down")
    facts = vm.wait_for_failover(standby)["facts"]
    assert (facts["rule"], facts["connected"]) == ("offered", True)
    # The standby node may have one more write, whose answer was lost.
    assert vm.wait_for_write(standby)[0] - vm.counts(old)[-1] in (1, 2)

    old.host.run("ip", "link", "set", "vsw0", "up")
    vm.cluster.switch.restore_links()
    vm.wait_until_protected()
    assert (vm.node, old.qemu_pids()) == (standby, [])

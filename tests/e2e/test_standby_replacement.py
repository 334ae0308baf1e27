"""A counting VM on three hosts with DRBD changes its network and its standby node, and then fails over."""

import os
import signal

import pytest

from tests.support.lab.counting_vm import CountingVm
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.namespaces import wait_until

pytestmark = [pytest.mark.lab, pytest.mark.soak]


def use_replication_network(node):
    address = node.kernel.switch.replication_address(node.host.name)
    with (node.root / "etc/girginosvm/girginosvm.toml").open("a") as settings:
        settings.write(f'replication_address = "{address}"\n')
    (pid,) = node.agent_pids()
    os.kill(pid, signal.SIGKILL)
    wait_until(lambda: not node.agent_pids(), 30, "the end of the agent")
    node.start_process("agent")


def is_connected_on_replication_network(node):
    shown = node.kernel.run("drbdsetup", "show").stdout
    return "10.79." in shown and "10.77." not in shown


def test_vm_keeps_its_writes_with_a_new_network_and_a_new_standby_node():
    with KernelCluster(node_count=3) as cluster:
        vm = CountingVm(cluster)
        first, pids = vm.node, vm.node.qemu_pids()
        for node in cluster.nodes.values():
            use_replication_network(node)
        wait_until(lambda: is_connected_on_replication_network(first), 120, "the replication network")
        vm.wait_until_protected()

        def nodes_with_copy():
            return {copy["node"] for copy in cluster.api.call("GET", "/v1/replicas")["items"]}

        (name,) = cluster.nodes.keys() - nodes_with_copy()
        cluster.run(f"/v1/vms/{vm.id}/replicas", target=name)
        wait_until(lambda: nodes_with_copy() == {"h1", name}, 120, "the deletion of the old copy")
        vm.wait_until_protected()
        third = cluster.nodes[name]
        assert is_connected_on_replication_network(third)
        assert first.qemu_pids() == pids

        last = vm.wait_for_write(first)[-1]
        first.power_off()
        vm.wait_for_failover(third)
        assert vm.wait_for_write(third)[0] > last

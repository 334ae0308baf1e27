"""A migration fills the link that a protected VM needs for its leases and for the writes of real DRBD."""

import json

import pytest

from girginosvm.core.parsing.units import MIB
from tests.e2e.test_standby_replacement import is_connected_on_replication_network, use_replication_network
from tests.support.lab.counting_vm import CountingVm
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.memory_guest import build_memory_guest
from tests.support.lab.namespaces import run_command, wait_until

pytestmark = [pytest.mark.lab, pytest.mark.soak]

FILLED_MIB = 96
LINK_BYTES_PER_S = 2 * MIB
ROUTER = "10.79.0.250"


def on_switch(cluster, script):
    return run_command(cluster.switch.command_inside("sh", "-ec", script), True, 10).stdout


def limit_replication_network(cluster, source, target):
    """Send all from one node to the other through a slow link with a long queue, with AlmaLinux's congestion control.

    The switch routes these packets. On a bridge, the sender would know of their queue, unlike with a real switch.
    """
    on_switch(
        cluster,
        f"""ip address add {ROUTER}/24 dev replication
        sysctl -w net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.replication.send_redirects=0
        tc qdisc add dev replication root tbf rate {LINK_BYTES_PER_S}bps burst 128kb limit 32mb""",
    )
    for sender, receiver in ((source.host, target.host), (source.kernel, target.kernel)):
        address = cluster.switch.replication_address(receiver.name)
        sender.run("ip", "route", "add", address, "via", ROUTER, "congctl", "cubic")


def drop_leases_on_cluster_network(node):
    rule = f"ip daddr {node.host.address} udp dport 1995 drop"
    node.host.run("nft", f"table ip leases {{ chain input {{ type filter hook input priority -500; {rule}; }}; }}")


def test_protected_vm_keeps_its_lease_and_its_copy_while_another_one_fills_the_replication_network():
    with KernelCluster() as cluster:
        vm = CountingVm(cluster)
        source, target = vm.node, vm.standby
        with (source.root / "etc/girginosvm/girginosvm.toml").open("a") as settings:
            settings.write('migration_network = "replication"\n')
        limit_replication_network(cluster, source, target)
        for node in (source, target):
            use_replication_network(node)
        wait_until(lambda: is_connected_on_replication_network(source), 120, "the replication network")
        vm.wait_until_protected()
        drop_leases_on_cluster_network(target)

        image = build_memory_guest(source.host.state / "large", filled_mib=FILLED_MIB)
        source.upload_image("large", image)
        large = cluster.run("/v1/vms", name="large", image="large", node="h1", memory_mb=1024, network="lab")["vm"]
        registers = ("virsh", "qemu-monitor-command", "--hmp", large, "info registers")
        wait_until(lambda: "CR3=00010000" in source.host.run(*registers).stdout, 120, "the guest to start")
        wait_until(lambda: "HLT=1" in source.host.run(*registers).stdout, 120, "the guest to fill its memory")

        def losses_of_protection():
            return cluster.api.call("GET", "/v1/events?filter=kind=vm.unprotected")["items"]

        vm.wait_until_protected()
        losses, last = losses_of_protection(), vm.wait_for_write(source)[-1]
        cluster.run("/v1/vms/large/migrate", target="h2")

        link = json.loads(on_switch(cluster, "tc -json -statistics qdisc show dev replication"))[0]
        assert link["bytes"] > FILLED_MIB * MIB
        assert losses_of_protection() == losses
        assert vm.counts(source)[-1] > last
        assert cluster.api.call("GET", f"/v1/vms/{vm.id}/ha/explanation")["state"] == "protected"

        last = vm.wait_for_write(source)[-1]
        source.power_off()
        vm.wait_for_failover(target)
        assert vm.wait_for_write(target)[0] > last

"""VMs get their network back after NetworkManager or an administrator has changed the devices of the host."""

from __future__ import annotations

import asyncio
import io
import json
from pathlib import Path

import msgspec
import pytest

from girginosvm.core.host.host_types import PowerState
from girginosvm.core.logger import Logger
from girginosvm.daemon.agent.controllers import Controller
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.hypervisor.lease.frame_filter import NftFrameFilter
from girginosvm.hypervisor.process import run_checked
from tests.support.feature_reconciler import run_round
from tests.support.lab.namespaces import wait_until
from tests.support.network_lab import OUTSIDE, Namespace
from tests.support.network_scenarios import assert_carries, assert_routed_web_server

pytestmark = pytest.mark.host
ROUTER = "192.0.2.1"


def describe(node, device):
    """The state of a device that decides whether frames pass."""
    (link,) = json.loads(node.run("ip", "-json", "-details", "link", "show", device))
    port = link["linkinfo"].get("info_slave_data", {})
    flags = {name for name, value in port.items() if value is True}
    return link.get("master"), "UP" in link["flags"], link["mtu"], flags


def bridge_of(guest, node=None):
    return describe(node or guest.node, guest.nic.tap)[0]


def add_nat_guest(lab):
    fields = {"cidr": "192.0.2.0/24", "gateway": ROUTER}
    return lab.create_guest(lab.run(AddNetwork(name="lan", bridge="br-lan", kind="nat", **fields)), firewall="web")


def test_vm_returns_to_the_bridge_of_the_host_after_nmcli_connection_up(new_lab):
    lab = new_lab()
    (node,), router = lab.nodes, Namespace(lab.stack)
    node.ip(f"link add eth1 type veth peer name eth0 netns {router.pid}")
    router.ip("link set eth0 up", f"address add {ROUTER}/24 dev eth0")
    node.nmcli("connection add type bridge con-name br0 ifname br0 stp no ipv4.method disabled ipv6.method disabled")
    node.nmcli("connection add type ethernet con-name eth1 ifname eth1 master br0", "connection up eth1")
    guest = lab.create_guest(lab.run(AddNetwork(name="lan", bridge="br0", cidr="192.0.2.0/24", gateway=ROUTER)))
    assert guest.seen_as(router, ROUTER) == guest.address

    node.nmcli("connection up br0", "connection up eth1")
    assert bridge_of(guest) is None
    lab.wait_for_next_check()
    assert guest.seen_as(router, ROUTER) == guest.address

    node.nmcli("connection down br0")
    wait_until(lambda: "br0" not in node.ip("link"), 30, "the end of the bridge")
    with pytest.raises(AssertionError, match="bridge br0 of the host has disappeared"):
        lab.wait_for_next_check()
    assert "br0" not in node.ip("link")
    node.nmcli("connection up br0", "connection up eth1")
    lab.reconcile()
    assert guest.seen_as(router, ROUTER) == guest.address


def test_network_manager_leaves_our_devices_alone(new_lab):
    lab = new_lab()
    (node,) = lab.nodes
    node.give_uplink_to_network_manager()
    network = lab.run(AddNetwork(name="one", bridge="br-one", cidr="198.51.100.77/32", cidr6="2001:db8:ffff::/64"))
    routed, nat = lab.create_guest(network, firewall="web"), add_nat_guest(lab)
    private = lab.create_guest(lab.run(CreateVpc(name="vpc", cidr="10.9.0.0/24")))
    node.ip("tuntap add gvmtap mode tap", "link set gvmtap master br-lan up")  # the guests have veth devices
    ours = [name for name in node.run("ls", "/sys/class/net").split() if name not in ("lo", "eth0")]
    assert any(name.startswith("gv-vxlan") for name in ours)
    before = {name: describe(node, name) for name in ours}
    for change in ("general reload", "device reapply eth0", "connection up uplink"):
        node.nmcli(change)
        assert {name: describe(node, name) for name in ours} == before, change
        lab.wait_for_next_check()
        lab.outside.ip("neighbour flush all")
        assert_routed_web_server(lab, routed)
        assert nat.seen_as(lab.outside, OUTSIDE) == private.seen_as(lab.outside, OUTSIDE) == node.address
    assert node.services.run("ls", "/etc/NetworkManager/system-connections") == "uplink.nmconnection\n"


def test_each_change_of_a_tap_is_undone_and_logged(new_lab):
    lab, log = new_lab(), io.StringIO()
    guest = add_nat_guest(lab)
    node, tap = guest.node, guest.nic.tap
    node.context.log, before = Logger(log, level="warning"), describe(node, tap)
    client, server = guest.connect(lab.outside, OUTSIDE, 80)
    gateway_mac = node.run("cat", "/sys/class/net/br-lan/address")
    changes = {
        f"link set {tap} master br-nat": "it is in br-nat instead of br-lan",
        f"link set {tap} down": "it is down",
        f"link set {tap} mtu 1280": "its MTU is 1280 instead of 1500",
        f"link set {tap} type bridge_slave isolated on flood off": "its port settings were changed: flood, isolated",
        "link delete br-lan": "it is in no bridge instead of br-lan",
    }
    for change in changes:
        node.ip(change)
        lab.wait_for_next_check()
        assert describe(node, tap) == before, change
        assert_carries(client, server)
    lab.wait_for_next_check()
    logged = [(row["event"], row["tap"], row["reason"]) for row in map(json.loads, log.getvalue().splitlines())]
    assert logged == [("network.tap-repaired", tap, reason) for reason in changes.values()]
    assert node.run("cat", "/sys/class/net/br-lan/address") == gateway_mac


def test_change_of_a_tap_starts_a_round(new_lab):
    guest = add_nat_guest(new_lab())
    node = guest.node
    reconciler = NetworkReconciler(node.context)
    reconciler.resync_s = 3600
    controller = Controller(reconciler, node.context.log)
    node.context.trigger = lambda _: controller.trigger()

    master = Path("/sys/class/net", guest.nic.tap, "master")

    async def take_out_of_bridge():
        running = asyncio.create_task(controller.run())
        for _ in range(3):  # the first rounds start without a change
            await run_checked("ip", "link", "set", guest.nic.tap, "nomaster")
            await asyncio.to_thread(wait_until, master.exists, 30, "the repair")
        running.cancel()

    node.call(take_out_of_bridge)
    assert (bridge_of(guest), controller.problems) == ("br-lan", [])


def test_tap_that_has_to_be_cut_off_passes_no_frames(new_lab):
    lab = new_lab(2)
    guest = add_nat_guest(lab)
    (node, other), tap = lab.nodes, guest.nic.tap
    running = node.domains[guest.id]

    # Outside a bridge, no filter of a bridge protects the host.
    node.ip(f"link set {tap} nomaster", f"address add fe80::99/64 dev {tap}")
    assert guest.is_blocked(node, "fe80::99%eth0", 1996)

    node.domains[guest.id] = msgspec.structs.replace(running, power=PowerState.PAUSED)  # as while libvirt starts it
    lab.wait_for_next_check()
    assert bridge_of(guest) is None

    node.domains[guest.id] = running
    node.restart_agent()  # no filter is known to be in force
    node.call(run_round, NetworkReconciler(node.context))
    assert bridge_of(guest) is None

    leases = NftFrameFilter()
    node.call(leases.enforce, [tap])
    lab.reconcile()
    assert bridge_of(guest) == "br-lan"
    assert guest.is_blocked(lab.outside, OUTSIDE)
    node.call(leases.enforce, [])
    assert guest.seen_as(lab.outside, OUTSIDE) == node.address

    lab.begin_migration(guest)
    other.ip(f"tuntap add {tap} mode tap")
    other.domains[guest.id] = running
    lab.wait_for_next_check()
    assert bridge_of(guest, other) is None

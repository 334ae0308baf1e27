"""DHCP from a user's command to the leases of udhcpc and dhclient."""

from __future__ import annotations

import contextlib
import socket
import subprocess
import sys

import pytest

from girginosvm.features.network.firewall.commands import SetFirewall, SetPreset
from girginosvm.features.network.firewall.rules import PRESETS
from girginosvm.features.network.network.commands import AddNetwork, ChangeNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.vm.interface.commands import ChangeInterface, CommitInterfaceChange
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support import dhcp_messages as messages
from tests.support.dhcp_lab import Clients, has_received_dhcp, program, start_servers
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.lab_node import CHECKOUT
from tests.support.lab.namespaces import wait_until
from tests.support.network_lab import OUTSIDE, OUTSIDE6, NetworkLab

pytestmark = pytest.mark.host
COMMON = {"dns": ("192.0.2.53", "192.0.2.54", "2001:db8::53"), "mtu": 1400}


def network(name, **fields):
    return AddNetwork(name=name, bridge=f"br-{name}", **COMMON, **fields)


NAT = network("four", kind="nat", cidr="10.4.0.0/24", gateway="10.4.0.1", cidr6="fd00:4::/64")
LAN = network("lan", cidr="10.5.0.0/23", gateway="10.5.0.1", cidr6="fd00:5::/64", dhcp=True)
SUBNET = network("subnet", kind="routed", cidr="203.0.113.8/29", gateway="203.0.113.9", cidr6="2001:db8:2::/56")
SINGLE = network("single", cidr="198.51.100.77/32", cidr6="2001:db8:ffff::/64")
VPC = CreateVpc(name="vpc", cidr="10.9.0.0/24", cidr6="fd00:9::/64", **COMMON)
ISOLATED = CreateVpc(name="isolated", cidr="10.9.0.0/24", cidr6="fd00:9::/64", isolated=True, **COMMON)


@pytest.fixture(scope="module")
def lab():
    """One node with firewalld and a strict reverse path filter."""
    with contextlib.ExitStack() as stack:
        lab = NetworkLab(stack, 1)
        start_servers(lab)
        node = lab.nodes[0]
        lab.outside.ip(f"route add {SUBNET.cidr} via {node.address}", f"route add {SUBNET.cidr6} via {node.address6}")
        yield lab


def change_interface(lab, guest, **fields):
    engine, own = lab.engine, {"vm": guest.id, "node": guest.node.id}
    engine.run(ChangeInterface(vm=guest.id, **fields))
    task = engine.reader.value("SELECT created_index FROM vm_task WHERE vm = ?", (guest.id,))
    for report in (CommitInterfaceChange(task=task, **own), ReportTask(task=task, result={}, **own)):
        engine.run(report, node=guest.node.id)
    guest.generation = engine.reader.value("SELECT generation FROM vm WHERE id = ?", (guest.id,))
    engine.run(ReportVm(state="running", observed_generation=guest.generation, **own), node=guest.node.id)
    lab.reconcile()


@pytest.mark.parametrize(
    ("command", "address", "router", "reached"),
    [
        pytest.param(NAT, "10.4.0.2/24", "10.4.0.1", (OUTSIDE, OUTSIDE6), id="nat"),
        pytest.param(LAN, "10.5.0.2/23", "10.5.0.1", (), id="bridge"),
        pytest.param(SUBNET, "203.0.113.10/29", "203.0.113.9", (OUTSIDE, OUTSIDE6), id="routed"),
        pytest.param(SINGLE, "198.51.100.77/32", "169.254.0.1", (OUTSIDE, OUTSIDE6), id="single"),
        pytest.param(VPC, "10.9.0.2/24", "10.9.0.1", (OUTSIDE,), id="vpc"),
        pytest.param(ISOLATED, "10.9.0.1/24", "", (), id="isolated"),
    ],
)
def test_locked_guest_gets_working_settings(lab, command, address, router, reached):
    guest = lab.create_guest(lab.engine.run(command), firewall="locked")
    clients, name = Clients(lab, guest), lab.engine.reader.value("SELECT name FROM vm WHERE id = ?", (guest.id,))
    expected = {"address": address, "router": router, "dns": "192.0.2.53 192.0.2.54", "name": name, "mtu": 1400}
    assert clients.udhcpc() == clients.udhcpc("-B") == clients.dhclient() == expected
    assert clients.dhclient6() == (guest.address6, "2001:db8::53")
    if command is not LAN:
        route = "default via fe80::1" if OUTSIDE6 in reached else "fd00:9::/64"
        wait_until(lambda: route in guest.run("ip", "-6", "route"), 20, "the router advertisement")
    assert ("default" in guest.run("ip", "-6", "route")) == (OUTSIDE6 in reached)
    assert all(guest.seen_as(lab.outside, target) for target in reached)


def test_renewal_with_offloaded_checksum_passes_every_firewall(lab):
    guest = lab.create_guest(lab.engine.run(CreateVpc(name="renewals", cidr="10.7.0.0/24")))
    client = guest.socket(socket.AF_INET, socket.SOCK_DGRAM)
    client.bind(("", 68))
    closed = SetFirewall(vm=guest.id, default_in="drop", default_out="drop")
    for command in (*(SetPreset(vm=guest.id, name=name) for name in PRESETS), closed):
        lab.run(command)
        client.sendto(messages.request(guest.nic.mac, messages.REQUEST, has=guest.address), ("10.7.0.1", 67))
        assert messages.verdict(client.recv(1500)) == (messages.ACK, guest.address)


def test_server_of_the_lan_hears_a_guest_only_without_dhcp(lab, tmp_path):
    lan = lab.engine.run(AddNetwork(name="office", bridge="br-office", cidr="10.6.0.0/24"))
    guest = lab.create_guest(lan)
    guest.node.ip(f"link add office up master br-office type veth peer name office netns {lab.outside.pid}")
    lab.outside.ip("link set office up", "address add 10.6.0.254/24 dev office", "link show office")
    guest.node.ip("link show office")
    lines = ("interface office", "start 10.6.0.99", "end 10.6.0.99", "option subnet 255.255.255.0")
    (tmp_path / "conf").write_text("\n".join((*lines, f"lease_file {tmp_path}/leases", f"pidfile {tmp_path}/pid", "")))
    with lab.outside.call(subprocess.Popen, [program("busybox"), "udhcpd", "-f", "-a1", tmp_path / "conf"]) as server:
        try:
            clients = Clients(lab, guest)
            assert clients.udhcpc("-T1")["address"] == "10.6.0.99/24"
            lab.run(ChangeNetwork(network=lan["network"], dhcp=True))
            in_lan = lab.outside.frames("office", 0x800)
            assert clients.udhcpc()["address"] == "10.6.0.1/24"
            assert not has_received_dhcp(in_lan)
            lab.run(ChangeNetwork(network=lan["network"], dhcp=False))
            assert clients.udhcpc()["address"] == "10.6.0.99/24"
            assert has_received_dhcp(in_lan)
        finally:
            server.kill()


def test_lease_follows_migration_restart_of_the_agent_and_changes(new_lab):
    lab = new_lab(2, has_services=False)
    with start_servers(lab):
        guest = lab.create_guest(lab.engine.run(VPC))
        clients = Clients(lab, guest)
        first, _ = clients.dhclient(), clients.dhclient6()
        lab.migrate(guest)
        assert clients.dhclient() == first
        assert "DHCPDISCOVER" not in clients.output
    for node in lab.nodes:
        node.restart_agent()
    start_servers(lab)
    change_interface(lab, guest, address="10.9.0.77", address6="fd00:9::77")
    assert clients.dhclient()["address"] == "10.9.0.77/24"
    assert "DHCPNAK" in clients.output
    assert clients.dhclient6()[0] == "fd00:9::77"
    change_interface(lab, guest, network=lab.engine.run(NAT)["network"])
    guest.node.ip(f"link set {guest.nic.tap} master {NAT.bridge}", f"link show {NAT.bridge}")
    assert clients.dhclient()["address"] == "10.4.0.2/24"
    assert guest.seen_as(lab.outside, OUTSIDE) == guest.node.address


@pytest.mark.soak
def test_guest_in_a_vlan_gets_its_address():
    with KernelHosts(1) as machines:
        command = ("env", "-C", CHECKOUT, sys.executable, "-m", "tests.support.dhcp_in_vlan")
        output = machines.hosts[0].run(*command, timeout=1400).stdout
    assert output.splitlines()[-1] == "192.0.2.2/24 192.0.2.2/24 192.0.2.2"

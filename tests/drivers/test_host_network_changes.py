"""Bridges, MTU and replication address are changed through a real NetworkManager, between two nodes in namespaces."""

from __future__ import annotations

import re
import subprocess
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.system import durable_files
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.hypervisor.host_network import bus
from girginosvm.hypervisor.net import firewalld
from tests.support.host_network_lab import ChangingNode
from tests.support.lab.namespaces import wait_until
from tests.support.network_lab import OUTSIDE, OUTSIDE6, NetworkLab
from tests.support.network_services import PID_NAMESPACE

pytestmark = pytest.mark.host
INSTALLER = Path(__file__).parents[2] / "packaging/install.sh"
DEVICES_PAGE = Path(__file__).parents[2] / "docs/vms/devices.md"
JOURNAL_FAILPOINTS = ("agent/host-network-journal:before", "agent/host-network-journal:after")


class KilledError(Exception):
    """The agent ends here."""


@pytest.fixture(scope="module")
def lab():
    with ExitStack() as stack, pytest.MonkeyPatch.context() as patch:
        # NetworkManager refuses a caller whose process it cannot see.
        patch.setattr(bus, "run", partial(bus.run, "nsenter", f"--pid={PID_NAMESPACE}"))
        yield NetworkLab(stack)


@pytest.fixture(scope="module")
def hosts(lab, tmp_path_factory):
    hosts = [ChangingNode(lab, number, tmp_path_factory.mktemp("journal")) for number in (0, 1)]
    lab.reconcile()
    return hosts


@pytest.fixture
def host(hosts):
    """The first node. The report of a failed test shows its devices."""
    yield hosts[0]
    print(hosts[0].node.services.run("nmcli", "device"), hosts[0].node.run("ip", "-brief", "address"))


@pytest.fixture
def bridged(host):
    """The first node with its address on br0, which also has a tap that no node would put back."""
    host.change("br0", bridge="eth0")
    host.node.ip("tuntap add vnet0 mode tap", "link set vnet0 master br0 up")
    yield host
    host.node.ip("link delete vnet0")
    host.change("br0", deletes=True)


def test_bridge_takes_all_of_the_card_and_gives_it_back(host):
    node = host.node
    node.nmcli("connection modify uplink ipv4.dns 192.0.2.53 ipv6.dns 2001:db8::53 connection.zone work")
    node.services.run("nmcli", "connection", "modify", "uplink", "ipv4.routes", f"10.9.0.0/16 {OUTSIDE} table=7")
    node.nmcli("device reapply eth0")

    def settings(profile):
        return node.services.run("nmcli", "-t", "-f", "ipv4,ipv6,connection.zone", "connection", "show", profile)

    before, expected = host.devices(), settings("uplink").replace("route-metric:-1", "route-metric:99")
    host.change("br0", bridge="eth0")
    assert host.devices()["br0"] == (("eth0",), *before["eth0"][1:])
    assert (settings("br0"), node.run("cat", "/sys/class/net/br0/address").strip()) == (expected, node.mac)
    assert "type=bridge" in host.saved_profiles()
    host.change("br0", deletes=True)
    assert (host.devices(), settings("uplink")) == (before, expected)
    assert "type=bridge" not in host.saved_profiles()


def test_bridge_keeps_the_default_route_when_a_second_card_has_one(lab, host):
    node = host.node
    node.nmcli("connection modify uplink ipv4.route-metric -1 ipv6.route-metric -1", "connection up uplink")
    second = "ipv4.method manual ipv4.addresses 10.30.0.11/24 ipv4.gateway 10.30.0.1 ipv6.method disabled"
    node.nmcli(f"connection add type ethernet con-name second ifname dead {second}", "connection up second")
    try:
        host.change("br0", bridge="eth0", confirm_s=5)
        assert host.devices()["br0"][3] == OUTSIDE
        # As after a boot, the card is there first, and gets the metric of the first card.
        node.nmcli("connection down br0", "connection down second", "connection up second", "connection up br0")
        wait_until(lambda: host.devices()["br0"][3] == OUTSIDE, 20, "the default route of the bridge")
        host.change("br0", deletes=True)
        assert host.devices()["eth0"][3] == OUTSIDE
    finally:
        node.nmcli("connection delete second")


@contextmanager
def lease_on_eth1(lab, host, directory):
    """Give eth1 the address 10.30.0.77 and the best default route by DHCP."""
    lab.outside.ip("address add 10.30.0.1/24 dev switch")
    options = "--no-daemon --conf-file=/dev/null --port=0 --no-ping --interface=switch --bind-interfaces"
    command = [
        "dnsmasq",
        *options.split(),
        "--dhcp-range=10.30.0.77,10.30.0.77",
        f"--dhcp-leasefile={directory}/leases",
    ]
    with lab.outside.call(subprocess.Popen, command) as server:
        try:
            settings = "ipv4.method auto ipv4.route-metric 50 ipv6.method disabled"
            host.node.nmcli(
                f"connection add type ethernet con-name lease ifname eth1 {settings}", "connection up lease"
            )
            yield
        finally:
            server.terminate()
            host.node.nmcli("connection delete lease")
            lab.outside.ip("address delete 10.30.0.1/24 dev switch")


def test_card_gives_up_its_lease_and_its_default_route_and_gets_them_back_by_an_undo(lab, bridged, tmp_path):
    with lease_on_eth1(lab, bridged, tmp_path):
        before = bridged.devices()
        assert before["eth1"] == ((), ("10.30.0.77/24",), 1500, "10.30.0.1")
        assert "the address 10.30.0.77 is a lease" in installer(bridged, "address=10.30.0.77; check_lease")
        assert installer(bridged, f"address={bridged.node.address}; check_lease") == ""
        bridged.begin("br0", bridge="eth1")
        bridged.node.call(bridged.driver.settle)
        wait_until(lambda: bridged.devices() == before, 20, "the lease")
        bridged.change("br0", bridge="eth1")
        assert bridged.devices()["br0"] == (("eth1",), before["br0"][1], 1500, OUTSIDE)
        assert bridged.devices()["eth1"][1] == ()
        bridged.change("br0", bridge="eth0")


def installer(host, commands):
    """Run functions of the installer on a host that has no node yet."""
    return host.node.services.run("bash", "-c", f". {INSTALLER}; own_address() {{ :; }}; {{ {commands}; }} 2>&1")


def firewall_cmd(host, options):
    """Return what firewalld has now, which must be what it has permanently."""
    now, saved = (host.node.services.run("firewall-cmd", *scope, *options.split()) for scope in ((), ("--permanent",)))
    assert now == saved
    return now.strip()


def test_installer_opens_the_ports_in_the_zone_of_the_nodes_address(host):
    host.node.nmcli("connection modify uplink connection.zone internal", "device reapply eth0")
    try:
        assert f"in the zone internal, which has the address {host.node.address}" in installer(host, "open_firewall")
        assert "girginosvm" in firewall_cmd(host, "--zone=internal --list-services")
        host.node.services.run("firewall-cmd", "--zone=home", "--add-source=198.51.100.0/24")
        assert installer(host, f"zone_of {host.node.address}") == "home\n"
        host.node.services.run("firewall-cmd", "--zone=home", "--remove-source=198.51.100.0/24")
    finally:
        host.node.nmcli("connection modify uplink connection.zone public", "device reapply eth0")


def test_only_the_replication_subnet_is_let_into_the_zone_of_its_card(host):
    unused = "connection.zone dmz ipv4.method disabled ipv6.method disabled"
    host.node.nmcli(f"connection add type ethernet con-name disks ifname eth1 {unused}", "connection up disks")
    try:
        host.change("eth1", address="10.21.0.11/24")
        rule = 'rule family="ipv4" source address="10.21.0.0/24" service name="girginosvm" accept'
        assert firewall_cmd(host, "--zone=dmz --list-rich-rules") == rule
        assert host.node.call(partial(firewalld.allow_tunnels, (), (7790,), allowed=True))
        assert firewall_cmd(host, "--zone=dmz --list-ports") == "7790/udp"
        host.change("eth1", address="")
        assert firewall_cmd(host, "--zone=dmz --list-rich-rules") == ""
    finally:
        host.node.nmcli("connection delete disks")


def test_change_that_cuts_the_node_off_is_undone(bridged):
    before = bridged.devices(), bridged.saved_profiles()
    with pytest.raises(HostError, match="undone: node n2 is unreachable"):
        bridged.change("br0", bridge="dead", mtu=1400, confirm_s=8)  # a first look can come before the MTU is set
    wait_until(
        lambda: bridged.check() == {OUTSIDE: ("ok", 0), OUTSIDE6: ("ok", 0), "n2": ("ok", 1500)}, 20, "the old network"
    )
    assert (bridged.devices(), bridged.saved_profiles()) == before
    assert bridged.bridge_of("vnet0") == "br0"


def test_network_manager_undoes_the_change_of_a_dead_agent(bridged):
    before = bridged.devices(), bridged.saved_profiles()
    bridged.begin("br0", bridge="dead", mtu=1400, rollback_s=6)
    assert (bridged.devices() != before[0], bridged.saved_profiles()) == (True, before[1])
    wait_until(lambda: bridged.devices()["br0"] == before[0]["br0"], 30, "the rollback")
    assert bridged.check()["n2"] == ("ok", 1500)
    assert bridged.bridge_of("vnet0") == "br0"
    with pytest.raises(HostError, match="checkpoint"):
        bridged.node.call(bridged.driver.save)
    assert bridged.node.call(bridged.driver.settle) == "undone"
    assert (bridged.devices(), bridged.saved_profiles()) == before


def test_deleted_bridge_comes_back(bridged):
    before = bridged.devices(), bridged.saved_profiles()
    bridged.begin("br0", deletes=True)
    assert "br0" not in bridged.devices()
    bridged.node.call(bridged.driver.settle)
    wait_until(lambda: (bridged.devices(), bridged.saved_profiles()) == before, 20, "the old network")


def test_change_is_undone_after_a_restart_of_network_manager_has_lost_the_checkpoint(host):
    before = host.devices(), host.saved_profiles()
    host.begin("br0", bridge="eth0", mtu=1400)
    host.restart_network_manager()
    assert host.node.call(host.driver.settle) == "undone"
    assert (host.devices(), host.saved_profiles()) == before


@pytest.mark.parametrize(("point", "outcome"), list(zip(JOURNAL_FAILPOINTS, ("undone", "saved"), strict=True)))
def test_crash_while_saving_ends_in_one_of_both_states(host, monkeypatch, point, outcome):
    def crash(name):
        if point.endswith(name):
            raise KilledError

    host.begin("eth0", mtu=1400)
    with monkeypatch.context() as patch:
        patch.setattr(durable_files, "failpoint", crash)
        with pytest.raises(KilledError):
            host.node.call(host.driver.save)
    assert host.node.call(host.driver.settle) == outcome
    found = host.devices()["eth0"][2], "mtu=1400" in host.saved_profiles()
    assert found == ((1400, True) if outcome == "saved" else (1500, False))
    host.change("eth0", mtu=1500)


def test_large_mtu_is_saved_only_if_the_switch_carries_it(lab, hosts, host):
    hosts[1].change("eth1", mtu=9000, address="10.20.0.12/24")
    before = host.devices()
    with pytest.raises(
        HostError, match=r"9000 bytes do not reach n2 in network 10.20.0.0/24, but packets of 1500 bytes do"
    ):
        host.change("eth1", mtu=9000, address="10.20.0.11/24", confirm_s=0)
    assert (host.devices(), host.driver.replication_address()) == (before, "")
    lab.outside.ip("link set n1b mtu 9000", "link set n2b mtu 9000")
    host.change("eth1", mtu=9000, address="10.20.0.11/24")
    assert (host.check(subnet="10.20.0.0/24")["n2"], host.driver.replication_address()) == (
        ("ok", 9000),
        "10.20.0.11/24",
    )
    host.change("eth1", address="10.20.0.21/24")
    assert host.devices()["eth1"][1] == ("10.20.0.21/24",)
    for each in hosts:
        each.change("eth1", mtu=1500, address="")
    assert (host.devices(), host.driver.replication_address()) == (before, "")


def test_bridge_that_an_administrator_has_made_keeps_its_taps(host):
    host.node.nmcli(
        "connection add type bridge con-name br1 ifname br1 stp no ipv4.method disabled ipv6.method disabled",
        "connection add type ethernet con-name port ifname eth1 master br1",
        "connection up port",
    )
    host.node.ip("tuntap add vnet1 mode tap", "link set vnet1 master br1 up")
    before = host.devices()
    host.begin("br1", mtu=9000)
    assert (host.devices()["br1"][2], host.devices()["eth1"][2], host.bridge_of("vnet1")) == (9000, 9000, "br1")
    host.node.call(host.driver.settle)
    assert (host.devices(), host.bridge_of("vnet1")) == (before, "br1")
    host.node.nmcli("connection delete port br1")


@pytest.mark.parametrize(
    ("edit", "revert"),
    [
        ("ip address add 10.8.0.1/24 dev eth0", "ip address delete 10.8.0.1/24 dev eth0"),
        ("ip route add 10.8.0.0/24 dev eth0", "ip route delete 10.8.0.0/24"),
        (
            "nmcli connection modify uplink ipv4.gateway 198.51.100.2",
            f"nmcli connection modify uplink ipv4.gateway {OUTSIDE}",
        ),
    ],
)
def test_device_that_differs_from_its_profile_is_refused(host, edit, revert):
    host.node.services.run(*edit.split())
    with pytest.raises(HostError, match="eth0 differs from its profile"):
        host.change("eth0", mtu=1400)
    host.node.services.run(*revert.split())


def test_device_that_another_program_has_set_up_is_refused(host):
    host.node.ip("link add other up type bridge", "address add 10.8.0.1/24 dev other")
    with pytest.raises(HostError, match="NetworkManager has not set up other"):
        host.change("other", mtu=1400)
    host.node.ip("link delete other")


def test_bridge_of_a_network_gets_its_card_host_by_host(lab, hosts, host):
    lab.outside.ip("address add 192.0.2.1/24 dev switch")
    network = lab.run(AddNetwork(name="lan", bridge="br-lan", cidr="192.0.2.0/24", gateway="192.0.2.1"))["network"]
    guest = lab.create_guest({"network": network})
    assert host.check(network) == {"192.0.2.1": ("silent", 0), "n2": ("silent", 0)}
    before = host.devices()
    host.begin("br-lan", bridge="eth1")
    host.node.call(host.driver.settle)
    lab.wait_for_next_check()
    assert (host.devices(), host.bridge_of(guest.nic.tap)) == (before, "br-lan")
    for each in hosts:
        each.change("br-lan", bridge="eth1")
    lab.wait_for_next_check()
    assert host.check(network) == {"192.0.2.1": ("ok", 0), "n2": ("ok", 1500)}
    assert guest.seen_as(lab.outside, "192.0.2.1") == guest.address
    with pytest.raises(HostError, match="n2 does not answer in network lan"):
        host.change("br-lan", bridge="dead", confirm_s=0)
    lab.outside.ip("link set n2b mtu 1420")
    assert host.check(network)["n2"] == ("too-small", 1400)


def test_documented_commands_store_the_number_of_virtual_functions_in_a_profile(host):
    """No card here has such functions, so the profile names a device that does not exist."""

    def functions():
        return host.node.services.run("nmcli", "-g", "sriov.total-vfs", "connection", "show", "absent0").strip()

    modify, add = re.findall(r"nmcli (connection [^`\n]* sriov\.total-vfs 8)", DEVICES_PAGE.read_text())
    host.node.nmcli(add.replace("eth2", "absent0"))
    try:
        assert functions() == "8"
        host.node.nmcli("connection modify absent0 sriov.total-vfs 2")
        assert functions() == "2"
        host.node.nmcli(modify.replace("NAME", "absent0"))
        assert functions() == "8"
    finally:
        host.node.nmcli("connection delete absent0")

"""The packets of VMs pass firewalld and the reverse path filters of their nodes, and the hosts stay protected."""

from __future__ import annotations

import pytest

from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.hypervisor.net.borrowed_parameters import BorrowedParameters
from girginosvm.hypervisor.net.iproute import get_parameter, set_parameter
from tests.support.network_lab import OUTSIDE, OUTSIDE6
from tests.support.network_scenarios import add_routed_subnet, assert_carries, assert_routed_web_server

pytestmark = pytest.mark.host


def test_vms_stay_connected_after_reload_and_restart_of_firewalld(new_lab):
    lab = new_lab(2)
    first, _ = lab.nodes
    first.give_uplink_to_network_manager()
    far = lab.create_guest(add_routed_subnet(lab), 1)
    nat = lab.create_guest(lab.engine.rows("SELECT id AS network FROM network WHERE kind = 'nat'")[0])
    vpc = lab.run(CreateVpc(name="vpc", cidr="10.9.0.0/24"))
    private, peer = lab.create_guest(vpc), lab.create_guest(vpc, 1)
    for change in (lambda: None, first.services.reload_firewalld, first.services.restart_firewalld):
        change()  # no round of the agent follows
        assert_routed_web_server(lab, far)
        assert nat.seen_as(far, far.address) == nat.seen_as(lab.outside, OUTSIDE) == first.address
        assert private.seen_as(lab.outside, OUTSIDE) == first.address
        assert_carries(*peer.connect(private, private.address, 22))
        assert nat.is_blocked(first, first.address, 22)
        assert lab.outside.is_blocked(first, first.address, 23)


def test_bridge_returns_to_its_zone_unless_it_was_given_another(new_lab):
    lab = new_lab()
    (node,) = lab.nodes
    guest = lab.create_guest(lab.run(AddNetwork(name="one", bridge="br-one", cidr="198.51.100.77/32")))
    node.services.run("firewall-cmd", "--zone=girginosvm", "--remove-interface=br-one")
    node.services.run("firewall-cmd", "--zone=dmz", "--change-interface=br-nat")
    assert guest.is_blocked(lab.outside, OUTSIDE)
    lab.wait_for_next_check()
    assert guest.seen_as(lab.outside, OUTSIDE) == guest.address
    assert node.services.run("firewall-cmd", "--get-zone-of-interface=br-nat") == "dmz\n"


def test_connections_of_routed_vm_continue_when_it_moves_away_and_back(new_lab):
    lab = new_lab(2)
    guest = lab.create_guest(add_routed_subnet(lab))
    connections = [guest.connect(lab.outside, address, 81) for address in (OUTSIDE, OUTSIDE6)]
    connections += [lab.outside.connect(guest, address, 80) for address in (guest.address, guest.address6)]
    for _ in range(2):
        lab.migrate(guest)
        for client, server in connections * 100:  # more than the window that the other node remembers
            assert_carries(client, server)
            assert_carries(server, client)
        assert_routed_web_server(lab, guest)


@pytest.mark.parametrize("addresses", [("10.1.0.1", "10.1.0.2"), ("fd00:1::1", "fd00:1::2")], ids=["ipv4", "ipv6"])
def test_routed_vm_is_reached_over_the_second_card_of_a_cluster(new_lab, addresses):
    lab = new_lab(2, cluster_addresses=addresses)
    first, second = lab.nodes
    first.services.run("firewall-cmd", "--zone=internal", "--add-interface=eth1")

    def host_state():
        filters = [second.call(get_parameter, f"ipv4/conf/{name}/rp_filter") for name in ("all", "eth0", "eth1")]
        routes = second.run("ip", "-6", "route", "show", "table", "all", "proto", "196")
        policy = second.run("nft", "list chain inet firewalld filter_FWD_policy_girginosvm-relay_allow")
        return filters, routes, second.run("ip", "-6", "rule"), policy

    before = host_state()
    subnet = add_routed_subnet(lab)
    far = lab.create_guest(subnet, 1)
    assert_routed_web_server(lab, far)
    assert second.call(get_parameter, "ipv4/conf/eth0/rp_filter") != 2
    second.restart_agent()
    lab.delete_guest(far)
    lab.run(RemoveNetwork(network=subnet["network"]))
    assert host_state() == before


def test_parameter_that_the_administrator_has_changed_since_is_not_restored(namespace, tmp_path):
    name, record = "ipv4/conf/lo/rp_filter", tmp_path / "record.json"
    set_parameter(name, 1)
    BorrowedParameters(record).ensure({name: 2, "ipv4/conf/missing/rp_filter": 2})
    assert (get_parameter(name), BorrowedParameters(record).host_value(name)) == (2, 1)
    set_parameter(name, 0)
    BorrowedParameters(record).ensure({})
    assert get_parameter(name) == 0

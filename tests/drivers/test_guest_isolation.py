"""A guest can neither read nor open what belongs to another guest or to a node."""

from __future__ import annotations

import sys

import pytest

from tests.support import isolation_scenarios as scenarios
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.lab_node import CHECKOUT

pytestmark = pytest.mark.host


@pytest.mark.parametrize(
    "scenario",
    [
        scenarios.guest_behind_nat_gets_no_frames_of_a_vpc,
        scenarios.traffic_of_a_network_without_firewall_opens_no_firewall,
        scenarios.new_vm_inherits_no_connections_with_its_address,
        scenarios.busy_connection_of_locked_vm_survives_a_migration_and_the_way_back,
        scenarios.own_network_of_a_rule_does_not_include_guests_behind_nat,
        scenarios.dropped_packet_opens_no_connection_of_a_routed_vm,
        scenarios.management_ports_are_closed_at_every_address_of_another_node,
        scenarios.guest_cannot_probe_for_the_ipv6_address_of_another,
        scenarios.guest_behind_nat_reaches_no_link_local_address,
        scenarios.vpc_of_a_customer_reaches_neither_nodes_nor_private_networks,
        scenarios.invalid_packet_does_not_leave_with_a_private_address,
        scenarios.routed_vm_on_another_node_is_reached_although_hosts_drop_invalid_packets,
        scenarios.large_packets_pass_locked_firewalls,
    ],
)
def test_scenario_passes(scenario):
    """Fails if an assertion in the scenario does: each sends real packets, and checks that forbidden ones do not arrive
    or that allowed ones do."""
    scenarios.run_scenario(scenario)


@pytest.mark.lab
@pytest.mark.soak
def test_node_accepts_connections_when_a_guest_has_filled_the_table():
    """It needs a kernel of its own: the size of the table is one setting for all namespaces."""
    scenario = scenarios.node_accepts_connections_when_a_guest_has_filled_the_table
    with KernelHosts(1) as machines:
        (host,) = machines.hosts
        limit = f"echo {scenarios.SMALL_CONNTRACK_MAX} >/proc/sys/net/netfilter/nf_conntrack_max"
        host.run("sh", "-ec", f"modprobe nf_conntrack; {limit}")
        command = ("env", "-C", CHECKOUT, sys.executable, "-m", scenarios.__name__, scenario.__name__)
        done = host.run(*command, check=False, timeout=1400)
    assert done.stdout.split() == [scenario.__name__], done.stderr

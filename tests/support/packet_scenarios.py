"""Runs the scenarios about isolation and connection tracking without pytest, as in a host with its own kernel.

``python -m tests.support.packet_scenarios [--firewalld] NAME`` prints the name if the scenario passes.
"""

from __future__ import annotations

import sys
from contextlib import ExitStack

from tests.support import connection_scenarios, forwarding_scenarios, isolation_scenarios, open_connection_scenarios
from tests.support.network_lab import NetworkLab, prepare_labs

_ISOLATION = (
    isolation_scenarios.guest_behind_nat_gets_no_frames_of_a_vpc,
    isolation_scenarios.vpcs_without_firewall_keep_their_answers_apart,
    isolation_scenarios.traffic_of_a_network_without_firewall_opens_no_firewall,
    isolation_scenarios.new_vm_inherits_no_connections_with_its_address,
    isolation_scenarios.busy_connection_of_locked_vm_survives_a_migration_and_the_way_back,
    isolation_scenarios.own_network_of_a_rule_does_not_include_guests_behind_nat,
    isolation_scenarios.dropped_packet_opens_no_connection_of_a_routed_vm,
    isolation_scenarios.management_ports_are_closed_at_every_address_of_another_node,
    isolation_scenarios.guest_cannot_probe_for_the_ipv6_address_of_another,
    isolation_scenarios.guest_behind_nat_reaches_no_link_local_address,
    isolation_scenarios.invalid_packet_does_not_leave_with_a_private_address,
    isolation_scenarios.routed_vm_on_another_node_is_reached_although_hosts_drop_invalid_packets,
    isolation_scenarios.large_packets_pass_locked_firewalls,
)
# By the number of nodes that they need.
SCENARIOS = {
    scenario: 2 if scenario in isolation_scenarios.WITH_TWO_NODES else 1 for scenario in _ISOLATION
} | connection_scenarios.SCENARIOS
SCENARIOS[forwarding_scenarios.forwarded_ports_reach_their_guests_only] = 2
SCENARIOS |= dict.fromkeys(open_connection_scenarios.SCENARIOS, 1)
# `firewall-cmd --add-service=http`, without a start of Python. Scenarios use the port to see that a node is reached.
_FIREWALLD = ("org.fedoraproject.FirewallD1", "/org/fedoraproject/FirewallD1", "org.fedoraproject.FirewallD1.zone")
_ALLOW_HTTP = ("busctl", "--timeout=120", "call", *_FIREWALLD, "addService", "ssi", "", "http", "0")
prepare_forks = prepare_labs  # see fork_server.py


def run(scenario, *, has_services):
    with ExitStack() as stack:
        lab = NetworkLab(stack, SCENARIOS[scenario], has_services=has_services)
        for node in lab.nodes if has_services else ():
            node.run(*_ALLOW_HTTP)
        scenario(lab)


if __name__ == "__main__":
    by_name = {scenario.__name__: scenario for scenario in SCENARIOS}
    run(by_name[sys.argv[-1]], has_services="--firewalld" in sys.argv)
    print(sys.argv[-1])

"""Runs the scenarios about isolation and connection tracking without pytest, as in a host with its own kernel.

``python -m tests.support.packet_scenarios [--firewalld] NAME...`` prints the name of each scenario that passes.
"""

from __future__ import annotations

import sys
import traceback
from contextlib import ExitStack

from tests.support import connection_scenarios, forwarding_scenarios, isolation_scenarios
from tests.support.network_lab import NetworkLab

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


def run(scenario, *, has_services):
    with ExitStack() as stack:
        lab = NetworkLab(stack, SCENARIOS[scenario], has_services=has_services)
        for node in lab.nodes if has_services else ():
            node.services.run("firewall-cmd", "--add-service=http")  # scenarios use it to see that a node is reached
        scenario(lab)


if __name__ == "__main__":
    by_name = {scenario.__name__: scenario for scenario in SCENARIOS}
    for name in (word for word in sys.argv[1:] if word != "--firewalld"):
        try:
            run(by_name[name], has_services="--firewalld" in sys.argv)
        except Exception:
            print(name, traceback.format_exc(), file=sys.stderr, flush=True)
        else:
            print(name, flush=True)

"""A guest can neither read nor open what belongs to another guest or to a node."""

from __future__ import annotations

import sys

import pytest

from tests.support import isolation_scenarios as scenarios
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.lab_node import CHECKOUT

pytestmark = pytest.mark.host


def case(scenario, *, fault=""):
    marks = [pytest.mark.xfail(reason=fault, raises=AssertionError)] if fault else []
    return pytest.param(scenario, id=scenario.__name__, marks=marks)


@pytest.mark.parametrize(
    "scenario",
    [
        case(
            scenarios.guest_behind_nat_gets_no_frames_of_a_vpc,
            fault="masquerading lets a guest take the VXLAN port of its node",
        ),
        case(
            scenarios.traffic_of_a_network_without_firewall_opens_no_firewall,
            fault="bridges without a firewall share the conntrack zone of the host",
        ),
        case(
            scenarios.new_vm_inherits_no_connections_with_its_address,
            fault="conntrack entries outlive their VM",
        ),
        case(scenarios.busy_connection_of_locked_vm_survives_a_migration_and_the_way_back),
        case(scenarios.own_network_of_a_rule_does_not_include_guests_behind_nat),
        case(
            scenarios.dropped_packet_opens_no_connection_of_a_routed_vm,
            fault="a routed connection is confirmed before the bridge drops its packet",
        ),
        case(scenarios.management_ports_are_closed_at_every_address_of_another_node),
        case(scenarios.guest_cannot_probe_for_the_ipv6_address_of_another),
        case(
            scenarios.guest_behind_nat_reaches_no_link_local_address,
            fault="only VPCs block link-local destinations",
        ),
        case(
            scenarios.invalid_packet_does_not_leave_with_a_private_address,
            fault="only VPCs drop invalid packets, which are not masqueraded",
        ),
        case(scenarios.routed_vm_on_another_node_is_reached_although_hosts_drop_invalid_packets),
        case(scenarios.large_packets_pass_locked_firewalls),
    ],
)
def test_scenario_passes(scenario):
    scenarios.run_scenario(scenario)


@pytest.mark.lab
@pytest.mark.soak
@pytest.mark.parametrize(
    "scenario",
    [
        case(
            scenarios.vpcs_without_firewall_keep_their_answers_apart,
            fault="a bridge without a firewall tracks a packet before it has the zone of its VPC",
        ),
        case(
            scenarios.node_accepts_connections_when_a_guest_has_filled_the_table,
            fault="guests have no limit of connections, and those of the node are tracked, too",
        ),
    ],
)
def test_scenario_passes_on_a_kernel_of_its_own(scenario):
    """It has nf_conntrack_bridge, as AlmaLinux does. The size of the table is one setting for all namespaces."""
    with KernelHosts(1) as machines:
        (host,) = machines.hosts
        limit = f"echo {scenarios.SMALL_CONNTRACK_MAX} >/proc/sys/net/netfilter/nf_conntrack_max"
        host.run("sh", "-ec", f"modprobe nf_conntrack; {limit}")
        command = ("env", "-C", CHECKOUT, sys.executable, "-m", scenarios.__name__, scenario.__name__)
        done = host.run(*command, check=False, timeout=1400)
    if done.returncode and "\nAssertionError" not in done.stderr:
        pytest.fail(done.stderr)
    assert done.stdout.split() == [scenario.__name__], done.stderr

"""What guests put into the tables of their host's kernel is limited, and ends with their VM."""

from __future__ import annotations

import pytest

from tests.support import connection_scenarios, packet_scenarios
from tests.support.lab.kernel_host import KernelHosts

pytestmark = pytest.mark.host
NAMES = [scenario.__name__ for scenario in packet_scenarios.SCENARIOS]


@pytest.mark.parametrize("scenario", connection_scenarios.SCENARIOS)
def test_scenario_passes(scenario):
    """Fails if an assertion in the scenario does: each sends real packets, and checks which of them arrive or what they
    leave in the tables of the host's kernel."""
    packet_scenarios.run(scenario, has_services=False)


@pytest.mark.soak
@pytest.mark.parametrize("scenario", packet_scenarios.SCENARIOS)
def test_scenario_passes_beside_firewalld(scenario):
    """Fails if an assertion in a scenario about isolation, connection tracking or forwarded ports does not hold on
    nodes that run firewalld and NetworkManager."""
    packet_scenarios.run(scenario, has_services=True)


@pytest.fixture(scope="module")
def host_that_tracks_bridges():
    """A host whose kernel has nf_conntrack_bridge, as that of AlmaLinux does."""
    with KernelHosts(1, memory_mib=1536) as machines:
        yield machines.hosts[0]


@pytest.mark.lab
@pytest.mark.soak
@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("options", [[], ["--firewalld"]], ids=["plain", "firewalld"])
def test_scenario_passes_with_connection_tracking_of_bridges(host_that_tracks_bridges, options, name):
    """Each scenario gets new nodes, because it changes their kernel settings and the zones of their firewalld."""
    done = host_that_tracks_bridges.run_module(packet_scenarios.__name__, *options, name, timeout=1400)
    assert done.stdout.split() == [name], done.stderr

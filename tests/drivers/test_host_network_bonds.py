"""Bonds and VLANs with a real NetworkManager, on a host with a kernel whose power fails at each stage of a change."""

import sys
from pathlib import Path

import pytest

from tests.support import network_scenarios
from tests.support.lab import bond_host
from tests.support.lab.kernel_host import KernelHosts

pytestmark = pytest.mark.lab
SCRIPT = Path(bond_host.__file__)


def run_boot(host, boot):
    program = f"sh {SCRIPT.with_suffix('.sh')} && {sys.executable} -m {bond_host.__name__} {boot.__name__}"
    report = "ip -brief address; tail -n 60 /run/services.log; false"
    done = host.run("sh", "-c", f"cd {SCRIPT.parents[3]}; {program} || {{ {report}; }}", check=False, timeout=400)
    assert done.returncode == 0, f"{boot.__name__}:\n{done.stdout}{done.stderr}"


def test_host_has_its_old_or_its_new_network_after_each_rollback_and_power_failure():
    """Fails if a function of ``bond_host.py`` does not find the network that it expects."""
    boots = [getattr(bond_host, f"{which}_boot") for which in ("first", "second", "third", "fourth", "fifth")]
    with KernelHosts(1) as lab:
        (host,) = lab.hosts
        for boot in boots:
            if boot is not boots[0]:
                host.power_off()
                host.start()
            run_boot(host, boot)


def test_host_whose_address_is_on_a_vlan_makes_those_of_vms_beside_it():
    """Fails if the router of a VLAN does not answer, or if the host's VLAN gets the larger MTU of the bond."""
    scenario = network_scenarios.running_guest_reaches_its_gateway_once_its_vlan_leaves_that_of_the_host
    with KernelHosts(1, memory_mib=1536) as lab:
        (host,) = lab.hosts
        host.run_module(network_scenarios.__name__, "--without-services", scenario.__name__, timeout=400)
        run_boot(host, bond_host.tagged_boot)

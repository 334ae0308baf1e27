"""Two subnets on one bridge, from a user's command to real packets."""

import sys

import pytest

from tests.support import shared_bridge_scenarios
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.lab_node import CHECKOUT

pytestmark = pytest.mark.host


def test_two_subnets_share_a_bridge_of_the_host(new_lab):
    """Fails if guests of two subnets on one bridge are not reached as their firewalls say, if one can send from an
    address of the other subnet, or if the removal of one network cuts the other off."""
    shared_bridge_scenarios.two_subnets_share_a_bridge(new_lab(has_services=False), 0)


@pytest.mark.lab
@pytest.mark.soak
def test_two_subnets_share_a_vlan():
    with KernelHosts(1) as machines:
        command = ("env", "-C", CHECKOUT, sys.executable, "-m", shared_bridge_scenarios.__name__)
        assert machines.hosts[0].run(*command, timeout=1400).stdout.split() == ["passed"]

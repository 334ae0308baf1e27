"""The ports of a node on the replication network, with real packets."""

import pytest

from girginosvm.core.host.probes import ProbePath
from girginosvm.features.replication.replication_network.commands import ReportReplicationAddress
from tests.drivers.test_probes import is_answered
from tests.support.connection_scenarios import tracked

pytestmark = pytest.mark.host


def test_ports_accept_the_replication_addresses_of_members_only_and_take_no_entries(new_lab):
    lab = new_lab(2, has_services=False)
    first, second = lab.nodes
    for node, address in ((first, "10.20.0.1"), (second, "10.20.0.2")):
        node.ip(f"address add {address}/24 dev eth0")
    lab.engine.run(ReportReplicationAddress(node=first.id, address="10.20.0.1"), node=first.id)
    lab.reconcile()
    assert not second.connect(first, "10.20.0.1", 7790, seconds=0.3)

    lab.engine.run(ReportReplicationAddress(node=second.id, address="10.20.0.2"), node=second.id)
    lab.reconcile()
    assert second.seen_as(first, "10.20.0.1", 7789) == "10.20.0.2"
    assert is_answered(second, ProbePath("10.20.0.2", "10.20.0.1"))
    assert not tracked(first, "port=7789 ") + tracked(first, "port=49215 ")

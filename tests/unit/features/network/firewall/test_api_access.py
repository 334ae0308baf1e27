"""An administrator lets single guests reach the API of the nodes."""

import pytest

from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.network.firewall.api_access import AllowApiAccess, DenyApiAccess, ListApiAccess
from girginosvm.features.network.network.load_desired import load_management
from girginosvm.features.vm.vm.desired_state import tap_name
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.member_records import SECOND
from tests.support.node_records import create_vm


@pytest.fixture
def node(engine, tmp_path):
    engine.furnish()
    return ReconcilerHarness(engine, tmp_path)


def test_only_allowed_vm_gets_the_ports_of_the_api(engine, node):
    billing, _ = (create_vm(engine, name)["vm"] for name in ("billing", "other"))
    member = ReportMember(member=SECOND, name="h2", address="198.51.100.1:2995", api="198.51.100.1:2996")
    engine.run(member, node=SECOND)
    for _ in range(2):
        assert engine.run(AllowApiAccess(vm=billing)) == {"vm": "billing", "api_access": True}
    management, _ = load_management(engine.reader, node.context)
    assert (management.api_taps, management.api_ports) == ((tap_name(billing, 0),), (1996, 2996))
    assert [vm.name for vm in ListApiAccess().fetch(engine.reader).items] == ["billing"]

    engine.run(DenyApiAccess(vm=billing))
    assert load_management(engine.reader, node.context)[0].api_taps == ()
    assert ListApiAccess().fetch(engine.reader).items == []

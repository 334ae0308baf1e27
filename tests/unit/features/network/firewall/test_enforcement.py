"""Enforced security groups come first on the VMs of customers, whatever their own firewall says."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.network.firewall.enforcement import EnforceGroup, ReleaseGroup
from girginosvm.features.network.firewall.groups import RemoveGroup, SetGroup
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.firewall.rules import FirewallRule
from girginosvm.features.vm.hardware.commands import ChangeVm
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import create_vm

NO_SMTP = FirewallRule(direction="out", action="drop", protocol="tcp", ports="25")


@pytest.fixture
def node(engine, tmp_path):
    engine.furnish()
    node = ReconcilerHarness(engine, tmp_path)
    node.customers = {n: engine.run(CreateCustomer(name=n, email=f"it@{n}.example"))["id"] for n in ("acme", "shop")}
    node.vms = {
        project: create_vm(engine, project, project=project, firewall=preset)["vm"]
        for project, preset in (("acme", "open"), ("shop", "web"), ("default", "web"))
    }
    node.group = engine.run(SetGroup(name="no-smtp", rules=(NO_SMTP,)))["group"]
    return node


async def closed_vms(node):
    """The names of the VMs whose first rule on the host is that for port 25."""
    await run_round(FirewallReconciler(node.context))
    taps = [s.tap for s in await node.host.filter.observe() if s.firewall and s.firewall.rules[0].ports == ((25, 25),)]
    return {node.row("SELECT name FROM vm JOIN vm_nic ON vm = vm.id WHERE tap = ?", tap)["name"] for tap in taps}


async def test_group_applies_to_the_chosen_customers_only(node):
    acme = node.customers["acme"]
    for options, names in (({}, {"acme", "shop"}), ({"exempt": (acme,)}, {"shop"}), ({"only": (acme,)}, {"acme"})):
        node.run(EnforceGroup(group=node.group, **options))
        assert await closed_vms(node) == names
    node.run(ChangeVm(vm=node.vms["default"], project="acme"))
    assert await closed_vms(node) == {"acme", "default"}
    with pytest.raises(Problem, match="it is enforced"):
        node.run(RemoveGroup(group=node.group))
    node.run(ReleaseGroup(group=node.group))
    assert await closed_vms(node) == set()

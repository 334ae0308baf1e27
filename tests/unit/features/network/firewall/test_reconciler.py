"""What is in force on a node after each command, without a confirmation, and when the host refuses."""

import pytest

from girginosvm.core.errors import HostError, NoQuorum, Problem
from girginosvm.features.network.firewall.commands import ConfirmFirewall, SetFirewall, SetPreset
from girginosvm.features.network.firewall.groups import SetGroup
from girginosvm.features.network.firewall.handlers import show_firewall
from girginosvm.features.network.firewall.queries import ShowFirewall
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.firewall.rules import FirewallRule
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.vm.vm.on_host.host_state import current_taps
from girginosvm.features.vm.vm.on_host.load_desired import readable_vms
from tests.support.feature_engine import ADMIN
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import create_vm


@pytest.fixture
def node(engine, tmp_path):
    engine.furnish()
    harness = ReconcilerHarness(engine, tmp_path)
    harness.vm = create_vm(engine, "web", firewall="ssh-only")["vm"]
    return harness


async def first_rule(node):
    await run_round(FirewallReconciler(node.context))
    tap = node.row("SELECT tap FROM vm_nic WHERE vm = ?", node.vm)["tap"]
    return next(spec.firewall.rules[0] for spec in await node.host.filter.observe() if spec.tap == tap)


@pytest.mark.parametrize(("is_confirmed", "port"), [(True, 80), (False, 22)])
async def test_last_confirmed_rules_apply_after_the_time(node, is_confirmed, port):
    for preset in ("locked", "web"):
        node.run(SetPreset(vm=node.vm, name=preset, confirm_within="1m"))
    assert (await first_rule(node)).ports[0][0] == 80
    if is_confirmed:
        node.run(ConfirmFirewall(vm=node.vm))
    node.engine.ahead_ms += 61_000
    with pytest.raises(Problem, match="no rules to confirm"):
        node.run(ConfirmFirewall(vm=node.vm))
    assert (await first_rule(node)).ports[0][0] == port
    assert bool(node.row("SELECT 1 FROM event WHERE kind = 'vm.firewall-expired'")) != is_confirmed


async def test_rules_expire_without_a_quorum(node, monkeypatch):
    async def refuse(command):
        raise NoQuorum("no-leader", "no leader")

    node.run(SetPreset(vm=node.vm, name="locked", confirm_within="1m"))
    await first_rule(node)
    await first_rule(node)  # it has seen its own report
    later_ms, node.context.propose = node.context.clock.monotonic_ms() + 61_000, refuse
    monkeypatch.setattr(node.context.clock, "monotonic_ms", lambda: later_ms)
    with pytest.raises(NoQuorum):
        await first_rule(node)
    assert (await node.host.filter.observe())[0].firewall.rules[0].ports == ((22, 22),)


async def test_refused_rules_leave_the_old_ones_and_keep_only_their_vm_from_starting(node):
    async def apply(filters, original=node.host.filter.apply):
        if any(spec.revision > 1 for spec in filters):
            raise HostError("program-failed", "out of memory")
        await original(filters)

    await first_rule(node)
    node.host.filter.apply = apply
    operation, other = node.run(SetPreset(vm=node.vm, name="web"))["operation"], create_vm(node.engine, "other")["vm"]
    assert (await first_rule(node)).ports == ((22, 22),)
    assert node.row("SELECT problem FROM operation WHERE id = ?", operation) == {"problem": "out of memory"}
    shown = await show_firewall(node.context, ShowFirewall(vm=node.vm), ADMIN)
    assert (shown.state, shown.rules[0].ports, shown.observed_rules[0].ports) == ("failed", "80,443", "22")
    taps = current_taps(readable_vms(node.engine.reader, node.context)[0], await node.host.filter.observe())
    assert taps == {node.row("SELECT tap FROM vm_nic WHERE vm = ?", other)["tap"]}


async def test_refused_rules_of_one_vm_do_not_keep_the_new_rules_of_others_from_the_host(node):
    async def apply(filters, original=node.host.filter.apply):
        if any(spec.revision > 1 for spec in filters):
            raise HostError("program-failed", "out of memory")
        await original(filters)

    await first_rule(node)
    node.host.filter.apply = apply
    node.run(SetPreset(vm=node.vm, name="web"))
    for name in ("one", "two", "three"):
        create_vm(node.engine, name, firewall="ssh-only")
    assert (await first_rule(node)).ports == ((22, 22),)
    assert len(await node.host.filter.observe()) == 4
    assert node.engine.rows("SELECT vm FROM firewall_found WHERE problem <> '' ORDER BY vm") == [{"vm": node.vm}]


async def test_group_as_source_has_its_members_except_those_in_other_private_networks(node):
    node.run(SetGroup(name="app"))
    node.run(SetFirewall(vm=node.vm, rules=(FirewallRule(source="group:app"),)))
    assert (await first_rule(node)).remote == ()
    vpc = node.run(CreateVpc(name="vpc", cidr="192.168.196.128/25"))["network"]
    for name, fields in (("near", {}), ("far", {"network": vpc})):
        node.run(SetFirewall(vm=create_vm(node.engine, name, **fields)["vm"], groups=("app",)))
    assert (await first_rule(node)).remote == ("192.168.196.3/32",)


def test_change_based_on_an_old_revision_is_refused(node):
    node.run(SetFirewall(vm=node.vm, rules=(), revision=1))
    with pytest.raises(Problem, match="changed meanwhile"):
        node.run(SetFirewall(vm=node.vm, rules=(), revision=1))

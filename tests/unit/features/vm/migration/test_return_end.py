"""Which VMs return to their former node, which wait, and which are at home where they are."""

import pytest

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.commands import (
    BeginMaintenance,
    CordonNode,
    EndMaintenance,
    SetNodeTags,
    UncordonNode,
)
from girginosvm.features.vm.migration.automatic.return_end import END_RETURNS, EndReturn
from girginosvm.features.vm.migration.commands import CancelMigration, MigrateVm
from girginosvm.features.vm.migration.evacuation import BringVmBack, MoveVmAway
from girginosvm.features.vm.migration.evacuation_status import ShowEvacuation
from girginosvm.features.vm.migration.reports import CompleteMigration, EndMigration, ReportLeftover, ReportTargetReady
from girginosvm.features.vm.placement_rule.commands import CreatePlacementRule
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.automatic_moves import next_moves
from tests.support.feature_engine import NODE
from tests.support.node_records import add_node, create_cluster, create_vm


@pytest.fixture
def three(engine):
    create_cluster(engine, "n2", "n3")
    return engine


def running(engine, name, node=NODE, **fields):
    vm = create_vm(engine, name, node=node, **fields)["vm"]
    engine.run(ReportVm(vm=vm, node=node, state="running", observed_generation=1), node=node)
    return vm


def evacuate(engine, node, *vms):
    """Moves new VMs away from a node, which stays in maintenance. Returns their nodes."""
    engine.run(BeginMaintenance(node=node))
    targets = []
    for vm in vms:
        target = engine.run(MoveVmAway(vm=vm, node=node), node=node)["node"]
        engine.run(ReportTargetReady(vm=vm, node=target, generation=1, port=49152), node=target)
        engine.run(CompleteMigration(vm=vm, node=node, generation=1), node=node)
        engine.run(ReportVm(vm=vm, node=target, state="running", observed_generation=2), node=target)
        engine.run(ReportLeftover(vm=vm, node=node, generation=1), node=node)
        targets.append(target)
    return targets


def fates(engine, node=NODE):
    """The VMs that would move back now, and those whose return would end."""
    ends = [each.vm for each in END_RETURNS.due(engine.reader, node, 0) if isinstance(each, EndReturn)]
    return {each.vm for each in next_moves(engine.reader, node)}, set(ends)


def test_second_of_two_returns_is_refused_if_both_would_break_a_soft_rule(three):
    vms = running(three, "a"), running(three, "b")
    three.run(CreatePlacementRule(name="pair", vms=vms, apart=True, soft=True))
    evacuate(three, NODE, *vms)
    assert fates(three) == (set(), set())
    three.run(EndMaintenance(node=NODE))
    assert fates(three) == (set(vms), set())
    three.run(BringVmBack(vm=vms[0], node=NODE))
    with pytest.raises(Conflict, match="would break the placement rule pair"):
        three.run(BringVmBack(vm=vms[1], node=NODE))
    assert fates(three) == (set(), set()), "the first migration may still fail"
    assert not three.run(EndReturn(vm=vms[0], node=NODE, why=phrase("late")))["accepted"]


@pytest.mark.parametrize("partner_returns", [True, False])
def test_vm_leaves_its_partner_of_a_soft_rule_only_if_that_follows(three, partner_returns):
    three.run(CordonNode(node="n3"))
    vms = running(three, "a"), running(three, "b", NODE if partner_returns else "n2")
    three.run(CreatePlacementRule(name="pair", vms=vms, together=True, soft=True))
    evacuate(three, NODE, *vms[: 1 + partner_returns])
    three.run(EndMaintenance(node=NODE))
    assert fates(three) == ((set(vms), set()) if partner_returns else (set(), {vms[0]}))


def test_soft_group_that_the_maintenance_has_mended_stays_mended(three):
    vm, _ = (running(three, name, anti_affinity="dns", anti_affinity_soft=True) for name in "ab")
    evacuate(three, NODE, vm)
    three.run(EndMaintenance(node=NODE))
    assert fates(three) == (set(), {vm})


def test_soft_rule_that_is_broken_on_both_nodes_lets_the_vm_return(three):
    vm = running(three, "a")
    three.run(CreatePlacementRule(name="far", vms=(vm,), on=("n3",), soft=True))
    three.run(CordonNode(node="n3"))
    evacuate(three, NODE, vm)
    three.run(EndMaintenance(node=NODE))
    assert fates(three) == ({vm}, set())


def test_vm_waits_for_a_guest_of_its_former_node_to_leave(three):
    vm, guest = running(three, "a"), running(three, "b", "n2")
    three.run(CreatePlacementRule(name="pair", vms=(vm, guest), apart=True))
    assert evacuate(three, NODE, vm) == ["n3"]
    three.run(EndMaintenance(node=NODE))
    assert evacuate(three, "n2", guest) == [NODE]
    assert fates(three) == (set(), set())


def test_evacuation_names_the_soft_rule_for_which_a_return_waits(three):
    """Runs on the hosts and drills wait for each return that is shown without a code."""
    vm, partner = running(three, "a"), running(three, "b", "n3")
    three.run(CreatePlacementRule(name="pair", vms=(vm, partner), together=True, soft=True))
    three.run(CordonNode(node=NODE))
    assert evacuate(three, "n3", partner) == evacuate(three, NODE, vm) == ["n2"]
    three.run(UncordonNode(node=NODE))
    three.run(EndMaintenance(node=NODE))
    assert fates(three) == (set(), set())
    (item,) = ShowEvacuation(node=NODE).fetch(three.reader).items
    assert (item.code, item.detail) == ("rule-forbids", "its return would break the placement rule pair")


def test_vm_keeps_its_way_back_while_its_former_node_lacks_memory(three):
    vm = running(three, "a", memory_mb=8192)
    evacuate(three, NODE, vm)
    add_node(three, NODE, memory_gb=4)
    three.run(EndMaintenance(node=NODE))
    assert fates(three)[1] == set()


def test_vm_does_not_return_to_a_node_that_has_left_its_location(three):
    for node in (NODE, "n2"):
        three.run(SetNodeTags(node=node, tags=("izmir",)))
    vm = running(three, "a", location="izmir")
    evacuate(three, NODE, vm)
    three.run(SetNodeTags(node=NODE, tags=("ankara",)))
    three.run(EndMaintenance(node=NODE))
    assert fates(three) == (set(), {vm})
    (end, _) = END_RETURNS.due(three.reader, NODE, 0)
    assert (three.run(end)["accepted"], "izmir" in end.why.text) == (True, True)
    assert ShowEvacuation(node=NODE).fetch(three.reader).items == []


@pytest.mark.parametrize("maintenance_begins", ["before", "after"])
@pytest.mark.parametrize(("code", "moves"), [("migration-cancelled", True), ("libvirt-refused", False)])
def test_migration_that_a_user_has_begun_and_cancelled_does_not_delay_a_maintenance(
    three, code, moves, maintenance_begins
):
    vm = running(three, "a")
    if maintenance_begins == "before":
        three.run(BeginMaintenance(node=NODE))
    three.run(MigrateVm(vm=vm, target="n2"))
    three.run(CancelMigration(vm=vm))
    three.run(EndMigration(vm=vm, node=NODE, generation=1, problem_code=code, problem="it has ended"))
    three.run(ReportLeftover(vm=vm, node="n2", generation=1), node="n2")
    three.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=2))
    (item,) = ShowEvacuation(node=NODE, preview=True).fetch(three.reader).items
    three.run(BeginMaintenance(node=NODE))
    assert (item.state == "waiting", bool(next_moves(three.reader, NODE))) == (moves, moves)


def test_move_that_was_cancelled_in_an_earlier_maintenance_does_not_delay_the_next_one(three):
    vm = running(three, "a")
    three.run(BeginMaintenance(node=NODE))
    three.run(MoveVmAway(vm=vm, node=NODE))
    three.run(EndMigration(vm=vm, node=NODE, generation=1, problem_code="migration-cancelled", problem="cancelled"))
    three.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=2))
    assert next_moves(three.reader, NODE) == ()
    three.run(EndMaintenance(node=NODE))
    three.ahead_ms = 1000
    three.run(BeginMaintenance(node=NODE))
    assert next_moves(three.reader, NODE) == (MoveVmAway(vm=vm, node=NODE),)

"""Which VMs that are off leave a node for its maintenance, and return to it."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node.commands import BeginMaintenance, EndMaintenance, ReportReachability
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.evacuation import BringVmBack, MoveVmAway
from girginosvm.features.vm.migration.evacuation_status import ShowEvacuation
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportLeftover
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.automatic_moves import next_moves
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, SECOND
from tests.support.replica_records import create_members, replicate, report_copy, report_vm, run_vm


def stopped_vm(engine, name, *, replicated=True):
    vm = run_vm(engine, name)
    if replicated:
        replicate(engine, vm)
    engine.run(StopVm(vm=vm))
    report_vm(engine, vm, "stopped")
    return vm


def complete(engine, vm):
    row = get_vm(engine.reader, vm)
    engine.run(CompleteMigration(vm=vm, node=row.node, generation=row.generation), node=row.node)
    engine.run(ReportLeftover(vm=vm, node=row.node, generation=row.generation), node=row.node)
    report_vm(engine, vm, "stopped")


def evacuation(engine):
    return {vm.name: (vm.state, vm.code) for vm in ShowEvacuation(node=FIRST).fetch(engine.reader).items}


def test_stopped_replicated_vm_leaves_for_the_maintenance_and_returns(engine):
    create_members(engine)
    vm = stopped_vm(engine, "web")
    engine.run(BeginMaintenance(node=FIRST))
    assert evacuation(engine) == {"web": ("waiting", "")}
    assert next_moves(engine.reader, FIRST) == (MoveVmAway(vm=vm, node=FIRST),)
    engine.run(MoveVmAway(vm=vm, node=FIRST), node=FIRST)
    complete(engine, vm)
    assert (get_vm(engine.reader, vm).node, evacuation(engine)["web"]) == (SECOND, ("away", ""))
    engine.run(EndMaintenance(node=FIRST))
    assert next_moves(engine.reader, FIRST) == (BringVmBack(vm=vm, node=FIRST),)
    engine.run(BringVmBack(vm=vm, node=FIRST), node=FIRST)
    complete(engine, vm)
    row = get_vm(engine.reader, vm)
    assert (row.node, row.power) == (FIRST, "off")


@pytest.mark.parametrize("copy", [{"disk": "inconsistent"}, {"disk": "missing"}, {"connection": "connecting"}])
def test_vm_stays_while_the_other_copy_is_not_current(engine, copy):
    create_members(engine)
    vm = stopped_vm(engine, "web")
    report_copy(engine, vm, SECOND, **copy)
    engine.run(BeginMaintenance(node=FIRST))
    assert evacuation(engine) == {"web": ("stays", "replica-outdated")}
    with pytest.raises(Problem, match="the other copy"):
        engine.run(MigrateVm(vm=vm))


def test_vm_of_an_unreachable_node_is_not_handed_over(engine):
    create_members(engine)
    vm = stopped_vm(engine, "web")
    engine.run(ReportReachability(node=FIRST, away=True))
    with pytest.raises(Problem, match="is unreachable"):
        engine.run(MigrateVm(vm=vm))


@pytest.mark.parametrize("replicated", [True, False])
def test_stopped_vm_stays_at_feature_level_2(replicated):
    engine = Engine(level=2)
    create_members(engine)
    vm = stopped_vm(engine, "web", replicated=replicated)
    engine.run(BeginMaintenance(node=FIRST))
    assert (next_moves(engine.reader, FIRST), evacuation(engine)) == ((), {"web": ("stays", "vm-off")})
    with pytest.raises(Problem, match="it is not running"):
        engine.run(MigrateVm(vm=vm))
    engine.close()

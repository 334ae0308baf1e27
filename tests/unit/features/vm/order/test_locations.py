"""Wherever the cluster chooses the node of a VM, it chooses one in the VM's location."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.backup.vm_backup.commands import RunVmBackup
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.cluster.node.commands import CordonNode, SetNodeTags
from girginosvm.features.cluster.node.queries import ShowNode
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.ha.failover.facts import load_vm
from girginosvm.features.ha.failover.queries import DrillFailover
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.order.commands import SetOrder
from girginosvm.features.vm.order.plan_commands import SetPlanContents
from girginosvm.features.vm.order.queries import ShowOrder
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import NODE, Engine
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.node_records import create_vm
from tests.support.policy_cluster import PolicyCluster
from tests.support.replica_records import create_members, protect, run_vm


@pytest.fixture(autouse=True)
def locations(engine: Engine) -> None:
    """The engine's own node is in no location. The third node is the fullest, so that only its tag speaks for it."""
    create_members(engine)
    for node, tags in ((FIRST, ("ist", "nvme")), (SECOND, ("ank",)), (THIRD, ("ist",))):
        engine.run(SetNodeTags(node=node, tags=tags))
    engine.run(AddPlan(name="small", vcpu=1, memory_mb=1024))
    engine.run(SetPlanContents(plan="small", locations=("ist", "ank")))
    create_vm(engine, "large", node=THIRD, memory_mb=8192)


def where(engine: Engine, vm: str) -> tuple[str, str, bool]:
    order = ShowOrder(vm=vm).fetch(engine.reader)
    return get_vm(engine.reader, vm).node, order.location, order.outside_location


def test_new_vm_is_placed_in_the_chosen_location_or_in_any_of_its_plan(engine: Engine) -> None:
    chosen = [run_vm(engine, name, node="", plan="small", location="ank") for name in "ab"]
    assert [where(engine, vm) for vm in chosen] == [(SECOND, "ank", False)] * 2
    engine.run(CordonNode(node=FIRST))
    assert where(engine, run_vm(engine, "c", node="", plan="small")) == (SECOND, "ank", False)
    assert ShowNode(node=FIRST).fetch(engine.reader).tags == ("ist", "nvme")


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"plan": "small", "location": "nvme"}, "has only these locations: ist, ank"),
        ({"location": "mars"}, "no node has the tag mars"),
        ({"location": "ank", "node": FIRST}, "is not in location ank"),
    ],
)
def test_impossible_location_is_refused(engine: Engine, fields: dict[str, str], text: str) -> None:
    with pytest.raises(Problem, match=text):
        create_vm(engine, "web", **fields)


def test_full_location_is_not_left_for_another_node(engine: Engine) -> None:
    engine.run(CordonNode(node=SECOND))
    with pytest.raises(Problem) as refusal:
        create_vm(engine, "web", plan="small", location="ank")
    assert refusal.value.code == "node-cordoned"


def test_migration_stays_in_the_location(engine: Engine) -> None:
    assert engine.run(MigrateVm(vm=run_vm(engine, "web", plan="small")))["node"] == THIRD
    with pytest.raises(Problem) as refusal:
        engine.run(MigrateVm(vm=run_vm(engine, "alone", node=SECOND, plan="small")))
    assert refusal.value.code == "outside-location"


def test_standby_node_is_in_the_location(engine: Engine) -> None:
    vm = run_vm(engine, "web", plan="small")
    engine.run(CreateReplicas(vm=vm, secret="sealed:1:x"))
    assert load_vm(engine.reader, vm).standby == THIRD


def test_node_that_an_operator_names_is_taken_and_holds_no_failover(engine: Engine) -> None:
    assert where(engine, run_vm(engine, "placed", node=NODE, plan="small")) == (NODE, "", True)
    assert engine.run(MigrateVm(vm=run_vm(engine, "moved", plan="small"), target=NODE))["node"] == NODE
    vm = run_vm(engine, "protected", plan="small")
    protect(engine, vm, SECOND)
    assert DrillFailover(vm=vm).fetch(engine.reader).would_fail_over


def test_new_location_takes_effect_with_the_next_move(engine: Engine) -> None:
    vm = run_vm(engine, "web", plan="small")
    engine.run(SetOrder(vm=vm, location="ank"))
    assert where(engine, vm) == (FIRST, "ank", True)
    assert engine.run(MigrateVm(vm=vm))["node"] == SECOND


def test_clone_has_the_location_of_its_source(engine: Engine) -> None:
    clone = engine.run(CloneVm(vm=run_vm(engine, "web", plan="small"), name="copy"))["vm"]
    assert where(engine, clone) == (FIRST, "ist", False)


def back_up_in(engine: Engine, location: str) -> tuple[PolicyCluster, str, str]:
    backups = PolicyCluster(engine, shared=True)
    vm = backups.create_vm("web")
    engine.run(SetOrder(vm=vm, location=location, extra_backups=2))
    engine.run(RunVmBackup(vm=vm, destination=backups.destination))
    return backups, vm, backups.finish(vm)


def test_restored_copy_and_returning_vm_are_in_the_location_and_only_that_vm_has_the_order(engine: Engine) -> None:
    backups, vm, backup = back_up_in(engine, "ist")
    engine.run(CordonNode(node=FIRST))
    copy = engine.run(RestoreBackup(backup=backup, name="copy"))["vm"]
    backups.delete_vm(vm)
    assert engine.run(RestoreBackup(backup=backup))["vm"] == vm
    assert [where(engine, each) for each in (copy, vm)] == [(THIRD, "ist", False)] * 2
    assert [ShowOrder(vm=each).fetch(engine.reader).extra_backups for each in (copy, vm)] == [0, 2]


def test_location_that_no_node_has_prevents_neither_restore_nor_move(engine: Engine) -> None:
    _, vm, backup = back_up_in(engine, "ank")
    engine.run(SetNodeTags(node=SECOND, tags=()))
    assert "no node is in its location ank" in str(engine.run(RestoreBackup(backup=backup, name="copy")))
    assert engine.run(MigrateVm(vm=vm))["node"] != NODE


@pytest.mark.parametrize("spelling", ["izmir", "Izmir", "İZMİR", "ızmır", "i\u0307zmir"])
def test_letter_case_of_a_location_does_not_matter(engine: Engine, spelling: str) -> None:
    engine.run(SetNodeTags(node=SECOND, tags=("İzmir", "IZMIR")))
    assert list(engine.run(SetPlanContents(plan="small", locations=("Izmir", "izmir", "IST")))["locations"]) == [
        "izmir",
        "ist",
    ]
    vm = create_vm(engine, "web", node="", plan="small", memory_mb=1024, location=spelling)["vm"]
    engine.run(SetOrder(vm=vm, location=spelling))
    assert (where(engine, vm), engine.event_texts("vm.order-changed")) == ((SECOND, "izmir", False), [])

"""The group of a VM, its protection against deletion and its plan change after it was created."""

import pytest

from girginosvm.core.errors import Conflict, Invalid
from girginosvm.features.administration.batch.commands import DeleteVms
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan, ChangePlan
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.queries import ShowVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE
from tests.support.node_records import create_cluster, create_vm


@pytest.fixture
def vm(engine):
    create_cluster(engine, "n2")
    engine.run(AddPlan(name="small", vcpu=1, memory_mb=512))
    return create_vm(engine, "web", node=NODE, plan="small")["vm"]


def test_protected_vm_is_deleted_neither_by_force_nor_in_a_batch(engine, vm):
    for _ in range(2):
        engine.run(ChangeVm(vm=vm, delete_protection=True))
    with pytest.raises(Conflict, match="protected against deletion"):
        engine.run(DestroyVm(vm=vm, force=True, purge=True))
    batch = DeleteVms(vms=(vm,), force=True, purge=True)
    assert engine.run(batch)["accepted"] == 0
    engine.run(ChangeVm(vm=vm, delete_protection=False))
    assert engine.run(batch)["accepted"] == 1
    with pytest.raises(Conflict):
        engine.run(ChangeVm(vm=vm, delete_protection=True))


def test_vm_keeps_others_of_its_new_group_away_until_it_leaves(engine, vm):
    near, far = (create_vm(engine, f"on-{node}", node=node)["vm"] for node in (NODE, "n2"))
    for member in (vm, far):
        engine.run(ChangeVm(vm=member, anti_affinity="lb"))
    with pytest.raises(Conflict, match="node h1 already has web"):
        engine.run(ChangeVm(vm=near, anti_affinity="lb", anti_affinity_soft=True))
    engine.run(ChangeVm(vm=vm, anti_affinity=""))
    engine.run(ChangeVm(vm=near, anti_affinity="lb"))


def test_vm_that_shares_its_node_cannot_become_strict(engine, vm):
    create_vm(engine, "other", node=NODE, anti_affinity="lb", anti_affinity_soft=True)
    engine.run(ChangeVm(vm=vm, anti_affinity="lb", anti_affinity_soft=True))
    with pytest.raises(Conflict, match="already has other"):
        engine.run(ChangeVm(vm=vm, anti_affinity_soft=False))


def test_vm_does_not_move_to_a_project_whose_group_has_its_node(engine, vm):
    create_vm(engine, "other", node=NODE, anti_affinity="lb", project="shop")
    engine.run(ChangeVm(vm=vm, anti_affinity="lb"))
    for same_group in (None, "lb"):
        with pytest.raises(Conflict, match="already has other"):
            engine.run(ChangeVm(vm=vm, project="shop", anti_affinity=same_group))
    engine.run(ChangeVm(vm=vm, project="shop", anti_affinity=""))


def test_vm_gets_changed_plan_only_when_it_is_given_again(engine, vm):
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    assert engine.run(ChangePlan(plan="small", memory_mb=2048))["vcpu"] == 1
    assert ShowVm(vm=vm).fetch(engine.reader).memory_mb == 512
    engine.run(ChangeVm(vm=vm, plan="small"))
    assert ShowVm(vm=vm).fetch(engine.reader).memory_mb == 2048


def test_plan_with_dedicated_cores_keeps_whole_gib(engine):
    with pytest.raises(Invalid, match="whole GiB"):
        engine.run(ChangePlan(plan="vds-1", memory_mb=1500))

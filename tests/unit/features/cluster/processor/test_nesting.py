"""Nested virtualization is a choice of a VM and of a plan. Without one, the safeguard decides."""

from __future__ import annotations

from contextlib import closing

import msgspec
import pytest

from girginosvm.core.errors import Conflict
from girginosvm.features.access.auth.commands import CreateUser
from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan, ChangePlan
from girginosvm.features.vm.hardware.plan_queries import ListPlans
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.snapshot.commands import RevertSnapshot
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.features.vm.vm.queries import ListVms, ShowVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import Engine
from tests.support.node_records import create_cluster, create_vm
from tests.support.processor_records import OLD, WITH_NESTING, move, report_processors, report_running, running_vm
from tests.unit.features.cluster.processor.test_mixed_cluster import save_memory
from tests.unit.features.vm.vm.on_host.test_reconciler import finished_state, harness
from tests.unit.features.vm.vm.test_tasks import do

__all__ = ["harness"]


@pytest.fixture
def cluster(engine: Engine) -> Engine:
    """Only n1 has nested virtualization."""
    create_cluster(engine, "n2")
    report_processors(engine, n1=WITH_NESTING, n2=OLD)
    for name, nested in (("lab", True), ("web", None), ("locked", False)):
        engine.run(AddPlan(name=name, vcpu=1, memory_mb=64, nested=nested))
    return engine


def is_nested(engine: Engine, vm: str) -> bool | None:
    return ShowVm(vm=vm).fetch(engine.reader).nested


def nested_vms(engine: Engine) -> list[str]:
    return [vm.name for vm in ListVms(sort="name").fetch(engine.reader).items if vm.nested]


def test_new_vm_has_it_only_by_its_own_choice_or_that_of_its_plan(cluster: Engine) -> None:
    create_vm(cluster, "plain")
    create_vm(cluster, "chosen", nested=True)
    create_vm(cluster, "planned", plan="lab")
    create_vm(cluster, "refused", plan="lab", nested=False)
    assert nested_vms(cluster) == ["chosen", "planned"]
    assert [plan.name for plan in ListPlans(filter="nested=true").fetch(cluster.reader).items] == ["lab"]


def test_upgraded_cluster_keeps_it_until_the_safeguard_is_switched_on() -> None:
    with closing(Engine(level=4)) as engine:
        engine.run(CreateUser(email="ada@example.com", password="a long hashed password", role="admin"))
        create_cluster(engine)
        report_processors(engine, n1=WITH_NESTING)
        create_vm(engine, "old")
        create_vm(engine, "named", cpu_model="Westmere")
        assert {plan.nested for plan in ListPlans(sort="nested").fetch(engine.reader).items} == {None}
        with pytest.raises(Conflict, match="feature level 5"):
            create_vm(engine, "early", nested=False)
        assert nested_vms(engine) == ["old"]
        engine.raise_level(5)
        for name, nested in (("new", None), ("without", False), ("allowed", True)):
            create_vm(engine, name, nested=nested)
        assert nested_vms(engine) == ["allowed", "new", "old"]
        engine.run(SetSafeguard(safeguard="nested-vms", enabled=True))
        assert nested_vms(engine) == ["allowed"]


@pytest.mark.parametrize(
    ("first", "own", "second", "result"),
    [
        ("web", None, "lab", True),
        ("lab", None, "web", False),
        ("web", True, "web", True),
        ("web", True, "locked", False),
        ("lab", None, "", True),
        ("lab", True, "web", True),
    ],
)
def test_another_plan_ends_only_what_the_former_one_gave(
    cluster: Engine, first: str, own: bool | None, second: str, result: bool
) -> None:
    vm = running_vm(cluster, "web", "n1", plan=first, nested=own)
    before = is_nested(cluster, vm)
    assert cluster.run(ChangeVm(vm=vm, plan=second))["restart_needed"] == (result != before)
    assert is_nested(cluster, vm) is result


def test_what_a_plan_gave_ends_although_that_plan_was_changed_since(cluster: Engine) -> None:
    vm = running_vm(cluster, "web", "n1", plan="lab")
    cluster.run(ChangePlan(plan="lab", nested=False))
    cluster.run(ChangeVm(vm=vm, plan="web"))
    assert not is_nested(cluster, vm)


@pytest.mark.parametrize("model", ["host", "Westmere"])
def test_only_a_guest_that_has_it_needs_it_on_another_node(cluster: Engine, model: str) -> None:
    assert move(cluster, running_vm(cluster, "plain", "n1", cpu_model=model)) == "n2"
    with pytest.raises(Conflict, match="started with: vmx"):
        move(cluster, running_vm(cluster, "lab", "n1", cpu_model=model, nested=True))


def test_standby_node_is_chosen_for_the_guest_that_a_stopped_vm_will_have(cluster: Engine) -> None:
    plain, lab = running_vm(cluster, "plain", "n1"), running_vm(cluster, "lab", "n1", nested=True)
    for vm in (plain, lab):
        cluster.run(StopVm(vm=vm, force=True))
        cluster.run(ReportVm(vm=vm, node="n1", state="stopped", observed_generation=2))
    with pytest.raises(Conflict, match="started with: vmx"):
        cluster.run(CreateReplicas(vm=lab, secret="sealed:1:x"))
    assert cluster.run(CreateReplicas(vm=plain, secret="sealed:1:x"))["operation"]


def test_saved_memory_does_not_bring_it_back(cluster: Engine) -> None:
    vm = running_vm(cluster, "web", "n1", nested=True)
    save_memory(cluster, vm)
    cluster.run(ChangeVm(vm=vm, nested=False))
    report_running(cluster, vm)
    with pytest.raises(Conflict, match="may no longer use"):
        cluster.run(RevertSnapshot(vm=vm, snapshot="saved"))
    cluster.run(ChangeVm(vm=vm, nested=True))
    report_running(cluster, vm)
    assert cluster.run(RevertSnapshot(vm=vm, snapshot="saved"))["operation"]


async def started(harness, name: str, **fields) -> str:
    with harness.host.state.edit("processor") as processor:
        processor.update(msgspec.to_builtins(WITH_NESTING))
    created = create_vm(harness.engine, name, **fields)
    harness.trigger()
    await harness.wait_for(lambda: finished_state(harness, created), "the VM")
    return created["vm"]


def guest_has_it(harness, vm: str) -> bool | None:
    live = harness.host.state.section("domains")[vm].get("live")
    return live and "vmx" in live["processor"]["features"].split()


def waiting_changes(harness, vm: str) -> list[str]:
    return ShowVm(vm=vm).fetch(harness.engine.reader).restart_changes


async def test_guest_gets_it_at_its_next_start_and_so_does_its_clone(harness) -> None:
    vm = await started(harness, "web")
    assert await do(harness, ChangeVm(vm=vm, nested=True)) == "done"
    assert (guest_has_it(harness, vm), waiting_changes(harness, vm)) == (False, ["nested"])
    for command in (StopVm(vm=vm, force=True), StartVm(vm=vm), CloneVm(vm=vm, name="copy")):
        assert await do(harness, command) == "done"
    assert (guest_has_it(harness, vm), waiting_changes(harness, vm)) == (True, [])
    assert nested_vms(harness.engine) == ["copy", "web"]


async def test_guest_loses_it_after_a_crash_once_the_safeguard_is_on(harness) -> None:
    harness.run(SetSafeguard(safeguard="nested-vms", enabled=False))
    vm = await started(harness, "web")
    harness.run(SetSafeguard(safeguard="nested-vms", enabled=True))
    await harness.wait_for(lambda: waiting_changes(harness, vm) == ["nested"], "the note about the restart")
    assert guest_has_it(harness, vm)
    harness.kill_vm(vm)
    await harness.wait_for(lambda: guest_has_it(harness, vm) is False, "a guest without it")

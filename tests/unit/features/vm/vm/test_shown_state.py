"""Lists and events say what a guest has and does, also while a change is on its way."""

import pytest

from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.power import RebootVm
from girginosvm.features.vm.vm.queries import ListVms
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import create_cluster, create_vm
from tests.unit.features.vm.vm.on_host.test_reconciler import harness, running
from tests.unit.features.vm.vm.test_tasks import do, show

__all__ = ["harness"]


def waiting(harness):
    vms = ListVms(filter="restart_needed=true", foreign=True).fetch(harness.engine.reader).items
    return [(vm.name, vm.running_vcpu, vm.running_memory_mb, vm.restart_changes) for vm in vms]


async def test_list_has_the_size_of_the_guest_until_its_reboot(harness):
    vm = await running(harness, "web")
    await running(harness, "other")
    memory_mb = show(harness, vm).memory_mb
    assert waiting(harness) == []
    assert await do(harness, ChangeVm(vm=vm, vcpu=5)) == "done"
    assert waiting(harness) == [("web", 1, None, ["vcpu"])]
    assert await do(harness, ChangeVm(vm=vm, vcpu=1, memory_mb=memory_mb + 32)) == "done"
    assert waiting(harness) == [("web", None, memory_mb, ["memory"])]
    assert await do(harness, RebootVm(vm=vm)) == "done"
    assert (waiting(harness), show(harness, vm).running_memory_mb) == ([], None)


async def test_snapshots_are_counted_also_after_a_rebuild(harness):
    vm = await running(harness, "web")
    assert await do(harness, CreateSnapshot(vm=vm)) == "done"
    assert show(harness, vm).snapshots == 1
    assert await do(harness, RebuildVm(vm=vm, confirm=True)) == "done"
    assert show(harness, vm).snapshots == 1


@pytest.mark.parametrize(
    ("level", "last_state", "kinds"),
    [(3, "running", ["vm.running"]), (3, "stopped", ["vm.stopped"]), (2, "running", ["vm.stopped", "vm.running"])],
)
def test_vm_that_is_being_built_is_not_said_to_have_stopped(request, level, last_state, kinds):
    engine = Engine(level=level)
    request.addfinalizer(engine.close)
    create_cluster(engine)
    vm = create_vm(engine, "web")["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="stopped", reason="no domain on the host"))
    engine.run(ReportVm(vm=vm, node=NODE, state=last_state, observed_generation=1))
    rows = engine.rows("SELECT kind, text FROM event WHERE kind IN ('vm.stopped', 'vm.running') ORDER BY log_index")
    assert [row["kind"] for row in rows] == kinds
    assert ("no domain" in rows[0]["text"]) == (level == 2)

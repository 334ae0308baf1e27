"""Each reason for which a VM does not leave its node at once is shown, and is one for which the move is refused."""

from contextlib import closing

import apsw
import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node.commands import BeginMaintenance, CordonNode, ReportReachability, SetNodeTags
from girginosvm.features.cluster.node.messages import MESSAGES
from girginosvm.features.cluster.node.stored_messages import STORED_MESSAGES
from girginosvm.features.cluster.operation.queries import ListOperations
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import AddDisk
from girginosvm.features.vm.migration.commands import MoveDisk
from girginosvm.features.vm.migration.evacuation import MoveVmAway
from girginosvm.features.vm.migration.evacuation_status import ShowEvacuation
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportTargetReady
from girginosvm.features.vm.order.commands import SetOrder
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, Engine
from tests.support.member_records import FIRST, SECOND
from tests.support.node_records import add_node, add_pool, create_cluster, create_vm, find_pool
from tests.support.replica_records import create_members, replicate, report_copy, report_vm, run_vm
from tests.unit.features.vm.vm.test_adopt_vm import VM, report_domain

FAULT = {"problem_code": "volume-lost", "problem": "a disk is missing"}


def stop(engine, vm):
    engine.run(StopVm(vm=vm))
    report_vm(engine, vm, "stopped")


def move_disk(engine, vm):
    engine.run(AddPool(name="big", path="/srv/big"))
    for node in (NODE, "n2"):
        add_pool(engine, node, pool="big")
    engine.run(MoveDisk(vm=vm, pool=find_pool(engine, "big")))


def leave_old_disk(engine, vm):
    move_disk(engine, vm)
    engine.run(CompleteMigration(vm=vm, node=NODE, generation=1))
    report_vm(engine, vm)


def fail_request(engine, vm):
    engine.run(ChangeVm(vm=vm, vcpu=2))
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1, **FAULT))


def take_address(engine, vm):
    """Give a VM on n2 the same address, as the join of its node can."""
    other = run_vm(engine, "twin", node="n2")
    with closing(apsw.Connection(str(engine.path))) as db:
        db.execute("UPDATE vm_nic SET address = (SELECT address FROM vm_nic WHERE vm = ?) WHERE vm = ?", (vm, other))
        same = "SELECT address, text FROM lease WHERE vm = ?"
        db.execute(f"UPDATE lease SET (address, text) = ({same}) WHERE vm = ?", (vm, other))


# By a part of the text: the code, which is empty for a VM that only waits, and what leads to it.
OF_THE_VM = {
    "vm.disk-add has not ended": ("", lambda e, vm: e.run(AddDisk(vm=vm, size_gb=1))),
    "not been carried out": ("", lambda e, vm: e.run(ChangeVm(vm=vm, vcpu=2))),
    "copied on this node": ("", move_disk),
    "still deleting": ("", leave_old_disk),
    "has failed: a disk is missing": ("vm-busy", fail_request),
    "being shut down": ("vm-stopping", lambda e, vm: e.run(StopVm(vm=vm))),
    "being deleted": ("vm-off", lambda e, vm: (stop(e, vm), e.run(DestroyVm(vm=vm)))),
    "being created or started": ("vm-off", lambda e, vm: report_vm(e, vm, "crashed")),
    "cannot start, and moves when": ("vm-off", lambda e, vm: report_vm(e, vm, "stopped", **FAULT)),
    "it is paused": ("vm-paused", lambda e, vm: report_vm(e, vm, "paused")),
    "for a moment (migration)": ("vm-paused", lambda e, vm: report_vm(e, vm, "paused", reason="migration")),
    "stop it: a disk is missing": ("vm-paused", lambda e, vm: report_vm(e, vm, "paused", **FAULT)),
}
OF_THE_OTHER_NODE = {
    "node-cordoned": lambda e, vm: e.run(CordonNode(node="n2")),
    "node-unheard": lambda e, vm: e.run(ReportReachability(node="n2", away=True)),
    "firmware-missing": lambda e, vm: add_node(e, "n2", firmwares=("uefi",)),
    "network-unavailable": take_address,
    "pool-faulty": lambda e, vm: add_pool(e, "n2", problem="not mounted"),
    "pool-full": lambda e, vm: add_pool(e, "n2", free_gb=1),
    "memory-short": lambda e, vm: add_node(e, "n2", memory_gb=1),
    "group-apart": lambda e, vm: create_vm(e, "twin", node="n2", anti_affinity="pair"),
}


@pytest.fixture
def vm(engine):
    create_cluster(engine, "n2")
    return run_vm(engine, "web", node=NODE, vcpu=1, memory_mb=2048, disk_gb=10, firmware="bios", anti_affinity="pair")


def refused(engine, vm, node=NODE):
    """Begin the maintenance, see that the VM does not move, and return its line."""
    engine.run(BeginMaintenance(node=node))
    with pytest.raises(Problem):
        engine.run(MoveVmAway(vm=vm, node=node), node=node)
    return next(item for item in ShowEvacuation(node=node).fetch(engine.reader).items if item.id == vm)


@pytest.mark.parametrize("text", OF_THE_VM)
def test_state_of_the_vm_is_named(engine, vm, text):
    code, prepare = OF_THE_VM[text]
    prepare(engine, vm)
    line = refused(engine, vm)
    assert (line.state, line.code) == ("stays" if code else "waiting", code)
    assert text in line.detail


def test_vm_stays_until_another_node_is_in_its_location(engine, vm):
    engine.run(SetNodeTags(node=NODE, tags=("ist",)))
    engine.run(SetOrder(vm=vm, location="ist"))
    line = refused(engine, vm)
    assert (line.state, line.code, [reason.node for reason in line.reasons]) == ("stays", "outside-location", ["n2"])
    engine.run(SetNodeTags(node="n2", tags=("ist",)))
    assert engine.run(MoveVmAway(vm=vm, node=NODE))["node"] == "n2"


@pytest.mark.parametrize("code", OF_THE_OTHER_NODE)
def test_reason_of_the_other_node_is_named_until_a_third_one_takes_the_vm(engine, vm, code):
    OF_THE_OTHER_NODE[code](engine, vm)
    line = refused(engine, vm)
    assert (line.state, line.code, [reason.node for reason in line.reasons]) == ("stays", code, ["n2"])
    stop(engine, vm)
    line = refused(engine, vm)
    assert (line.state, line.code, line.cause.code) == ("stays", "vm-off", code)
    add_node(engine, "n3", memory_gb=8)
    add_pool(engine, "n3")
    assert engine.run(MoveVmAway(vm=vm, node=NODE))["node"] == "n3"


def test_each_reason_of_a_node_can_be_stored_when_another_one_takes_the_vm():
    assert MESSAGES.keys() <= STORED_MESSAGES.keys()


def test_vm_waits_for_its_unreachable_node(engine, vm):
    engine.run(ReportReachability(node=NODE, away=True), node="n2")
    (line,) = ShowEvacuation(node=NODE, preview=True).fetch(engine.reader).items
    assert (line.state, line.cause.code) == ("waiting", "node-unheard")


def test_unmanaged_and_adopted_vms_stay(engine, vm):
    report_domain(engine)
    assert refused(engine, VM).code == "vm-unmanaged"
    engine.run(AdoptVm(vm=VM))
    report_vm(engine, VM)
    assert "adopted" in refused(engine, VM).detail


def test_replicated_vm_stays_while_its_other_copy_is_behind(engine):
    create_members(engine)
    vm = run_vm(engine, "web")
    replicate(engine, vm)
    report_copy(engine, vm, SECOND, disk="inconsistent")
    assert refused(engine, vm, FIRST).code == "replica-outdated"


def test_texts_about_a_stopped_vm_do_not_say_that_it_runs(engine, vm):
    stop(engine, vm)
    assert "running" not in str(engine.run(BeginMaintenance(node=NODE)))
    operation = engine.run(MoveVmAway(vm=vm, node=NODE))["operation"]
    for report, step in (
        (ReportTargetReady(vm=vm, node="n2", generation=2, port=49152), "copying disks to n2"),
        (CompleteMigration(vm=vm, node=NODE, generation=2), "the VM has arrived on n2"),
    ):
        engine.run(report, node=report.node)
        assert [each.step for each in ListOperations().fetch(engine.reader).items if each.id == operation] == [step]


def test_new_device_keeps_a_vm_on_its_node_at_level_2():
    with closing(Engine(level=2)) as engine:
        create_cluster(engine, "n2")
        vm = run_vm(engine, "web", node=NODE)
        report_vm(engine, vm, lacks="devices")
        assert refused(engine, vm).code == "migration-unsupported"

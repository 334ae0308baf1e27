"""One operation for many VMs."""

import pytest

from girginosvm.core.errors import Conflict, Invalid
from girginosvm.features.administration.batch.commands import (
    COMMANDS,
    DeleteVms,
    MigrateVms,
    RebootVms,
    StartVms,
    StopVms,
)
from girginosvm.features.administration.batch.queries import ListBatchResults
from girginosvm.features.cluster.operation.commands import FailOperation
from girginosvm.features.cluster.operation.queries import ShowOperation
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE
from tests.support.node_records import create_vm


@pytest.fixture
def vms(engine):
    """a and b run, c is off."""
    engine.furnish()
    ids = tuple(create_vm(engine, name, start=name != "c")["vm"] for name in "abc")
    for vm, state in zip(ids, ("running", "running", "stopped"), strict=True):
        settle(engine, vm, state)
    return ids


def settle(engine, vm, state):
    (row,) = engine.rows("SELECT generation AS observed_generation, reboots FROM vm WHERE id = ?", vm)
    engine.run(ReportVm(vm=vm, node=NODE, state=state, **row))


def states(engine, answer):
    """That of the batch, and those of its VMs."""
    results = ListBatchResults(operation=answer["operation"]).fetch(engine.reader).items
    return show(engine, answer).state, [result.problem.code if result.problem else result.state for result in results]


def show(engine, answer):
    return ShowOperation(operation=answer["operation"]).fetch(engine.reader)


def test_operation_ends_with_its_last_vm(engine, vms):
    answer = engine.run(StopVms(vms=(vms[0], vms[1], vms[0]), force=True))
    settle(engine, vms[1], "stopped")
    assert states(engine, answer) == ("running", ["running", "done"])
    settle(engine, vms[0], "stopped")
    assert states(engine, answer) == ("done", ["done", "done"])
    assert show(engine, answer).finished_at is not None
    assert {row["stop_mode"] for row in engine.rows("SELECT stop_mode FROM vm WHERE name < 'c'")} == {"force"}


def test_refused_and_overtaken_vms_fail_it_and_the_others_continue(engine, vms):
    answer = engine.run(RebootVms(vms=(*vms, "deleted-meanwhile")))
    assert (answer["accepted"], answer["refused"]) == (2, 2)
    engine.run(StopVm(vm=vms[1]))
    settle(engine, vms[0], "running")
    assert states(engine, answer) == ("failed", ["done", "overtaken", "vm-off", "vm-missing"])
    assert show(engine, answer).problem.detail == "3 of 4 VMs failed"
    refused = ListBatchResults(operation=answer["operation"]).fetch(engine.reader).items[2]
    assert (refused.name, refused.refusal.hint) == ("c", "start it: girginosvm vm start c")


def test_batch_without_accepted_vm_ends_at_once(engine, vms):
    assert states(engine, engine.run(DeleteVms(vms=vms[:2]))) == ("failed", ["vm-running"] * 2)


def test_deleted_vms_have_a_result(engine, vms):
    answer = engine.run(DeleteVms(vms=vms, force=True))
    for vm in vms:
        settle(engine, vm, "gone")
    assert states(engine, answer) == ("done", ["done"] * 3)


def test_operation_that_a_user_has_failed_stays_failed(engine, vms):
    answer = engine.run(StartVms(vms=vms[2:]))
    engine.run(FailOperation(operation=answer["operation"]))
    settle(engine, vms[2], "running")
    assert states(engine, answer) == ("failed", ["done"])


def test_refusal_undoes_what_was_written_for_that_vm_only(engine, vms, monkeypatch):
    apply = StopVm.apply

    def refuse_late(self, tx):
        result = apply(self, tx)
        if self.vm == vms[0]:
            raise Conflict("vm-busy", "too late")
        return result

    monkeypatch.setattr(StopVm, "apply", refuse_late)
    engine.run(StopVms(vms=vms[:2]))
    assert [row["power"] for row in engine.rows("SELECT power FROM vm ORDER BY name")] == ["on", "off", "off"]
    assert engine.rows("SELECT subject_id FROM event WHERE kind = 'vm.stop-asked'") == [{"subject_id": vms[1]}]


def test_batch_has_the_effect_of_single_commands(engine, vms):
    engine.run(StartVms(vms=vms[:1]))
    engine.run(StartVm(vm=vms[1]))
    first, second = engine.rows("SELECT generation, power FROM vm WHERE name < 'c'")
    assert first == second == {"generation": 2, "power": "on"}


def test_options_are_checked_as_for_one_vm():
    with pytest.raises(Invalid, match="no effect without --force"):
        StopVms(vms=("a",), after_s=5).validate()
    with pytest.raises(Invalid, match="at most 100"):
        MigrateVms(vms=("a",) * 101).validate()


@pytest.mark.parametrize("command", COMMANDS)
def test_batch_needs_the_permission_of_the_single_command(command):
    assert command.action.permission == command.single.action.permission


def test_disks_of_several_vms_can_expire(engine, vms):
    engine.run(DeleteVms(vms=vms[:2], force=True, purge_after="7d"))
    delays = engine.rows("SELECT purge_at_ms - at_ms AS ms FROM vm_deletion")
    assert [row["ms"] for row in delays] == [7 * 86_400_000] * 2

"""What the cluster does, and does not do, for a VM that is to be protected."""

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Problem
from girginosvm.features.administration.licence.commands import DisableModule, EnableModule
from girginosvm.features.cluster.node.commands import BeginMaintenance, CordonNode, ReportNode
from girginosvm.features.ha.failover.commands import CreateReplicas, UnprepareVm
from girginosvm.features.ha.failover.queries import ExplainFailover, ListProtections
from girginosvm.features.ha.reprotection.open_wishes import OpenWish, Room
from girginosvm.features.ha.reprotection.wish_commands import FulfilProtection
from girginosvm.features.ha.reprotection.wish_reconciler import Attempt
from girginosvm.features.monitoring.checklist.failover_line import failover_line
from girginosvm.features.monitoring.incident.aftermath import remaining_tasks
from girginosvm.features.replication.protection.wish_schema import CHANGES
from girginosvm.features.replication.protection.wishes import is_wanted
from girginosvm.features.replication.replica.reports import ReportReplicaRemoved
from girginosvm.features.vm.migration.commands import CancelMigration
from girginosvm.features.vm.migration.reports import EndMigration, ReportLeftover
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.features.vm.vm.queries import ShowVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import FACTS, NODE
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import create_members, protect, report_vm, run_vm

AGENT = Actor(kind="node", id=f"node:{FIRST}", name="first", role=Role.ADMIN)


@pytest.fixture
def vm(engine):
    create_members(engine)
    engine.run(CordonNode(node=NODE))
    return run_vm(engine, "web", protect=True)


def attempt(engine, vm):
    return engine.run(FulfilProtection(vm=vm, node=FIRST, secret="sealed:1:x"), node=FIRST, actor=AGENT)["accepted"]


def protection(engine, vm):
    return ShowVm(vm=vm).fetch(engine.reader).protection


def end_copy(engine, vm, code="program-failed"):
    generation = get_vm(engine.reader, vm).generation
    engine.run(EndMigration(vm=vm, node=FIRST, generation=generation, problem_code=code, problem="no"), node=FIRST)
    clean_up(engine, vm)


def clean_up(engine, vm, state="running"):
    report_vm(engine, vm, state)
    for row in engine.rows("SELECT generation FROM vm_leftover"):
        engine.run(ReportLeftover(vm=vm, node=FIRST, generation=row["generation"]), node=FIRST)
    for row in engine.rows("SELECT node FROM replica"):
        engine.run(ReportReplicaRemoved(vm=vm, node=row["node"]), node=row["node"])


def test_node_copies_one_vm_at_a_time_and_none_during_its_maintenance(engine, vm):
    other = run_vm(engine, "db", protect=True)
    assert (attempt(engine, vm), attempt(engine, other)) == (True, False)
    assert [protection(engine, each).state for each in (vm, other)] == ["copying", "waiting"]
    end_copy(engine, vm)
    engine.run(BeginMaintenance(node=FIRST))
    assert not attempt(engine, other)


def test_disabled_module_keeps_the_vm_waiting_with_one_event(engine, vm):
    engine.run(DisableModule(module="ha-vm"))
    assert (attempt(engine, vm), attempt(engine, vm)) == (False, False)
    assert "ha-vm" in protection(engine, vm).detail
    assert len(engine.rows("SELECT 1 FROM event WHERE kind = 'vm.protection-waits'")) == 1
    engine.run(EnableModule(module="ha-vm"))
    assert attempt(engine, vm)


def test_pause_after_a_failed_copy_doubles(engine, vm):
    assert attempt(engine, vm)
    for minutes in (5, 10):
        end_copy(engine, vm)
        for seconds, is_due in (((minutes - 1) * 60, False), (61, True)):
            engine.ahead_ms += seconds * 1000
            for node, name in {FIRST: "first", SECOND: "second", THIRD: "third"}.items():
                engine.run(ReportNode(node=node, name=name, facts=FACTS), node=node)
            assert attempt(engine, vm) == is_due


def test_copy_that_the_cluster_has_begun_gives_way_to_a_shutdown_and_begins_again(engine, vm):
    assert attempt(engine, vm)
    engine.run(StopVm(vm=vm))
    clean_up(engine, vm, "stopped")
    assert attempt(engine, vm)


def test_copy_that_a_user_has_begun_still_refuses_a_shutdown(engine, vm):
    engine.run(CreateReplicas(vm=vm, secret="sealed:1:x"))
    with pytest.raises(Problem, match="being moved"):
        engine.run(StopVm(vm=vm))


@pytest.mark.parametrize("has_begun", [False, True])
def test_unprepare_ends_the_wish_also_before_the_vm_is_protected(engine, vm, has_begun):
    assert not has_begun or attempt(engine, vm)
    engine.run(UnprepareVm(vm=vm))
    clean_up(engine, vm)
    assert (attempt(engine, vm), protection(engine, vm).state) == (False, "off")


def test_cancelled_copy_does_not_begin_again(engine, vm):
    assert attempt(engine, vm)
    engine.run(CancelMigration(vm=vm))
    end_copy(engine, vm, "migration-cancelled")
    assert not attempt(engine, vm)


def test_upgrade_gives_the_wish_to_protected_vms_except_one_whose_protection_is_ending(engine, vm):
    kept, ending = run_vm(engine, "kept"), run_vm(engine, "ending")
    for each in (kept, ending):
        protect(engine, each)
    engine.run(UnprepareVm(vm=ending))
    selection = CHANGES[0].backfill.sql.partition("(vm) ")[2]
    assert engine.reader.column(selection, ("", "~")) == [kept]
    assert is_wanted(engine.reader, kept)


def test_every_view_counts_a_vm_that_is_not_protected(engine, vm):
    plain = run_vm(engine, "wiki")
    protect(engine, run_vm(engine, "db"))
    assert [each.vm for each in ListProtections().fetch(engine.reader).items] == ["db"]
    listed = ListProtections(all=True).fetch(engine.reader).items
    assert [(each.vm, each.protect, each.prepared) for each in listed] == [
        ("web", True, False),
        ("wiki", False, False),
        ("db", True, True),
    ]
    assert not ExplainFailover(vm=plain).fetch(engine.reader).facts.standby_online
    assert remaining_tasks(engine.reader)[0].names == ["web", "wiki"]


def test_checklist_stays_green_until_an_attempt_is_refused(engine, vm):
    protect(engine, run_vm(engine, "db"))
    assert failover_line(engine.reader).state == "ok"
    report_vm(engine, vm, "paused")
    assert failover_line(engine.reader).state == "open"
    report_vm(engine, vm)
    assert attempt(engine, vm)
    assert failover_line(engine.reader).state == "ok"
    end_copy(engine, vm)
    assert failover_line(engine.reader).state == "open"


def test_refused_vm_is_tried_about_once_an_hour_while_nothing_changes():
    wish = OpenWish(vm="a", name="a", generation=1, is_wanted=True, code="no-node-fits")
    room = Room(frozenset("a"), (("a", 1),))
    last, times_s = Attempt(wish, 0, room), []
    for now_s in range(0, 86_400, 3):
        if last.is_worth_repeating(wish, room, now_s * 1000):
            last = Attempt(wish, now_s * 1000, room, last.earlier + 1)
            times_s.append(now_s)
    assert 24 <= len(times_s) <= 30
    assert last.is_worth_repeating(wish, Room(frozenset("ab")), last.at_ms)
    assert last.is_worth_repeating(wish, Room(frozenset("a"), (("a", 2),)), last.at_ms + 900_000)

"""When the moves of a plan begin, wait or are dropped."""

import msgspec
import pytest

from girginosvm.cli.display.balance_view import readable_balance
from girginosvm.core.errors import Conflict, WrongNode
from girginosvm.features.administration.host_run.reports import StartHostRun
from girginosvm.features.cluster.node.commands import BeginMaintenance, CordonNode, EndMaintenance, ReportReachability
from girginosvm.features.monitoring.balance.commands import CancelBalance, SetBalance
from girginosvm.features.monitoring.balance.handlers import present_survey
from girginosvm.features.monitoring.balance.reports import RecordBalancePlan, StartBalanceMove
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import EndMigration, ReportLeftover
from girginosvm.features.vm.placement_rule.commands import CreatePlacementRule
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import report_vm
from tests.support.update_records import START


async def test_vm_moves_only_with_auto_and_not_twice_in_a_day_whoever_leads(cluster, engine, web):
    await cluster.lead()
    assert cluster.results() == []
    engine.run(SetBalance(auto=True))
    for leader in (FIRST, THIRD):
        await cluster.lead(leader)
    await cluster.start_moves()
    assert cluster.results() == ["moving"]
    cluster.finish_migrations()
    cluster.add("rival", 5, SECOND, tags=("no-balance",))
    cluster.wait(24 * 60 - 1)
    await cluster.lead(SECOND)
    assert cluster.results() == ["done"]
    assert (await cluster.staying())["web"] == "balancing has moved it in the last 24 hours"
    cluster.wait(2)
    assert await cluster.moves() == [("web", "third")]


@pytest.mark.parametrize("is_late", [False, True])
async def test_late_or_second_plan_is_refused(cluster, engine, web, is_late):
    (plan, _), asked_ms = await present_survey(cluster.contexts[SECOND])
    if is_late:
        cluster.wait(2)
    else:
        await cluster.apply()
    with pytest.raises(Conflict, match="has changed since the plan"):
        engine.run(RecordBalancePlan(moves=tuple(plan.moves), is_automatic=False, measured_at_ms=asked_ms))


@pytest.mark.parametrize(
    ("begin", "end", "reason"),
    [
        (BeginMaintenance(node=THIRD), EndMaintenance(node=THIRD), "is being evacuated"),
        (ReportReachability(node=THIRD, away=True), ReportReachability(node=THIRD, away=False), "is lost"),
        (SetBalance(hours="1-2"), SetBalance(hours="always"), "outside its hours"),
    ],
)
async def test_automatic_plans_and_their_moves_wait(cluster, engine, web, begin, end, reason):
    engine.run(SetBalance(auto=True))
    for act, before, after in ((cluster.lead, [], ["waiting"]), (cluster.start_moves, ["waiting"], ["moving"])):
        engine.run(begin)
        await act()
        assert (cluster.results(), reason in cluster.status().waits) == (before, True)
        engine.run(end)
        await act()
        assert cluster.results() == after


@pytest.mark.parametrize(("work", "reason"), [(START, "an update"), (StartHostRun(kind="reboot"), "hosts are being")])
async def test_no_move_begins_during_work_on_the_hosts(cluster, engine, web, work, reason):
    await cluster.apply()
    engine.run(work)
    with pytest.raises(Conflict, match=reason):
        await cluster.apply()
    with pytest.raises(Conflict, match=reason):
        engine.run(StartBalanceMove(node=FIRST, number=1), node=FIRST)


async def test_user_can_apply_a_plan_while_a_vm_stays_on_an_evacuated_node(cluster, engine, web):
    engine.run(BeginMaintenance(node=THIRD))
    await cluster.apply()
    await cluster.start_moves()
    assert cluster.results() == ["moving"]


async def test_user_can_apply_a_plan_outside_the_hours_and_in_an_incident(cluster, engine, web):
    engine.run(SetBalance(auto=True, hours="1-2"))
    engine.run(ReportReachability(node=SECOND, away=True))
    assert (await cluster.apply()).moves[0].target.name == "third"
    await cluster.start_moves()
    assert cluster.results() == ["moving"]


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda vm: CancelBalance(), "a user has cancelled it"),
        (lambda vm: SetBalance(auto=False), "automatic balancing is off"),
        (lambda vm: CordonNode(node=SECOND), "node second is cordoned"),
        (lambda vm: ChangeVm(vm=vm, tags=("no-balance",)), "it has the tag no-balance"),
        (lambda vm: MigrateVm(vm=vm, target=THIRD), "the cluster has changed since the plan was made"),
        (
            lambda vm: CreatePlacementRule(name="r", vms=(vm,), on=(FIRST,), soft=True),
            "a move would go against placement rule r",
        ),
    ],
)
async def test_move_is_checked_again_when_it_begins(cluster, engine, web, change, reason):
    engine.run(SetBalance(auto=True))
    await cluster.lead()
    engine.run(change(web))
    cluster.finish_migrations()
    await cluster.start_moves()
    await cluster.lead()
    assert (cluster.results(), engine.rows("SELECT * FROM vm_migration")) == ([reason], [])


@pytest.mark.parametrize(
    ("cores", "other", "reason"),
    [(1.8, 0, "the node is no longer overloaded"), (3, 5, "node second can no longer take the load")],
)
async def test_move_is_dropped_if_the_load_has_changed(cluster, web, cores, other, reason):
    await cluster.apply()
    cluster.cores[web] = cores
    cluster.add("other", other, SECOND)
    await cluster.start_moves()
    assert cluster.results() == [reason]


async def test_move_waits_for_the_figures_of_its_target_and_expires(cluster, engine, web):
    await cluster.apply()
    cluster.silent.add(SECOND)
    await cluster.start_moves()
    assert cluster.results() == ["waiting"]
    with pytest.raises(WrongNode):
        engine.run(StartBalanceMove(node=FIRST, number=1), node=SECOND)
    cluster.wait(61)
    assert engine.run(StartBalanceMove(node=FIRST, number=1), node=FIRST) == {"accepted": False}
    assert cluster.results() == ["it did not begin within an hour"]


async def test_chosen_moves_run_two_at_a_time(cluster):
    vms = [cluster.add(name, 2) for name in "abcdefg"]
    assert len(await cluster.moves()) == 4
    with pytest.raises(Conflict, match="moves none of these"):
        await cluster.apply(vms[-1])
    await cluster.apply(*vms[:3])
    await cluster.start_moves()
    assert cluster.results() == ["moving", "moving", "waiting"]
    cluster.finish_migrations()
    cluster.wait(1)
    await cluster.start_moves()
    assert cluster.results() == ["done", "done", "moving"]


async def test_failed_move_is_shown_and_not_repeated_all_day(cluster, engine, web):
    await cluster.apply()
    await cluster.start_moves()
    engine.run(EndMigration(vm=web, node=FIRST, generation=1, problem_code="x", problem="too slow"), node=FIRST)
    engine.run(ReportLeftover(vm=web, node=SECOND, generation=1), node=SECOND)
    report_vm(engine, web)
    engine.run(CreatePlacementRule(name="r", vms=(web,), not_on=(FIRST,)))
    cluster.wait(120)
    assert cluster.results() == ["too slow"]
    assert (await cluster.staying())["web"] == "a migration of it has failed in the last 24 hours"


async def test_command_line_shows_reason_cost_load_and_result(cluster, engine, web):
    (move,) = readable_balance("balance apply", msgspec.to_builtins(await cluster.apply()))["moves"]
    assert move["says"] == "first -> second, 11 GiB to copy: shortage of processor time on node first (100 % needed)"
    assert move["expected"] == "CPU of first 100 % -> 62 %, of second 0 % -> 37 %"
    engine.run(CancelBalance())
    (past,) = readable_balance("balance status", msgspec.to_builtins(cluster.status()))["moves"]
    assert past["says"].startswith("dropped (a user has cancelled it)")

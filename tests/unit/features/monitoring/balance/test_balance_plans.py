"""Which VMs a plan moves, and what it says about those that stay."""

import pytest
from msgspec.structs import replace

from girginosvm.core.parsing.units import GIB
from girginosvm.features.cluster.node.commands import CordonNode
from girginosvm.features.monitoring.balance.commands import SetBalance
from girginosvm.features.monitoring.balance.plan_reconciler import PlanReconciler
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.placement_rule.commands import CreatePlacementRule
from tests.support.balance_cluster import IDLE
from tests.support.feature_reconciler import run_round
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.node_records import add_pool
from tests.support.replica_records import replicate, report_copy

NO_ROOM = "no other node has enough free processor time and memory now"


async def test_uneven_cluster_without_a_shortage_is_left_alone(cluster):
    for name in "abcdefg":
        cluster.add(name, 1)
    plan = await cluster.apply()
    assert (plan.moves, plan.unsolved, cluster.results()) == ([], [], [])


async def test_cheapest_vm_that_helps_moves_and_the_move_explains_itself(cluster):
    cluster.add("archive", 4, disk_gb=100)
    cluster.add("idle", 0, disk_gb=1)
    cluster.add("mail", 2, disk_gb=30)
    cluster.add("web", 2)
    (move,) = (await cluster.plan()).moves
    assert (move.vms, move.cost_bytes, move.target.name) == (("web",), 11 * GIB, "second")
    assert move.reason == "shortage of processor time on node first (100 % needed)"
    assert [(side.cpu_before, side.cpu_after) for side in (move.source, move.target)] == [(100, 75), (0, 25)]


async def test_cheap_vm_does_not_take_the_room_of_one_that_has_to_move_anyway(cluster):
    cluster.add("fixed", 2, tags=("no-balance",))
    cluster.add("web", 2, disk_gb=1)
    cluster.add("build", 6, disk_gb=100)
    assert await cluster.moves() == [("build", "second")]


async def test_no_target_becomes_short_by_the_moves_together(cluster):
    for name in "abcd":
        cluster.add(name, 4)
    assert await cluster.moves() == [("a", "second"), ("b", "third")]
    assert await cluster.staying() == {"c": NO_ROOM, "d": NO_ROOM}


async def test_idle_vm_leaves_a_node_that_is_short_of_memory(cluster):
    cluster.hosts[FIRST] = replace(IDLE, memory_used_bytes=16 * GIB)
    cluster.hosts[SECOND] = replace(IDLE, memory_used_bytes=15 * GIB)
    cluster.add("cache", 0)
    (move,) = (await cluster.plan()).moves
    assert (move.cause, move.target.name, move.source.memory_after) == ("memory", "third", 93)


async def test_nothing_moves_on_old_or_missing_figures(cluster, web):
    cluster.wait(2, measuring=(SECOND, THIRD))
    assert await cluster.moves() == []
    cluster.wait(2, measuring=(FIRST, THIRD))
    assert await cluster.moves() == [("web", "third")]
    cluster.silent.add(THIRD)
    assert await cluster.staying() == {"fixed": "it has the tag no-balance", "web": NO_ROOM}


async def test_checks_of_a_migration_choose_among_the_targets_and_give_the_reason(cluster, engine, web):
    add_pool(engine, SECOND, free_gb=5)
    assert await cluster.moves() == [("web", "third")]
    engine.run(CordonNode(node=THIRD))
    assert "node second has too little space" in (await cluster.staying())["web"]


async def test_replicated_vm_goes_to_its_standby_node_when_the_copy_is_current(cluster, engine, web):
    replicate(engine, web, THIRD)
    (move,) = (await cluster.plan()).moves
    assert (move.target.name, move.cost_bytes) == ("third", GIB)
    report_copy(engine, web, THIRD, disk="outdated")
    assert "the other copy of its disks is outdated" in (await cluster.staying())["web"]


async def test_reserve_for_failovers_stays_free(cluster, engine, web):
    cluster.add("filler", 0, SECOND, memory_mb=7000)
    large = cluster.add("large", 0, THIRD, memory_mb=8000)
    assert await cluster.moves() == [("web", "second")]
    replicate(engine, large, SECOND)
    assert await cluster.moves() == [("web", "third")]


async def test_move_by_a_user_is_not_undone(cluster, engine):
    cluster.add("fixed", 5, tags=("no-balance",))
    engine.run(MigrateVm(vm=cluster.add("web", 3, SECOND), target=FIRST))
    cluster.finish_migrations()
    cluster.wait(4)
    assert [node.name for node in (await cluster.plan()).nodes if node.state == "settling"] == ["first", "second"]
    cluster.wait(2)
    assert (await cluster.staying())["web"] == "a user has moved it in the last 24 hours"


@pytest.mark.parametrize("soft", [False, True])
async def test_move_for_load_breaks_no_rule(cluster, engine, web, soft):
    engine.run(CreatePlacementRule(name="pair", vms=(web, cluster.add("twin", 0, SECOND)), apart=True, soft=soft))
    assert await cluster.moves() == [("web", "third")]
    engine.run(CordonNode(node=THIRD))
    assert (await cluster.staying())["web"] == "a move would go against placement rule pair"


async def test_vms_that_belong_together_move_as_one(cluster, engine, web):
    engine.run(CreatePlacementRule(name="shop", vms=(web, cluster.add("db", 1)), together=True))
    (move,) = (await cluster.apply()).moves
    assert (move.vms, move.cost_bytes) == (("db", "web"), 22 * GIB)
    await cluster.start_moves()
    assert engine.reader.column("SELECT target FROM vm_migration") == [SECOND, SECOND]


@pytest.mark.parametrize("soft", [False, True])
@pytest.mark.parametrize(
    ("node", "demand", "expected"),
    [
        (FIRST, {"apart": True}, ("small", "second")),
        (THIRD, {"together": True}, ("small", "third")),
        (THIRD, {"on": (FIRST,)}, ("large", "first")),
        (THIRD, {"not_on": (FIRST,)}, ("small", "second")),
    ],
)
async def test_broken_rule_is_mended_by_the_cheapest_move(cluster, engine, node, demand, expected, soft):
    vms = cluster.add("large", 0, node, disk_gb=50), cluster.add("small", 0)
    engine.run(CreatePlacementRule(name="wish", vms=vms, soft=soft, **demand))
    assert await cluster.moves() == [expected]
    assert (await cluster.apply()).moves[0].reason == "violation of placement rule wish"
    await cluster.start_moves()
    cluster.finish_migrations()
    cluster.wait(25 * 60)
    assert (cluster.results(), await cluster.moves(), await cluster.staying()) == (["done"], [], {})


async def test_replicated_vm_is_not_left_with_a_forbidden_standby_node(cluster, engine):
    replicate(engine, vm := cluster.add("db", 0), SECOND)
    engine.run(CreatePlacementRule(name="r", vms=(vm,), not_on=(FIRST,)))
    assert "a rule forbids swapping" in (await cluster.staying())["db"]


async def test_hopeless_node_does_not_fill_every_plan(cluster, engine, web, monkeypatch):
    monkeypatch.setattr("girginosvm.features.monitoring.balance.plan._MAX_UNSOLVED", 1)
    cluster.add("giant", 16, SECOND)
    engine.run(SetBalance(auto=True))
    reconciler = PlanReconciler(cluster.contexts[FIRST])
    for expected in ([], ["waiting"]):
        await run_round(reconciler)
        assert cluster.results() == expected

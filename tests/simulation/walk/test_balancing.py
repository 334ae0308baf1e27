"""Balancing moves VMs on every kind of storage, and gets along with snapshots, backups, failbacks and the walk."""

import pytest

from girginosvm.features.monitoring.balance.handlers import present_survey
from girginosvm.features.monitoring.balance.reports import RecordBalancePlan
from tests.simulation.walk.balancing import BALANCE_ACTIONS, find_violations
from tests.simulation.walk.run import Run
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import begin_long_backup, outcome
from tests.simulation.walk.walk import Walk
from tests.simulation.walk.world import simulate


async def balance(run, node="h1"):
    assert await run.do("SetBalance", auto=True, minutes=1) == ""
    await run.do("crowd_node", node=node, seconds=3)


async def reasons(run):
    (plan, _), _ = await present_survey(run.cluster.nodes[0].context)
    return [why.text for each in plan.unsolved for _, why in each.staying]


@pytest.mark.parametrize(
    ("pool", "is_prepared", "cost_gb"),
    [("default", False, 11), ("default", True, 1), ("thin", False, 11), ("ceph", True, 1), ("nfs", False, 1)],
)
def test_vm_moves_with_its_data(pool, is_prepared, cost_gb):
    async def sequence(run):
        await run.do("add_shared_pools")
        await step(run, "AddPool", name="thin", volume_group="vg0", thin_pool="tp0")
        if pool != "default":
            await step(run, "MigrateVm", vm="web", pool=pool)
        if is_prepared:
            await step(run, "PrepareVm", vm="web")
        await balance(run)
        await run.settle()
        (move,) = run.cluster.query("ShowBalance").moves
        assert (run.find_vm("web").node, move.state, move.cost_bytes >> 30) == ("h2", "done", cost_gb)

    run_sequence(sequence)


def test_snapshots_in_files_move_along():
    async def sequence(run):
        await step(run, "CreateSnapshot", vm="web", name="before")
        await balance(run)
        await run.settle()
        await step(run, "RevertSnapshot", vm="web", snapshot="before")
        assert run.find_vm("web").node == "h2"

    run_sequence(sequence)


def test_thin_snapshot_keeps_its_vm_also_if_it_is_newer_than_the_plan():
    async def sequence(run):
        await step(run, "AddPool", name="thin", volume_group="vg0", thin_pool="tp0")
        await step(run, "MigrateVm", vm="web", pool="thin")
        await run.do("crowd_node", node="h1")
        node = run.cluster.node("h1")
        (plan, _), asked_ms = await present_survey(node.context)
        await step(run, "CreateSnapshot", vm="web", name="before", memory=False)
        assert await reasons(run) == ["it would leave snapshots behind"]
        await node.propose(RecordBalancePlan(moves=tuple(plan.moves), is_automatic=False, measured_at_ms=asked_ms))
        await step(run, "wait", seconds=3)
        assert run.cluster.query("ShowBalance").moves[0].problem == "it would leave snapshots behind"
        assert run.find_vm("web").node == "h1"

    run_sequence(sequence)


def test_backup_is_not_cancelled():
    async def sequence(run):
        await step(run, "add_destination", name="nas")
        await begin_long_backup(run)
        await balance(run)
        assert outcome(run) == "running"
        assert "such as a backup" in (await reasons(run))[0]

    run_sequence(sequence, settles=False)


def test_vm_that_fails_back_by_itself_is_left_to_that():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await step(run, "ArmHa")
        await step(run, "SetPriority", vm="web", failback=True)
        await step(run, "wait", seconds=10)
        await step(run, "cause_failover", vm="web")
        await balance(run, "h2")
        assert await reasons(run) == ["it waits to return to its former node"]

    run_sequence(sequence)


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 7))])
def test_invariants_hold_in_a_walk_with_balancing(seed):
    async def scenario(world):
        run = await Run.start(world, node_count=3)
        if seed % 2 == 0:
            await run.do("add_shared_pools")
        await step(run, "SetBalance", auto=True, minutes=1)
        walk = Walk(run, BALANCE_ACTIONS)
        await walk.take(25 if seed == 1 else 60)
        await walk.continue_until("balance.move-began")
        assert "balance.move-began" in run.audit.kinds
        assert list(find_violations(run.cluster)) == []

    simulate(scenario, seed)

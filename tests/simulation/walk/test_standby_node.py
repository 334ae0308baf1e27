"""Sequences in which a replicated VM gets to its standby node without a failover."""

from tests.simulation.walk.sequences import run_sequence, step


async def protect(run):
    await step(run, "PrepareVm", vm="web")
    await step(run, "ArmHa")
    await step(run, "wait", seconds=10)


def test_stopped_vm_leaves_for_a_maintenance_and_returns_with_its_data():
    async def sequence(run):
        await protect(run)
        await step(run, "StopVm", vm="web", force=True)
        for action, node in (("BeginMaintenance", "h2"), ("EndMaintenance", "h1")):
            await step(run, action, node="h1")
            await step(run, "wait", seconds=5)
            assert (run.find_vm("web").node, run.find_vm("web").state) == (node, "stopped")
        await step(run, "StartVm", vm="web")

    run_sequence(sequence)


def test_host_that_fails_while_the_witness_is_away_needs_a_promotion():
    async def sequence(run):
        await protect(run)
        await run.do("cut_witness", seconds=8)
        await run.do("cut_power", node="h1", seconds=45)
        assert "(witness)" in run.cluster.list("ListDecisions")[0].text
        await step(run, "PromoteReplica", vm="web")
        assert run.find_vm("web").node == "h2"

    run_sequence(sequence)

"""A destination is away in a cluster that keeps working, and comes back."""

from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backup_places import copy
from tests.simulation.walk.test_backups import back_up, backups, outcome, until, with_destination


@with_destination
async def test_restore_asks_a_failing_destination_last_and_its_state_ends_by_itself(run):
    def states():
        return {each.name: each.state for each in run.cluster.list("ListDestinations")}

    await back_up(run)
    (first,) = backups(run)
    await copy(run)
    run.world.archive.away.add("nas")
    await step(run, "RestoreBackup", backup=first.id, name="one")
    assert (outcome(run, "vm.restore"), states()) == ("done", {"nas": "unreachable", "cloud": "ok"})
    assert {each.destination: each.destination_fault for each in backups(run)} == {"nas": "unreachable", "cloud": ""}
    for node in run.cluster.nodes:
        node.context.workers.jobs.clear()
    await step(run, "RestoreBackup", backup=first.id, name="two")
    jobs = [job for node in run.cluster.nodes for job in node.context.workers.jobs if hasattr(job, "repository")]
    assert {job.repository.destination.name for job in jobs} == {"cloud"}
    run.world.archive.away.clear()
    await until(lambda: states()["nas"] == "ok")

"""A directory on a node's own disk can be read only there."""

from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up, backups


def test_restore_in_place_names_the_node_that_has_the_backup():
    async def sequence(run):
        await step(run, "add_destination", name="disk", shared=False)
        saved = await back_up(run)
        await step(run, "MigrateVm", vm="web", target="h2")
        assert run.find_vm("web").node == "h2"
        assert "own disk of node h1" in run.cluster.query("PreviewRestore", backup=saved.backup, replace=True).refused
        assert await run.do("RestoreBackup", backup=saved.backup, replace=True) == "backup-unusable"

    run_sequence(sequence)


def test_restore_as_a_new_vm_on_another_node_names_the_node_that_has_the_backup():
    async def sequence(run):
        await step(run, "add_destination", name="disk", shared=False)
        copy = {"backup": (await back_up(run)).backup, "name": "copy"}
        (other,) = run.cluster.engine.rows("SELECT id FROM node WHERE name = 'h2'")
        assert "own disk of node h1" in run.cluster.query("PreviewRestore", **copy, node=other["id"]).refused
        assert await run.do("RestoreBackup", **copy, node="h2") == "backup-unusable"
        assert [backup.state for backup in backups(run)] == ["complete"]
        await step(run, "RestoreBackup", **copy, node="h1")
        assert run.find_vm("copy").node == "h1"

    run_sequence(sequence)


def test_no_other_node_stands_in_for_an_unreachable_one_that_has_the_backup():
    async def sequence(run):
        await step(run, "add_destination", name="disk", shared=False)
        await step(run, "MigrateVm", vm="web", target="h2")
        copy = {"backup": (await back_up(run)).backup, "name": "copy"}
        await run.do("cut_power", node="h2", seconds=60)
        assert "h2" in run.cluster.query("PreviewRestore", **copy).refused
        assert await run.do("RestoreBackup", **copy) == "node-unheard"

    run_sequence(sequence)

"""A directory on a node's own disk can be read only there."""

from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up


def test_restore_in_place_names_the_node_that_has_the_backup():
    async def sequence(run):
        await step(run, "add_destination", name="disk", shared=False)
        saved = await back_up(run)
        await step(run, "MigrateVm", vm="web", target="h2")
        assert run.find_vm("web").node == "h2"
        assert "own disk of node h1" in run.cluster.query("PreviewRestore", backup=saved.backup, replace=True).refused
        assert await run.do("RestoreBackup", backup=saved.backup, replace=True) == "backup-unusable"

    run_sequence(sequence)

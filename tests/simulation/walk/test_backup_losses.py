"""Nothing is deleted because a destination is empty, or because newer backups are damaged or gone."""

import pytest

from girginosvm.features.backup.vm_backup.service import LOST_DATA, mark_damaged
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backup_list import scan
from tests.simulation.walk.test_backups import back_up, backups, change, outcome, until, with_destination


def states(run):
    return [each.state for each in backups(run)]


@pytest.mark.parametrize("has_directories", [False, pytest.param(True, marks=pytest.mark.soak)])
@with_destination
async def test_scan_of_an_empty_destination_fails_and_takes_nothing_off_the_list(run, has_directories):
    await run.do("SetDeletionRules", keep="7d")
    for _ in range(2):
        await back_up(run)
    gone = backups(run)[0].id
    await step(run, "RemoveVmBackup", backup=gone)
    repositories = run.world.archive.repositories
    ((place, snapshots),) = repositories.items()
    repositories.update({place: {}}) if has_directories else repositories.clear()
    for _ in range(2):
        await scan(run, "nas", "vm-backup-missing")
        assert (states(run), run.cluster.engine.rows("SELECT id FROM deleted_backup")) == (["damaged"], [{"id": gone}])
    problem = run.cluster.list("ListOperations", filter="kind=backup.scan")[-1].problem
    assert "destination nas has no backup of any VM, but the list has 1 there" in problem.detail
    repositories[place] = snapshots
    await scan(run, "nas")
    assert states(run) == ["complete"]


@pytest.mark.soak
@with_destination
async def test_scan_of_an_empty_destination_succeeds_once_its_backups_are_deleted(run):
    await back_up(run)
    run.world.archive.repositories.clear()
    await scan(run, "nas", "vm-backup-missing")
    await step(run, "RemoveVmBackup", backup=backups(run)[0].id)
    await scan(run, "nas")
    assert backups(run) == []


async def run_policy(run):
    before = {each.id for each in backups(run)}
    assert await run.do("RunBackupPolicy", policy="nightly") == ""
    await until(lambda: {each.id for each in backups(run)} - before and outcome(run) == "done")
    await run.do("wait", seconds=60)


@pytest.mark.parametrize(
    "loss", ["gone", *(pytest.param(each, marks=pytest.mark.soak) for each in ("scanned", "damaged", "none"))]
)
def test_retention_keeps_an_older_backup_in_place_of_a_lost_one(loss):
    """``gone``: only the next backup notices the loss."""

    async def sequence(run):
        await step(run, "add_destination", name="nas")
        settings = {"destination": "nas", "all_vms": True, "restore_test": "off", "keep_last": 2}
        assert await run.do("SetBackupPolicy", name="nightly", **settings) == ""
        for _ in range(2):
            await run_policy(run)
        oldest, lost = backups(run)
        (snapshots,) = run.world.archive.repositories.values()
        if loss == "damaged":
            change(run, lambda tx: mark_damaged(tx, [lost.id], LOST_DATA))
        elif loss != "none":
            snapshots.popitem()
        if loss == "scanned":
            await scan(run, "nas")
        await run_policy(run)
        assert states(run) == (["complete"] * 2 if loss == "none" else ["complete", "damaged", "complete"])
        assert (backups(run)[0].id == oldest.id) == (loss != "none")

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_copies_outlast_a_first_destination_that_is_empty():
    async def sequence(run):
        for name in ("nas", "far"):
            await step(run, "add_destination", name=name)
        settings = {"destination": "nas", "all_vms": True, "restore_test": "off", "keep_last": 2}
        assert await run.do("SetBackupPolicy", name="nightly", copy_to="far", copy_keep="last=3", **settings) == ""
        for _ in range(2):
            await run_policy(run)
        repositories = run.world.archive.repositories
        del repositories[next(place for place in repositories if place[0] == "nas")]
        await scan(run, "nas", "vm-backup-missing")
        await run_policy(run)
        assert [each.state for each in backups(run) if each.destination == "far"] == ["complete"] * 3
        assert [each.destination for each in run.cluster.list("ListDeletedBackups")] == ["nas"]  # by its age

    run_sequence(sequence, settles=False)

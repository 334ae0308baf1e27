"""Each attempt of a backup can leave a snapshot. A list of changes counts only for the one for which it was begun."""

import pytest

from girginosvm.features.backup.vm_backup import attempt, places
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backups import back_up, backups, change, end_exports_slowly, until, with_destination

BETWEEN = {"nothing": [], "shutdown": ["StopVm"], "restart": ["StopVm", "StartVm"], "migration": ["MigrateVm"]}


async def back_up_in_two_attempts(run):
    """Return the repository, which has kept both snapshots as an append-only one does, and the names of these."""
    end_exports_slowly(run)
    assert await run.do("RunVmBackup", vm="web") == ""
    await until(lambda: any(run.world.archive.repositories.values()))
    (repository,) = run.world.archive.repositories.values()
    ((first, saved),) = repository.items()
    await step(run, "crash_agent", node="h1")
    (second,) = repository
    assert (first != second, repository[second].backup) == (True, saved.backup)
    repository[first] = saved
    return repository, first, second


async def build_list_by_a_scan(run):
    """As after the restore of an older archive of the center."""
    (backup,) = backups(run)
    change(run, lambda tx: places.unlist(tx, backup.id))
    await step(run, "ScanDestination", destination="nas", node="h1")
    return run.cluster.query("ShowVmBackup", backup=backup.id).snapshot


@pytest.mark.parametrize("between", [pytest.param(n, marks=[pytest.mark.soak] * (n != "nothing")) for n in BETWEEN])
@pytest.mark.parametrize("is_second_lost", [True, False])
@with_destination
async def test_changes_count_only_for_the_snapshot_of_their_own_attempt(run, between, is_second_lost):
    repository, first, second = await back_up_in_two_attempts(run)
    if is_second_lost:
        del repository[second]
    assert await build_list_by_a_scan(run) == (first if is_second_lost else second)
    for action in BETWEEN[between]:
        await step(run, action, vm="web")
    assert (await back_up(run)).is_incremental != is_second_lost


@pytest.mark.parametrize("later_name", ["0" * 64, pytest.param("f" * 64, marks=pytest.mark.soak)])
@with_destination
async def test_scan_lists_the_last_attempt(run, later_name):
    repository, first, second = await back_up_in_two_attempts(run)
    repository[later_name], repository["8" * 64] = repository.pop(second), repository.pop(first)
    assert await build_list_by_a_scan(run) == later_name


@with_destination
async def test_list_that_names_only_the_backup_is_not_used_and_is_removed(run, monkeypatch):
    with monkeypatch.context() as release_0_4_0:
        release_0_4_0.setattr(attempt, "_attempt_name", lambda backup, _: backup)
        await back_up(run)
    assert [(await back_up(run)).is_incremental for _ in range(2)] == [False, True]
    (bitmaps,) = run.cluster.node("h1").host.state.section("bitmaps")[run.find_vm("web").id].values()
    assert [backups(run)[-1].id in name for name in bitmaps] == [True]

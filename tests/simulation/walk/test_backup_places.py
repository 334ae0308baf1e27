"""Backups with several places, and deleted ones, meet restores, scans and the loss of the cluster."""

import pytest

from tests.simulation.walk import restore as center
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backup_list import back_up_by_policy, scan
from tests.simulation.walk.test_backups import back_up, backups, change, outcome, until, with_destination
from tests.simulation.walk.test_restored_center import bring_back


def places(run):
    return sorted((each.destination, each.state) for each in backups(run))


async def copy(run, **fields):
    await step(run, "add_destination", name="cloud")
    await step(run, "CopyBackups", destination="nas", to="cloud", **fields)


def counts(run, destination="nas"):
    (row,) = run.cluster.list("ListDestinations", filter=f"name={destination}")
    result = run.cluster.query("ShowScanResult", destination=row.id)
    return result.added, result.removed, result.marked


@pytest.mark.parametrize("fault", ["away", "emptied"])
@with_destination
async def test_restore_takes_the_place_that_answers(run, fault):
    await back_up(run)
    (first,) = backups(run)
    await copy(run)
    (second,) = run.cluster.query("ShowVmBackup", backup=first.id).other_places
    assert (second.destination, run.cluster.query("ShowVmBackup", backup=second.id).copy_of) == ("cloud", first.id)
    archive, before = run.world.archive, dict(run.world.archive.repositories)
    if fault == "away":
        archive.away.add("nas")
    else:
        archive.repositories.pop(next(place for place in before if place[0] == "nas"))
    assert await run.do("RestoreBackup", backup=first.id, name="copy") == ""
    assert await run.do("RemoveVmBackup", backup=second.id) == "backup-in-use"
    await until(lambda: outcome(run, "vm.restore") != "running")
    assert outcome(run, "vm.restore") == "done"
    assert places(run) == [("cloud", "complete"), ("nas", "damaged" if fault == "emptied" else "complete")]
    archive.away.clear()
    archive.repositories.update(before)
    await step(run, "VerifyVmBackup", backup=first.id)


@with_destination
async def test_copy_that_fails_or_is_cancelled_is_continued_by_the_next_one(run):
    for _ in range(2):
        await back_up(run)
    run.world.archive.away.add("cloud")
    await copy(run)
    assert (outcome(run, "backup.copy"), len(backups(run))) == ("destination-failed", 2)
    run.world.archive.away.clear()
    assert await run.do("CopyBackups", destination="nas", to="cloud", vm="web") == ""
    await until(lambda: len(backups(run)) == 3)
    assert await run.do("RemoveDestination", destination="cloud") == "destination-in-use"
    (operation,) = run.cluster.list("ListOperations", filter="state=running")
    await step(run, "CancelOperation", operation=operation.id)
    assert (outcome(run, "backup.copy"), len(backups(run))) == ("cancelled", 3)
    await copy(run)
    await copy(run)
    assert places(run) == [("cloud", "complete")] * 2 + [("nas", "complete")] * 2
    assert await run.do("CopyBackups", destination="nas", to="nas") == "body-invalid"


@with_destination
async def test_equal_requests_for_a_copy_each_have_their_event_and_copy_once(run):
    await back_up(run)
    await step(run, "add_destination", name="cloud")
    for _ in range(2):
        assert await run.do("CopyBackups", destination="nas", to="cloud") == ""
    await run.settle()
    assert len(run.cluster.list("ListEvents", filter="kind=backup.copy-asked")) == 2
    assert places(run) == [("cloud", "complete"), ("nas", "complete")]


@with_destination
async def test_scan_finds_the_copies_again_and_counts_what_it_changes(run):
    await back_up(run)
    await copy(run)
    await step(run, "ScanDestination", destination="cloud", node="h2")
    assert counts(run, "cloud") == (0, 0, 0)
    await step(run, "RemoveDestination", destination="cloud")
    await step(run, "add_destination", name="cloud")
    await step(run, "ScanDestination", destination="cloud", node="h2")
    assert (counts(run, "cloud"), places(run)) == ((1, 0, 0), [("cloud", "complete"), ("nas", "complete")])
    for name in ("nas", "cloud"):  # an empty destination would keep all its backups in the list
        await step(run, "RunVmBackup", vm="web", destination=name)
    for snapshots in run.world.archive.repositories.values():
        del snapshots[next(iter(snapshots))]
    await scan(run, "cloud")
    await run.do("ProtectVmBackup", backup=backups(run)[0].id)
    await scan(run, "nas")
    assert (counts(run, "cloud"), counts(run)) == ((0, 1, 0), (0, 0, 1))
    change(run, lambda tx: tx.execute("DELETE FROM vm_backup WHERE true"))


def test_deleted_backup_stays_deleted_in_a_scan_and_is_purged_after_its_time():
    async def sequence(run):
        await run.do("SetDeletionRules", keep="1h")
        await step(run, "add_destination", name="nas")
        await back_up(run)
        (backup,) = backups(run)
        await step(run, "RemoveVmBackup", backup=backup.id)
        await step(run, "ScanDestination", destination="nas", node="h2")
        assert (backups(run), len(run.world.archive.saved(backup.id))) == ([], 1)
        await step(run, "UndeleteBackup", backup=backup.id[:8])
        await step(run, "RestoreBackup", backup=backup.id, name="copy")
        await step(run, "RemoveVmBackup", backup=backup.id)
        change(run, lambda tx: tx.execute("UPDATE deleted_backup SET purge_at_ms = ?", (tx.log_time_ms + 5000,)))
        await until(lambda: not run.cluster.list("ListDeletedBackups"))
        assert run.world.archive.saved(backup.id) == []

    run_sequence(sequence)


def test_backup_that_was_pruned_at_an_append_only_destination_after_its_deletion_is_no_damage():
    async def sequence(run):
        await step(run, "add_destination", name="nas", append_only=True)
        for _ in range(2):
            await back_up(run)
        await step(run, "RemoveVmBackup", backup=backups(run)[0].id)
        (snapshots,) = run.world.archive.repositories.values()
        del snapshots[next(iter(snapshots))]
        await back_up(run)
        assert (places(run), run.cluster.list("ListDeletedBackups")) == ([("nas", "complete")] * 2, [])

    run_sequence(sequence)


async def run_policy_again(run):
    newest = backups(run)[-1].id
    await run.do("RunBackupPolicy", policy="nightly")
    await until(
        lambda: (
            [each.state for each in backups(run) if each.id != newest]
            == ["complete"]
            == [each.state for each in backups(run)]
        )
    )


async def recover(run, archive):
    await bring_back(run, archive, center.lose_cluster(run), "h1", "h2")
    await scan(run, "nas", "done" if run.world.archive.repositories else "vm-backup-missing")


@pytest.mark.parametrize(("is_emptied", "expected"), [(False, "complete"), (True, "damaged")])
def test_scan_after_a_recovery_tells_the_work_of_the_retention_from_a_loss(is_emptied, expected):
    async def sequence(run):
        await run.do("SetDeletionRules", keep="off")
        await back_up_by_policy(run)
        await run.do("SetBackupPolicy", name="nightly", keep_last=1, keep_daily=0, keep_weekly=0, keep_within="off")
        archive = center.back_up(run)
        await run_policy_again(run)
        if is_emptied:
            run.world.archive.repositories.clear()
        await recover(run, archive)
        assert places(run) == [("nas", expected)]

    run_sequence(sequence, settles=False)


def test_scan_after_a_recovery_returns_the_backups_that_were_deleted_before_the_archive():
    async def sequence(run):
        await back_up_by_policy(run)
        (backup,) = backups(run)
        await run.do("RemoveVmBackup", backup=backup.id)
        await recover(run, center.back_up(run))
        assert [(each.id, each.state, each.policy) for each in backups(run)] == [(backup.id, "complete", "nightly")]

    run_sequence(sequence, settles=False)

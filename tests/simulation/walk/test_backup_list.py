"""The list of backups stays true when destinations lose files, workers fail and hosts return."""

import pytest

from girginosvm.core.errors import HostError
from girginosvm.features.backup.vm_backup import service
from girginosvm.features.tenants.usage.intervals import OPEN_MS
from tests.simulation.walk import join
from tests.simulation.walk import restore as center
from tests.simulation.walk.backups import Archive
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up, backups, change, outcome, until, with_destination
from tests.simulation.walk.test_restored_center import bring_back, confirm
from tests.simulation.walk.test_returning_copies import remove


@pytest.mark.parametrize("reason", ["protected", "being read"])
@with_destination
async def test_scan_marks_a_missing_backup_that_cannot_be_deleted(run, reason):
    for _ in range(2):
        await back_up(run)
    backup, (snapshots,) = backups(run)[1].id, run.world.archive.repositories.values()
    if reason == "protected":
        await run.do("ProtectVmBackup", backup=backup)
    else:
        run.world.archive.duration_s = 60
        await run.do("RestoreBackup", backup=backup, name="copy")
    saved = snapshots.popitem()
    await run.do("ScanDestination", destination="nas", node="h2")
    await until(lambda: outcome(run, "backup.scan") == "done")
    assert [each.state for each in backups(run)] == ["complete", "damaged"]
    snapshots.update([saved])
    change(run, lambda tx: service.mark_verified(tx, [backup]))


def test_deleted_backup_leaves_the_list_although_the_prune_was_killed(monkeypatch):
    delete = Archive._delete

    async def die_in_the_prune(archive, job, progress):
        await delete(archive, job, progress)
        if job.frees_space:
            raise HostError("worker-failed", "the worker was killed by signal 9")
        return ""

    async def sequence(run):
        await run.do("SetDeletionRules", keep="off")
        await step(run, "add_destination", name="nas")
        await back_up(run)
        await step(run, "RemoveVmBackup", backup=backups(run)[0].id)
        assert (outcome(run, "vm.backup-delete"), backups(run)) == ("done", [])
        assert "backup.space-not-freed" in run.world.output.getvalue()

    monkeypatch.setattr(Archive, "_delete", die_in_the_prune)
    run_sequence(sequence)


@pytest.mark.parametrize("first", ["h1", "h2", None])
def test_backups_on_the_disk_of_a_host_return_with_it(first):
    """``first`` restores the center. Without that, the host was removed as a lost one, and needs a scan."""

    async def sequence(run):
        await step(run, "add_destination", name="disk", shared=False)
        await back_up(run)
        if first:
            archive = center.back_up(run)
            await bring_back(run, archive, center.lose_cluster(run), first, *{"h1", "h2"} - {first})
            await confirm(run)
        else:
            node = run.cluster.node("h1")
            exported = join.detach(node)
            remove(run, node, lost=True)
            await join.join(run.world, node, run.cluster, exported)
            await run.settle()
            await step(run, "ScanDestination", destination="disk", node="h1")
        assert run.cluster.query("ShowVmBackup", backup=backups(run)[0].id).node == "h1"

    run_sequence(sequence)


@with_destination
async def test_backup_keeps_its_policy_while_the_destination_is_empty(run):
    await back_up(run)
    change(run, lambda tx: tx.execute("UPDATE vm_backup SET policy = 'nightly'"))
    repositories = dict(run.world.archive.repositories)
    run.world.archive.repositories.clear()
    await scan(run, "nas", "vm-backup-missing")
    assert [(each.state, each.policy) for each in backups(run)] == [("damaged", "nightly")]
    run.world.archive.repositories.update(repositories)
    await step(run, "ScanDestination", destination="nas", node="h2")
    assert [(each.state, each.policy) for each in backups(run)] == [("complete", "nightly")]


async def back_up_by_policy(run):
    """Let the policy "nightly" back the VM up to the new destination "nas".

    No sequence settles after this: the invariant of events expects a user behind each backup.
    """
    await step(run, "add_destination", name="nas")
    await run.do("SetBackupPolicy", name="nightly", destination="nas", all_vms=True, restore_test="off")
    await run.do("RunBackupPolicy", policy="nightly")
    await until(lambda: [(each.state, each.policy) for each in backups(run)] == [("complete", "nightly")])
    await run.do("wait", seconds=5)


async def scan(run, destination, expected="done"):
    assert await run.do("ScanDestination", destination=destination, node="h2") == ""
    await until(lambda: outcome(run, "backup.scan") != "running")
    assert outcome(run, "backup.scan") == expected


def test_copy_of_an_emptied_destination_can_be_scanned_and_restored():
    async def sequence(run):
        await back_up_by_policy(run)
        archive = run.world.archive
        for place in list(archive.repositories):
            archive.repositories["offline", place[1]] = archive.repositories.pop(place)
            archive.passwords["offline", place[1]] = archive.passwords[place]
        await run.do("add_destination", name="offline")
        await scan(run, "nas", "vm-backup-missing")
        await scan(run, "offline")
        intact = [each.id for each in backups(run) if each.state == "complete"]
        assert intact, [(each.destination, each.state) for each in backups(run)]
        assert await run.do("RestoreBackup", backup=intact[0], name="copy") == ""
        await until(lambda: outcome(run, "vm.restore") != "running")
        assert outcome(run, "vm.restore") == "done"

    run_sequence(sequence, settles=False)


def test_backup_of_a_policy_is_not_billed_after_a_scan():
    """The removal of the destination empties the list, as a restore of the center does for the newest backups."""

    async def sequence(run):
        await run.do("CreateCustomer", name="acme", email="ops@acme.example")
        await step(run, "ChangeVm", vm="web", project="acme")
        await back_up_by_policy(run)
        await run.do("RemoveBackupPolicy", policy="nightly")
        await run.do("RemoveDestination", destination="nas")
        await until(lambda: not backups(run))
        await run.do("add_destination", name="nas")
        await scan(run, "nas")
        billed = run.cluster.engine.rows("SELECT kind FROM usage_interval WHERE until_ms = ?", OPEN_MS)
        assert (len(backups(run)), [row["kind"] for row in billed]) == (1, ["vm"])
        assert backups(run)[0].policy == "nightly (scan)"
        await run.do("RunVmBackup", vm="web")
        await until(lambda: outcome(run) == "done")
        (snapshots,) = run.world.archive.repositories.values()
        del snapshots[next(iter(snapshots))]  # as at a second site, when the first one has deleted it
        await scan(run, "nas")
        assert [(each.state, bool(each.policy)) for each in backups(run)] == [("complete", False)]

    run_sequence(sequence, settles=False)

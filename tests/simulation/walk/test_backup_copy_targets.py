"""A copy decides by a look at its second destination what that lacks, and chooses its repository like a backup."""

from msgspec.structs import replace

from girginosvm.core.backup.copy_jobs import CopyBackup
from girginosvm.features.backup.check.records import schedule_of, site_of
from girginosvm.features.backup.check.service import store_schedule
from girginosvm.features.backup.copies import reconciler
from girginosvm.features.backup.vm_backup.records import get_backup
from girginosvm.features.backup.vm_backup.service import LOST_DATA, mark_damaged
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up, backups, change, outcome, until, with_destination


def copies(run):
    return [run.cluster.query("ShowVmBackup", backup=each.id) for each in backups(run) if each.destination == "cloud"]


def states(run):
    return [each.state for each in copies(run)]


def swap_disk(run, disk):
    """Mount a disk, which is a dictionary of repositories, as the destination "cloud". Returns the former one."""
    repositories = run.world.archive.repositories
    former = {place: repositories.pop(place) for place in list(repositories) if place[0] == "cloud"}
    repositories.update(disk)
    return former


def snapshots_on_disk(run):
    return {name for place, each in run.world.archive.repositories.items() if place[0] == "cloud" for name in each}


async def until_copied(run, count):
    def has_ended():
        operations = run.cluster.list("ListOperations", filter="kind=backup.copy")
        return len(operations) == count and operations[-1].state != "running"

    await until(has_ended)
    return outcome(run, "backup.copy")


async def copy(run):
    count = len(run.cluster.list("ListOperations", filter="kind=backup.copy"))
    assert await run.do("CopyBackups", destination="nas", to="cloud") == ""
    return await until_copied(run, count + 1)


def find_damage(run, backup):
    """Record what a verification does that has found a changed byte, and has not repaired it."""

    def record(tx):
        site = site_of(tx, get_backup(tx, backup))
        mark_damaged(tx, [backup], LOST_DATA)
        store_schedule(tx, site, replace(schedule_of(tx, site), needs_repair=True))

    change(run, record)


def test_disks_that_take_turns_both_get_the_copies_of_a_policy():
    async def sequence(run):
        async def run_policy(count):
            await run.do("wait", seconds=5)
            assert await run.do("RunBackupPolicy", policy="nightly") == ""
            return await until_copied(run, count)

        for name in ("nas", "cloud"):
            await step(run, "add_destination", name=name)
        settings = {"all_vms": True, "restore_test": "off", "keep_last": 9, "copy_to": "cloud"}
        assert await run.do("SetBackupPolicy", name="nightly", destination="nas", **settings) == ""
        await run_policy(1)
        other = {}
        for count in (2, 3, 4):
            other = swap_disk(run, other)
            assert (await run_policy(count), states(run)) == ("done", ["complete"] * count)
            assert snapshots_on_disk(run) == {each.snapshot for each in copies(run)}
        assert run.cluster.list("ListEvents", filter="kind=vm.backup-damaged") == []

        # An older copy is made again, although newer ones are there.
        oldest = copies(run)[0]
        del run.world.archive.repositories["cloud", oldest.repository][oldest.snapshot]
        assert (await run_policy(5), states(run), len(snapshots_on_disk(run))) == ("done", ["complete"] * 5, 5)

    run_sequence(sequence, settles=False)


@with_destination
async def test_copy_that_only_the_other_disk_has_is_complete_again_when_that_returns(run):
    for _ in range(2):
        await back_up(run)
    await step(run, "add_destination", name="cloud")
    await copy(run)
    await run.do("ProtectVmBackup", backup=copies(run)[0].id)
    await step(run, "RemoveVmBackup", backup=next(each.id for each in backups(run) if each.destination == "nas"))
    first = swap_disk(run, {})
    assert (await copy(run), states(run)) == ("done", ["damaged", "complete"])
    swap_disk(run, first)
    assert (await copy(run), states(run)) == ("done", ["complete", "complete"])


@with_destination
async def test_destination_that_is_away_fails_a_copy_that_its_list_calls_complete(run):
    await back_up(run)
    await step(run, "add_destination", name="cloud")
    await copy(run)
    run.world.archive.away.add("cloud")
    assert (await copy(run), states(run)) == ("destination-failed", ["complete"])
    run.world.archive.away.clear()


@with_destination
async def test_damage_at_an_append_only_destination_gives_the_copies_a_new_repository(run):
    await back_up(run)
    await step(run, "add_destination", name="cloud", append_only=True)
    await copy(run)
    (first,) = copies(run)
    await step(run, "RunVmBackup", vm="web", destination="nas")
    find_damage(run, first.id)
    assert await copy(run) == "done"
    assert [(each.state, each.repository) for each in copies(run)] == [("complete", f"{first.repository}.n2")] * 2


@with_destination
async def test_worker_learns_which_snapshot_a_repeated_copy_completes(run, monkeypatch):
    await back_up(run)
    await step(run, "add_destination", name="cloud")
    await copy(run)
    (first,), jobs = copies(run), []
    monkeypatch.setattr(reconciler, "CopyBackup", lambda **fields: jobs.append(CopyBackup(**fields)) or jobs[-1])
    swap_disk(run, {})
    assert await copy(run) == "done"
    assert [job.earlier for job in jobs] == [{jobs[0].snapshot: first.snapshot}]


def test_copy_that_is_listed_as_damaged_fails_its_operation():
    async def sequence(run):
        await step(run, "add_destination", name="nas")
        await back_up(run)
        await step(run, "add_destination", name="cloud")
        await copy(run)
        await step(run, "RunVmBackup", vm="web", destination="nas")
        find_damage(run, copies(run)[0].id)
        assert (await copy(run), states(run)) == ("backup-damaged", ["damaged"] * 2)

    run_sequence(sequence, settles=False)

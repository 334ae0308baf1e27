"""A reader tries each place of a backup, reports damage, and takes an older backup only if none was named."""

from unittest.mock import patch

import pytest

from girginosvm.core.errors import HostError
from tests.simulation.walk import vm_restores
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up, backups, outcome, until
from tests.simulation.walk.test_live_restores import source  # noqa: F401 - a fixture
from tests.simulation.walk.test_recoveries import content, fail, place, recover, wait_for_end
from tests.simulation.walk.test_vm_restores import interfaces, paths, retained

PACK = "5d" * 32


def with_damage(sequence):
    """Make a test of ``sequence(run, damaged, ...)``. A restore fails for each destination and backup in ``damaged``.

    The model of the markers does not know that another backup can be taken, so the sequence does not settle at its end.
    """

    def test(case):
        damaged, write = set(), vm_restores.write_disks

        async def write_disks(archive, job, progress):
            files, name = await write(archive, job, progress), job.repository.destination.name
            if (name, archive.repositories[name, job.repository.path][job.snapshot].backup) in damaged:
                raise HostError("backup-damaged", f"the file data/{PACK} has been changed")
            return files

        async def prepared(run):
            await step(run, "add_destination", name="nas")
            await sequence(run, damaged, case)

        with patch.object(vm_restores, "write_disks", write_disks):
            run_sequence(prepared, settles=False)

    return test


def cases(*quick, soak=()):
    return pytest.mark.parametrize("case", [*quick, *(pytest.param(each, marks=pytest.mark.soak) for each in soak)])


async def copied_backup(run):
    saved = await back_up(run)
    await step(run, "add_destination", name="cloud")
    await step(run, "CopyBackups", destination="nas", to="cloud")
    return saved


async def two_backups(run):
    older = await back_up(run)
    await run.settle()
    newest = await back_up(run)
    assert older.disks != newest.disks
    return older, newest


def marked(run):
    """The events, since the check that follows finds nothing wrong in the archive."""
    names = {each.id: each.destination for each in backups(run)}
    events = run.cluster.list("ListEvents", filter="kind=vm.backup-damaged")
    return [name for event in events for backup, name in names.items() if backup in event.text]


def remarks(run):
    operation = run.cluster.list("ListOperations", filter="kind=vm.restore,noun=vm")[-1]
    return [each.says for each in getattr(run.cluster.query("ShowOperation", operation=operation.id), "remarks", ())]


def lose_snapshot(run, saved, destination="nas"):
    for (name, _), snapshots in run.world.archive.repositories.items():
        for snapshot in [key for key, each in snapshots.items() if each is saved and name == destination]:
            del snapshots[snapshot]


@cases("new", soak=("in place", "one disk", "recovery", "test", "gone"))
@with_damage
async def test_reader_continues_at_the_next_place_and_the_first_is_marked(run, damaged, case):
    saved = await copied_backup(run)
    lose_snapshot(run, saved) if case == "gone" else damaged.add(("nas", saved.backup))
    if case == "test":
        assert await run.do("VerifyVmBackup", backup=saved.backup, boot=True) == ""
        await until(lambda: outcome(run, "vm.restore-test") != "running")
        assert outcome(run, "vm.restore-test") == "done"
    elif case == "recovery":
        await fail(run)
        assert (await recover(run, backup=saved.backup), content(run)) == ("done", saved.disks["disk0.raw"])
    else:
        fields = {"in place": {"replace": True}, "one disk": {"replace": True, "disks": [0]}}.get(case, {"name": "new"})
        assert await run.do("RestoreBackup", backup=saved.backup, **fields) == ""
        assert (await wait_for_end(run), content(run, fields.get("name", "web"))) == ("done", saved.disks["disk0.raw"])
    assert marked(run) == ["nas"]
    is_due = "SELECT 1 FROM repository_schedule, machine_state WHERE due_at_ms <= at_ms"
    assert run.cluster.engine.rows(is_due) or run.cluster.list("ListOperations", filter="kind=vm.backup-verify")


@cases("first", soak=("both", "second"))
@with_damage
async def test_place_that_does_not_answer_is_not_marked(run, damaged, case):
    saved = await copied_backup(run)
    run.world.archive.away |= {"first": {"nas"}, "both": {"nas", "cloud"}, "second": {"cloud"}}[case]
    damaged.add(("nas", saved.backup))
    assert await run.do("RestoreBackup", backup=saved.backup, name="new") == ""
    expected = {"first": ("done", []), "both": ("destination-failed", []), "second": ("backup-damaged", ["nas"])}
    assert (await wait_for_end(run), marked(run), len(backups(run))) == (*expected[case], 2)
    if case == "second":
        assert (
            "its copy cannot be read" in run.cluster.list("ListOperations", filter="kind=vm.restore")[0].problem.detail
        )


@cases("restore", soak=("recovery",))
@with_damage
async def test_no_other_backup_takes_the_place_of_a_named_one(run, damaged, case):
    _, newest = await two_backups(run)
    damaged.add(("nas", newest.backup))
    if case == "recovery":
        await fail(run)
        assert await recover(run, backup=newest.backup) == "backup-damaged"
    else:
        assert await run.do("RestoreBackup", backup=newest.backup, name="new") == ""
        assert await wait_for_end(run) == "backup-damaged"
    assert (marked(run), remarks(run)) == (["nas"], [])


@cases("node", soak=("vm", "all damaged"))
@with_damage
async def test_recovery_takes_the_newest_backup_that_can_be_read(run, damaged, case):
    older, middle = await two_backups(run)
    newest, before, old = await back_up(run), run.find_vm("web"), paths(run)
    damaged |= {("nas", each.backup) for each in (newest, middle, *[older] * (case == "all damaged"))}
    await fail(run)
    if case == "all damaged":
        assert (await recover(run), run.find_vm("web").node, paths(run)) == ("backup-damaged", "h1", old)
        assert marked(run) == ["nas"] * 3
        return
    fields = {"node": "h1"} if case == "node" else {"vm": "web"}
    assert await run.do(f"Recover{case.title()}", live=False, **fields) == ""
    assert (await wait_for_end(run), content(run), place(run)) == ("done", older.disks["disk0.raw"], ("h2", "running"))
    assert (interfaces(run.find_vm("web")), retained(run)) == (interfaces(before), old)
    assert f"so the older backup {older.backup} of" in remarks(run)[1]
    assert older.backup in run.cluster.list("ListEvents", filter="kind=vm.recovered")[0].text
    assert [job.suspects for job in run.cluster.node("h2").context.workers.jobs if hasattr(job, "suspects")][:2] == [
        (),
        (PACK,),
    ]
    if case == "node":
        (batch,) = run.cluster.list("ListOperations", filter="noun=batch")
        assert run.cluster.list("ListBatchResults", operation=batch.id)[0].remarks[-2:] == remarks(run)


@cases(soak=("live",))
@pytest.mark.usefixtures("source")
@with_damage
async def test_live_recovery_takes_an_older_backup_before_its_guest_runs(run, damaged, case):
    older, newest = await two_backups(run)
    damaged.add(("nas", newest.backup))
    await fail(run)
    assert await run.do("RecoverVm", vm="web") == ""
    await until(lambda: place(run) == ("h2", "running"))
    (job,) = (job for job in run.cluster.node("h2").context.workers.jobs if hasattr(job, "exports"))
    assert job.snapshot == run.cluster.query("ShowVmBackup", backup=older.backup).snapshot
    assert await run.do("RemoveVmBackup", backup=older.backup) == "backup-in-use"


@cases("deleted", soak=("copy", "in place"))
@with_damage
async def test_vm_gets_the_disks_of_the_older_backup(run, damaged, case):
    await step(run, "AddDisk", vm="web", size_gb=1)
    await step(run, "AddDisk", vm="web", size_gb=3)
    older = await back_up(run)
    await step(run, "StopVm", vm="web")
    await step(run, "DetachDisk", vm="web", number=2, purge=True)
    await step(run, "AddDisk", vm="web", size_gb=2)
    await step(run, "AddDisk", vm="web", size_gb=4)
    newest, old = await back_up(run), paths(run)
    damaged.add(("nas", newest.backup))
    if case == "deleted":
        await step(run, "DestroyVm", vm="web", force=True, purge=True)
        assert await run.do("RestoreBackup", backup=newest.backup, or_older=True) == ""
    else:
        fields = {"name": "copy"} if case == "copy" else {"replace": True, "purge": True}
        assert await run.do("RestoreBackup", backup=newest.backup, or_older=True, **fields) == ""
    assert await wait_for_end(run) == "done"
    vm = run.find_vm("copy" if case == "copy" else "web")
    host = run.cluster.node(vm.node).host
    assert {f"disk{disk.number}.raw": host.read(disk.path) for disk in vm.disks} == older.disks
    assert [disk.size_gb for disk in vm.disks] == [10, 1, 3]
    await until(lambda: retained(run) == (sorted(old) if case == "in place" else []))
    assert ("the old disks are retained in spite of --purge" in remarks(run)) == (case == "in place")
    assert any("the backup has no disk 3" in each for each in remarks(run))


@cases("in place", soak=("new", "recovery", "both damaged"))
@with_damage
async def test_copy_that_does_not_answer_is_passed_over_only_in_a_recovery_and_with_a_remark(run, damaged, case):
    older, newest = await two_backups(run)
    await step(run, "add_destination", name="cloud")
    await step(run, "CopyBackups", destination="nas", to="cloud")
    damaged.add(("nas", newest.backup))
    damaged.add(("cloud", newest.backup)) if case == "both damaged" else run.world.archive.away.add("cloud")
    old = paths(run)
    if case == "recovery":
        await fail(run)
        assert (await recover(run), content(run)) == ("done", older.disks["disk0.raw"])
        assert any("could not be read at destination cloud, and may be intact there" in each for each in remarks(run))
        return
    fields = {"name": "new"} if case == "new" else {"replace": True}
    assert await run.do("RestoreBackup", backup=newest.backup, or_older=True, **fields) == ""
    if case == "both damaged":
        assert (await wait_for_end(run), len(remarks(run))) == ("done", 1)
    else:
        assert (await wait_for_end(run), paths(run), remarks(run)) == ("backup-damaged", old, [])

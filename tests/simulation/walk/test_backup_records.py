"""The deletion of a VM reaches each destination that has a backup of it, and a restored center learns of it there."""

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Conflict
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.service import load_keys, new_key
from girginosvm.features.backup.vm_deletion.reconciler import MAX_RETRY_S
from girginosvm.features.backup.vm_deletion.service import recorded_deletions
from girginosvm.features.backup.vm_deletion.signing import VmRecord, encode_record
from tests.simulation.walk import restore as center
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backup_list import scan
from tests.simulation.walk.test_backups import back_up, backups, outcome, until, with_destination
from tests.simulation.walk.test_restored_center import bring_back, confirm
from tests.simulation.walk.test_returning_copies import remove


def records(run, destination="nas"):
    """Whether each record at a destination is one of a deletion, in the order in which they were written."""
    return [b'"is_deleted":true' in content for content in run.world.archive.records.files[destination].values()]


def deleted(run):
    return list(recorded_deletions(run.cluster.engine.reader))


async def delete(run, vm="web"):
    await step(run, "DestroyVm", vm=vm, force=True, purge=True)
    await run.do("wait", seconds=5)


async def change_settings(run, name, **settings):
    row = get_destination(run.cluster.engine.reader, name)
    request = run.audit.new_request("StoreDestination")
    command = StoreDestination(id=row.id, name=name, settings=replace(row.settings, **settings))
    run.cluster.engine.run(command, actor=request.user, reason=request.reason)
    await run.do("wait", seconds=5)


@with_destination
async def test_deletion_reaches_each_destination_with_a_backup_and_a_later_copy(run):
    for name in ("vault", "later", "unused"):
        await step(run, "add_destination", name=name, append_only=name == "vault")
    await step(run, "RunVmBackup", vm="web", destination="nas")
    await step(run, "CopyBackups", destination="nas", to="vault")
    await step(run, "RemoveVmBackup", backup=next(each.id for each in backups(run) if each.destination == "vault"))
    await delete(run)
    assert [records(run, name) for name in ("nas", "vault", "later")] == [[True], [True], []]
    await step(run, "CopyBackups", destination="nas", to="later")
    await run.do("wait", seconds=5)
    assert (records(run, "later"), records(run, "unused")) == ([True], [])
    assert [each.vm_deleted_at is not None for each in backups(run)] == [True, True]
    run.world.archive.records.files["later"].clear()  # another disk takes its turn
    await step(run, "CopyBackups", destination="nas", to="later")
    await run.do("wait", seconds=5)
    assert records(run, "later") == [True]


@with_destination
async def test_record_waits_for_a_destination_that_is_away_or_read_only(run):
    await back_up(run)
    await change_settings(run, "nas", read_only=True)
    await delete(run)
    assert (records(run), "records-not-written" in run.world.output.getvalue()) == ([], False)
    run.world.archive.away.add("nas")
    await change_settings(run, "nas", read_only=False)
    await run.do("wait", seconds=60)
    assert records(run) == []
    assert run.world.output.getvalue().count("records-not-written") in range(2, 8)
    run.world.archive.away.clear()
    await run.do("wait", seconds=MAX_RETRY_S)
    assert records(run) == [True]


@pytest.mark.soak
@with_destination
async def test_each_key_and_each_own_directory_gets_a_record(run):
    await step(run, "add_destination", name="disk", shared=False)
    await step(run, "RunVmBackup", vm="web", destination="nas")
    await run.cluster.nodes[0].propose(replace(new_key("rotated"), confirmed=True))
    await step(run, "MigrateVm", vm="web")
    for name in ("nas", "disk"):
        await step(run, "RunVmBackup", vm="web", destination=name)
    await delete(run)
    assert len({path.key for path in run.world.archive.records.files["nas"]}) == 2
    written = run.cluster.engine.rows("SELECT node FROM vm_record WHERE node <> ''")
    assert written == [{"node": run.cluster.node("h2").id}]


@pytest.mark.soak
@with_destination
async def test_scan_brings_records_to_a_destination_that_has_lost_them_or_was_removed(run):
    await back_up(run)
    await step(run, "RemoveDestination", destination="nas")
    await delete(run)
    await step(run, "add_destination", name="nas")
    for _ in range(2):
        run.world.archive.records.files.clear()
        await scan(run, "nas")
        await run.do("wait", seconds=5)
        assert records(run) == [True]


@pytest.mark.soak
@with_destination
async def test_vm_that_is_lost_with_its_node_is_not_recorded(run):
    await back_up(run)
    run.cluster.node("h1").lose_power()
    remove(run, run.cluster.node("h1"), lost=True)
    run.cluster.nodes.remove(run.cluster.node("h1"))
    await run.do("wait", seconds=60)
    assert ([each.vm_exists for each in backups(run)], records(run), deleted(run)) == ([False], [], [])


@pytest.mark.soak
@with_destination
async def test_restore_takes_the_deletion_back_unless_it_fails(run):
    await back_up(run)
    (backup,) = backups(run)
    await delete(run)
    run.world.archive.duration_s = 30
    await run.do("RestoreBackup", backup=backup.id)
    await run.do("wait", seconds=5)
    assert (records(run), deleted(run)) == ([True, False], [])
    run.world.archive.is_away = True
    await until(lambda: outcome(run, "vm.restore") != "running" and not run.cluster.list("ListVms"))
    run.world.archive.is_away = False
    await run.do("wait", seconds=60)
    assert (records(run), deleted(run)) == ([True, False, True], [backup.vm])
    await step(run, "RestoreBackup", backup=backup.id)
    assert (records(run), deleted(run), backups(run)[0].vm_deleted_at) == ([True, False, True, False], [], None)


@pytest.mark.soak
@pytest.mark.parametrize("returns", [False, True])
@with_destination
async def test_restored_center_learns_of_a_deletion_after_its_archive_and_deletes_nothing(run, returns):
    """``returns``: the VM was restored with its ID, and then lost with h1 before its next backup."""
    await step(run, "add_destination", name="far")
    await step(run, "RunVmBackup", vm="web", destination="nas")
    archive, (backup,) = center.back_up(run), backups(run)
    await delete(run)
    if returns:
        await step(run, "RestoreBackup", backup=backup.id, node="h1")
    hosts = center.lose_cluster(run)
    hosts["h1"][0].lose_power()
    await bring_back(run, archive, hosts, "h2")
    assert deleted(run) == []
    await scan(run, "nas")
    assert deleted(run) == ([] if returns else [backup.vm])
    assert not run.cluster.engine.rows("SELECT 1 FROM vm_backup WHERE vm_deleted_at_ms")  # a policy would expire it
    await run.do("CopyBackups", destination="nas", to="far")
    await run.do("wait", seconds=20)
    assert records(run, "far") == []
    await confirm(run)
    assert records(run, "far") == ([] if returns else [True])
    remove(run, hosts["h1"][0], lost=True)


@with_destination
async def test_record_about_an_existing_vm_is_answered_and_one_without_the_key_is_ignored(run):
    await back_up(run)
    (backup,), (key,) = backups(run), await load_keys(run.cluster.node("h1").context)
    now_ms, files = run.world.wall_ms(), run.world.archive.records.files["nas"]
    record = VmRecord(vm=backup.vm, cluster=backup.cluster, line_s=0, at_ms=now_ms, is_deleted=True)
    files.update([encode_record(record, replace(key, text="other"))])
    files.update([encode_record(replace(record, at_ms=now_ms + 30 * 86_400_000), key)])
    await scan(run, "nas")
    assert (run.cluster.engine.rows("SELECT * FROM vm_record"), len(records(run))) == ([], 2)
    files.update([encode_record(record, key)])
    await scan(run, "nas")
    await run.do("wait", seconds=5)
    assert (records(run)[2:], deleted(run), backups(run)[0].state) == ([True, False], [], "complete")


@pytest.mark.soak
def test_rehearsal_writes_no_record():
    async def sequence(run):
        await step(run, "add_destination", name="nas")
        await back_up(run)
        archive = center.back_up(run)
        await bring_back(run, archive, center.lose_cluster(run), "h1", "h2")
        await run.cluster.report("RecordOrigin", line_s=0, rehearsal=True)
        await confirm(run)
        with pytest.raises(Conflict, match="stay read-only"):
            await change_settings(run, "nas", read_only=False)
        assert await run.do("DestroyVm", vm="web", force=True, purge=True) == ""
        await run.do("wait", seconds=MAX_RETRY_S)
        assert (run.cluster.list("ListVms"), records(run)) == ([], [])
        assert "records-not-written" not in run.world.output.getvalue()

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_end_of_a_customer_is_recorded():
    """The files of its backups stay for some days, and a second site would restore its VMs from them."""

    async def sequence(run):
        await step(run, "add_destination", name="nas")
        await run.do("CreateCustomer", name="acme", email="ops@acme.example")
        await step(run, "ChangeVm", vm="web", project="acme")
        await back_up(run)
        vm = run.find_vm("web").id
        assert await run.do("EndCustomer", customer="acme") == ""
        await until(lambda: not run.cluster.list("ListCustomers"))
        await run.do("wait", seconds=5)
        assert (backups(run), records(run), deleted(run)) == ([], [True], [vm])

    run_sequence(sequence, settles=False)

"""What a backup reads of each disk, disks that are left out, and the restore of single disks. ``back_up`` compares each
backup with the disks, and the walk checks the markers of all disks after each step."""

import pytest

from girginosvm.core.host.host_types import PoolFacts
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.backup.vm_backup.scratch import is_short_of_space
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backups import back_up, backups, outcome, until, with_destination
from tests.simulation.walk.test_vm_restores import create_with_firmware, paths, remarks, restore, retained


def backed_up(run, vm="web"):
    return [disk.backup for disk in run.find_vm(vm).disks]


async def leave_second_disk_out(run):
    await step(run, "AddDisk", vm="web", size_gb=1)
    await step(run, "ChangeDisk", vm="web", number=1, backup=False)


@with_destination
async def test_changes_outlast_a_restart_and_a_migration(run):
    await back_up(run)
    await step(run, "StopVm", vm="web")
    await step(run, "StartVm", vm="web")
    await step(run, "MigrateVm", vm="web", target="h2")
    assert (run.find_vm("web").node, (await back_up(run)).is_incremental) == ("h2", True)


@pytest.mark.parametrize("change", ["revert", "rebuild", "restore", "resize", "move", "migrate", "replicate"])
@with_destination
async def test_change_of_a_stopped_disk_makes_the_next_backup_read_everything(run, change):
    await step(run, "AddPool", name="big", path="/srv/big")
    if change == "revert":
        await step(run, "CreateSnapshot", vm="web", name="old")
    saved = await back_up(run)
    await step(run, "StopVm", vm="web")
    command, fields = {
        "revert": ("RevertSnapshot", {"vm": "web", "snapshot": "old"}),
        "rebuild": ("RebuildVm", {"vm": "web", "image": "linux", "confirm": True}),
        "restore": ("RestoreBackup", {"backup": saved.backup, "replace": True}),
        "resize": ("GrowDisk", {"vm": "web", "size_gb": 30}),
        "move": ("MoveDisk", {"vm": "web", "number": 0, "pool": "big"}),
        "migrate": ("MigrateVm", {"vm": "web", "target": "h2"}),
        "replicate": ("PrepareVm", {"vm": "web", "target": "h2"}),
    }[change]
    await step(run, command, **fields)
    assert not (await back_up(run)).is_incremental


@with_destination
async def test_disk_that_is_left_out_is_listed_and_survives_a_restore_in_place(run):
    await leave_second_disk_out(run)
    assert await run.do("ChangeDisk", vm="web", number=0, backup=False) == "disk-unsupported"
    assert await run.do("ChangeDisk", vm="web", number=2, backup=False) == "disk-missing"
    saved, before = await back_up(run), paths(run)
    assert (list(saved.disks), tuple(backups(run)[0].excluded_disks)) == (["disk0.raw"], (1,))
    assert "disk 1 was left out of the backup, so the VM lacks it" in remarks(run, saved, name="copy")
    await restore(run, saved, name="copy")
    assert backed_up(run, "copy") == [True]
    await step(run, "ChangeDisk", vm="web", number=1, backup=True)  # the backup still lacks it
    assert "disk 1 is left out of backups, and stays as it is" in remarks(run, saved, replace=True)
    await restore(run, saved, replace=True, purge=True)
    assert (paths(run)[0] != before[0], paths(run)[1], retained(run)) == (True, before[1], [])
    assert list((await back_up(run)).disks) == ["disk0.raw", "disk1.raw"]


@with_destination
async def test_older_backup_replaces_a_disk_that_is_left_out_only_by_its_number(run):
    await step(run, "AddDisk", vm="web", size_gb=1)
    saved, before = await back_up(run), paths(run)
    await step(run, "ChangeDisk", vm="web", number=1, backup=False)
    await restore(run, saved, replace=True, purge=True)
    assert paths(run)[1] == before[1]
    await restore(run, saved, replace=True, disks=[1])
    assert (retained(run), backed_up(run)) == ([before[1]], [True, False])


@with_destination
async def test_next_disk_with_the_number_of_one_that_was_left_out_is_backed_up(run):
    await leave_second_disk_out(run)
    await step(run, "MigrateVm", vm="web", target="h2")
    assert backed_up(run) == [True, False]
    await step(run, "DetachDisk", vm="web", number=1, purge=True)
    await step(run, "AddDisk", vm="web", size_gb=1)
    assert backed_up(run) == [True, True]


@pytest.mark.parametrize("number", [0, 1])
@with_destination
async def test_one_disk_is_restored_and_the_snapshots_still_work(run, number):
    await create_with_firmware(run)
    await step(run, "AddDisk", vm="db", size_gb=1)
    saved, before = await back_up(run, "db"), paths(run, "db")
    await step(run, "CreateSnapshot", vm="db", name="later")
    assert await run.do("RestoreBackup", backup=saved.backup, name="copy", disks=[number]) == "body-invalid"
    assert await run.do("RestoreBackup", backup=saved.backup, replace=True, disks=[2]) == "disk-missing"
    await restore(run, saved, replace=True, disks=[number])
    assert [old != new for old, new in zip(before, paths(run, "db"), strict=True)] == [number == 0, number == 1]
    await step(run, "RevertSnapshot", vm="db", snapshot="later")
    assert outcome(run, "vm.revert") == "done"
    await step(run, "GrowDisk", vm="db", number=number, size_gb=5)
    assert await run.do("RestoreBackup", backup=saved.backup, replace=True, disks=[number]) == "vm-has-snapshots"


@with_destination
async def test_removed_disk_comes_back_alone(run):
    await step(run, "AddPool", name="vg", volume_group="vg0")
    await step(run, "AddDisk", vm="web", size_gb=1, pool="vg")
    saved, first = await back_up(run), paths(run)[0]
    await step(run, "DetachDisk", vm="web", number=1, purge=True)
    await restore(run, saved, replace=True, disks=[1])
    assert (paths(run)[0], run.find_vm("web").disks[1].pool) == (first, "vg")


@with_destination
async def test_replicated_vm_keeps_a_disk_and_is_replicated_again(run):
    await leave_second_disk_out(run)
    await step(run, "PrepareVm", vm="web", target="h2")
    saved = await back_up(run)
    assert list(saved.disks) == ["disk0.raw"]
    assert "the VM is replicated, so it stays off while its other disks are copied" in remarks(run, saved, replace=True)
    await restore(run, saved, replace=True, purge=True)
    assert (backed_up(run), retained(run)) == ([True, False], [])
    await until(lambda: len(run.cluster.list("ListOperations", filter="kind=vm.replicate,state=done")) == 2)
    assert all(path.startswith("/dev/drbd") for path in paths(run))


@with_destination
async def test_guest_that_does_not_freeze_gets_an_event(run):
    def events():
        return run.cluster.list("ListEvents", filter="kind=vm.backup-unfrozen")

    await back_up(run)
    assert events() == []
    run.cluster.node("h1").host.state.section("silent_agents")[run.find_vm("web").id] = True
    for _ in range(2):
        await back_up(run)
    assert (len(events()), backups(run)[-1].consistency) == (2, "crash")


@pytest.mark.parametrize(
    ("first_mib", "free_mib", "growth_mib", "is_short"),
    [
        (5000, 5000, 0, False),
        (5000, 2600, 10, False),
        (5000, 2600, 30, True),
        (50000, 10000, 0, True),
        (200, 200, 0, True),
    ],
)
def test_pool_below_its_reserve_gives_scratch_files_half_of_its_space(first_mib, free_mib, growth_mib, is_short):
    facts = PoolFacts("/pool", 100 * GIB, free_mib * MIB)
    assert is_short_of_space(facts, 10, growth_mib * MIB, first_mib * MIB) == is_short

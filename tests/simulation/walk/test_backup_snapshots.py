"""Disks on Ceph and thin LVM keep a snapshot between backups. ``back_up`` compares each backup with the disks."""

from unittest.mock import patch

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import GIB
from girginosvm.features.backup.vm_backup import storage_snapshots
from girginosvm.hypervisor.backup.snapshots.fake import FakeSnapshotStore
from girginosvm.hypervisor.backup.snapshots.store import POOL_IS_FULL
from girginosvm.state.reader import Reader
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backups import back_up, backups, outcome, with_destination
from tests.simulation.walk.test_shared_pools import with_shared_vm

each_pool = pytest.mark.parametrize("pool", ["ceph", "thin"])


async def backed_up_vm(run, pool):
    if pool == "ceph":
        await step(run, "add_shared_pools")
    else:
        await step(run, "AddPool", name="thin", volume_group="vg0", thin_pool="tp0")
    await step(run, "CreateVm", name="db", image="linux", node="h1", pool=pool, disk_gb=10)
    await back_up(run, "db")


async def snapshot_count(run):
    await run.do("wait", seconds=45)
    disks = run.cluster.node("h1").host.state.section("backup_snapshots").values()
    return sum(len(disk["snapshots"]) for disk in disks)


def reason(run):
    return backups(run)[-1].full_read_reason


@each_pool
@with_destination
async def test_changes_outlast_a_forced_stop_and_a_revert(run, pool):
    await backed_up_vm(run, pool)
    assert reason(run) == "the repository has no earlier backup to build on"
    await step(run, "CreateSnapshot", vm="db", name="old")
    await step(run, "StopVm", vm="db", force=True)
    assert (await back_up(run, "db")).is_incremental
    await step(run, "RevertSnapshot", vm="db", snapshot="old", memory=False)
    await step(run, "StartVm", vm="db")
    assert ((await back_up(run, "db")).is_incremental, reason(run)) == (True, "")
    assert await snapshot_count(run) == 1


@with_destination
async def test_changes_on_ceph_follow_a_migration(run):
    await backed_up_vm(run, "ceph")
    await step(run, "MigrateVm", vm="db", target="h2")
    assert (await snapshot_count(run), (await back_up(run, "db")).is_incremental) == (1, True)
    assert await snapshot_count(run) == 1


@pytest.mark.parametrize("pool", ["ceph"])
@with_shared_vm
async def test_changes_on_ceph_follow_a_failover(run, pool):
    await step(run, "add_destination", name="nas")
    await back_up(run, "db")
    await step(run, "PrepareVm", vm="db")
    await step(run, "ArmHa")
    await run.do("wait", seconds=15)
    await step(run, "cause_failover", vm="db")
    assert (run.find_vm("db").node != "h1", (await back_up(run, "db")).is_incremental) == (True, True)


@each_pool
@pytest.mark.parametrize("end", ["retained", "destination", "age"])
@with_destination
async def test_snapshot_is_deleted_when_no_backup_needs_it(run, pool, end, monkeypatch):
    await backed_up_vm(run, pool)
    assert await snapshot_count(run) == 1
    if end == "retained":
        await step(run, "DestroyVm", vm="db", force=True)
    elif end == "destination":
        await step(run, "RemoveDestination", destination="nas")
    else:
        monkeypatch.setattr(storage_snapshots, "_KEPT_MS", 40_000)
    assert await snapshot_count(run) == 0


@with_destination
async def test_pool_that_gets_full_gives_the_snapshot_up(run):
    await backed_up_vm(run, "thin")
    host = run.cluster.node("h1").host
    capacity_bytes = (await host.volumes.facts("/dev/vg0/tp0")).capacity_bytes
    host.state.section("allocated")[run.find_vm("db").disks[0].path] = capacity_bytes * 3 // 4 + GIB
    assert await snapshot_count(run) == 0
    await step(run, "StopVm", vm="db")
    assert ((await back_up(run, "db")).is_incremental, reason(run)) == (False, POOL_IS_FULL)
    host.state.section("allocated").clear()


@with_destination
async def test_backup_succeeds_without_a_snapshot_and_says_why(run):
    await backed_up_vm(run, "thin")
    await step(run, "StopVm", vm="db")
    with patch.object(FakeSnapshotStore, "take", side_effect=HostError("program-failed", "lvcreate has failed")):
        await back_up(run, "db")
    assert (outcome(run), reason(run)) == ("done", "the storage has made no snapshot: lvcreate has failed")


@with_destination
async def test_replicated_disk_on_thin_lvm_keeps_no_snapshot(run):
    await backed_up_vm(run, "thin")
    await step(run, "PrepareVm", vm="db", target="h2")
    await back_up(run, "db")
    assert (reason(run).startswith("the disk is replicated"), await snapshot_count(run)) == (True, 0)


@with_destination
async def test_snapshot_on_thin_lvm_is_deleted_in_a_cluster_with_a_lower_level(run):
    await backed_up_vm(run, "thin")
    load = storage_snapshots._load

    def load_at_level_4(reader, context):
        with patch.object(Reader, "level", 4):
            return load(reader, context)

    with patch.object(storage_snapshots, "_load", load_at_level_4):
        assert await snapshot_count(run) == 0

"""Snapshots in thin pools and of replicated VMs, and snapshots whose disks are replaced."""

import asyncio
from unittest.mock import patch

import pytest

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.fake.pools import FakePlaces
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_migrations import held, until
from tests.simulation.walk.test_snapshots_and_disks import disks, succeed


def nodes_of_snapshots(run, name="web"):
    return {each.name: tuple(each.nodes) for each in run.cluster.list("ListSnapshots", vm=run.find_vm(name).id)}


def retained(run):
    return sorted((disk.node, disk.state) for disk in run.cluster.list("ListDisks"))


async def take_snapshot(run, name, **fields):
    """Returns what the disks have in it."""
    before = disks(run)
    await succeed(run, "CreateSnapshot", name=name, **fields)
    return before


async def reverted(run, name):
    await succeed(run, "StopVm", force=True)
    await succeed(run, "RevertSnapshot", snapshot=name, memory=False)
    return disks(run)


async def move_to_thin_pool(run, **fields):
    await step(run, "AddPool", name="thin", volume_group="vg0", thin_pool="tp0")
    await succeed(run, "MigrateVm", pool="thin", **fields)


async def move_to_directory(run):
    await step(run, "AddPool", name="data", path="/srv/data")
    await succeed(run, "MigrateVm", pool="data")


async def replicate(run):
    await succeed(run, "PrepareVm", target="h2")


async def rebuild(run):
    await succeed(run, "RebuildVm", confirm=True, purge=True)


@pytest.mark.parametrize("change", [move_to_thin_pool, move_to_directory, replicate, rebuild])
def test_snapshots_from_before_and_after_new_disks_are_reverted_cloned_and_deleted(change):
    async def sequence(run):
        await succeed(run, "AddDisk", size_gb=1)
        old = await take_snapshot(run, "old", memory=True)
        await change(run)
        new = await take_snapshot(run, "new", memory=True)
        await succeed(run, "RevertSnapshot", snapshot="new")
        present = disks(run)
        await succeed(run, "CloneVm", name="now", start=False)
        await succeed(run, "CloneVm", name="copy", snapshot="old", start=False)
        assert (disks(run, "now"), disks(run, "copy")) == (present, old)
        assert await reverted(run, "old") == old != new
        assert await run.do("DeleteDisk", disk=run.cluster.list("ListDisks")[0].id) == "disk-taken"
        await succeed(run, "DeleteSnapshot", snapshot="old")
        assert await reverted(run, "new") == new
        await succeed(run, "DeleteSnapshot", snapshot="new")
        assert retained(run) == []

    run_sequence(sequence)


def test_standby_node_has_the_snapshots_that_were_made_with_it():
    async def sequence(run):
        await take_snapshot(run, "old")
        await replicate(run)
        new = await take_snapshot(run, "new")
        assert nodes_of_snapshots(run) == {"old": ("h1",), "new": ("h1", "h2")}
        await succeed(run, "MigrateVm")
        assert await run.do("RevertSnapshot", vm="web", snapshot="old") == "snapshot-elsewhere"
        assert await reverted(run, "new") == new
        await step(run, "DestroyVm", vm="web", purge=True)
        assert retained(run) == []

    run_sequence(sequence)


@pytest.mark.parametrize("trouble", ["fails", "is late"])
def test_copy_of_a_standby_node_that_fails_or_is_late_does_not_count(trouble):
    async def sequence(run):
        await replicate(run)
        volumes = run.cluster.node("h2").host.volumes
        ensure = volumes.ensure

        async def troubled(spec):
            if trouble == "fails":
                run.cluster.node("h2").host.state.section("without_reflinks")[spec.pool] = True
            await asyncio.sleep(20 * (trouble == "is late"))
            await ensure(spec)

        volumes.ensure = troubled
        await take_snapshot(run, "one")
        await asyncio.sleep(30)
        assert (nodes_of_snapshots(run), retained(run)) == ({"one": ("h1",)}, [("h1", "snapshot")])
        assert "vm.snapshot-on-one-node" in run.audit.kinds

    run_sequence(sequence)


def test_replicated_vm_is_not_protected_while_its_disks_are_reverted():
    async def sequence(run):
        await replicate(run)
        await step(run, "ArmHa")
        await take_snapshot(run, "one")
        snapshots, seen = run.cluster.node("h1").host.snapshots, []
        revert = snapshots.revert

        def look():
            seen.append(run.cluster.engine.rows("SELECT * FROM replica_set")[0]["protected"])

        async def slow_revert(spec):
            look()
            await asyncio.sleep(60)
            look()
            await revert(spec)

        snapshots.revert = slow_revert
        look()
        await succeed(run, "RevertSnapshot", snapshot="one")
        await asyncio.sleep(30)
        look()
        assert seen == [1, 0, 0, 1]

    run_sequence(sequence)


def test_revert_brings_back_the_system_from_before_a_rebuild_and_the_old_disk_stays_without_purge():
    async def sequence(run):
        await step(run, "upload_image", node="h1", name="other")
        await take_snapshot(run, "old")
        await succeed(run, "RebuildVm", confirm=True, image="other")
        await take_snapshot(run, "new")
        await succeed(run, "CloneVm", name="copy", snapshot="old")
        assert run.find_vm("copy").image == "linux"
        for snapshot, image in (("old", "linux"), ("new", "other")):
            await reverted(run, snapshot)
            assert run.find_vm("web").image == image
        await succeed(run, "DeleteSnapshot", snapshot="old")
        assert retained(run) == [("h1", "retained")]

    run_sequence(sequence)


def test_snapshot_follows_its_vm_to_lvm_on_another_node_and_a_thin_one_stays_there():
    async def sequence(run):
        old = await take_snapshot(run, "old", memory=True)
        await move_to_thin_pool(run, target="h2")
        await take_snapshot(run, "new")
        assert nodes_of_snapshots(run) == {"old": ("h2",), "new": ("h2",)}
        assert "vm.snapshots-elsewhere" not in run.audit.kinds
        await succeed(run, "MigrateVm")
        assert nodes_of_snapshots(run) == {"old": ("h1",), "new": ("h2",)}
        assert "vm.snapshots-elsewhere" in run.audit.kinds
        assert await reverted(run, "old") == old
        await succeed(run, "DeleteSnapshot", snapshot="new")
        assert set(retained(run)) == {("h1", "snapshot")}

    run_sequence(sequence)


def test_snapshot_volumes_come_along_in_a_join():
    async def sequence(run):
        await run.set_up_host()
        await step(run, "upload_image", node="h3", name="other")
        await step(run, "CreateVm", name="db", image="other", memory_mb=512, disk_gb=10)
        await succeed(run, "StopVm", vm="db", force=True)
        old = disks(run, "db")
        await succeed(run, "CreateSnapshot", vm="db", name="old")
        await succeed(run, "RebuildVm", vm="db", confirm=True, purge=True)
        await run.join_host()
        await run.settle()
        await succeed(run, "RevertSnapshot", vm="db", snapshot="old")
        assert disks(run, "db") == old

    run_sequence(sequence)


def test_deletion_that_interrupts_a_revert_retains_the_snapshot_in_its_full_size():
    async def sequence(run):
        await move_to_thin_pool(run)
        (saved,) = await take_snapshot(run, "one")
        host = run.cluster.node("h1").host
        host.snapshots.revert = lambda spec: asyncio.sleep(1000)
        assert await run.do("RevertSnapshot", vm="web", snapshot="one") == ""
        await asyncio.sleep(5)
        await step(run, "DestroyVm", vm="web", force=True)
        assert saved in [(disk.size_gb, host.read(disk.path)) for disk in run.cluster.list("ListDisks")]

    run_sequence(sequence)


def test_snapshot_in_a_pool_whose_disk_was_replaced_is_on_no_node():
    async def sequence(run):
        await move_to_thin_pool(run)
        await take_snapshot(run, "one")
        await succeed(run, "MigrateVm", pool="default")
        FakePlaces(run.cluster.node("h1").host.state).replace_disk("/dev/vg0")
        await asyncio.sleep(60)
        await step(run, "AcceptPool", pool="thin", node="h1")
        assert nodes_of_snapshots(run) == {"one": ()}
        assert await run.do("RevertSnapshot", vm="web", snapshot="one") == "snapshot-elsewhere"
        await succeed(run, "DeleteSnapshot", snapshot="one")

    run_sequence(sequence)


def test_volume_of_a_deleted_snapshot_is_deleted_although_the_first_attempt_fails():
    async def sequence(run):
        await move_to_thin_pool(run)
        await take_snapshot(run, "first")
        with held(run, "h1", "volumes.remove", HostError("program-failed", "the volume is in use")) as calls:
            assert await run.do("DeleteSnapshot", vm="web", snapshot="first") == ""
            await until(run, lambda: calls)
        await run.settle()
        assert retained(run) == []

    run_sequence(sequence)


@pytest.mark.soak
def test_volume_that_cannot_be_deleted_for_an_hour_is_retained_and_can_be_forgotten():
    async def sequence(run):
        await move_to_thin_pool(run)
        await take_snapshot(run, "first")
        with patch.object(run.cluster.node("h1").host.volumes, "remove", side_effect=HostError("volume-failed", "no")):
            assert await run.do("DeleteSnapshot", vm="web", snapshot="first") == ""
            await asyncio.sleep(55 * 60)
            assert retained(run) == [("h1", "deleting")]
            await asyncio.sleep(15 * 60)
        assert retained(run) == [("h1", "retained")]
        assert await run.do("ForgetDisk", disk=run.cluster.list("ListDisks")[0].id) == ""

    run_sequence(sequence, settles=False)

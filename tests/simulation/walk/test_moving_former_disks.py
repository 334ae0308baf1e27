"""Snapshots in former disks move with their VM. The invariants of the walk check files, images and bookings."""

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import GIB
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_migrations import failure, held, until
from tests.simulation.walk.test_snapshot_volumes import (
    move_to_directory,
    nodes_of_snapshots,
    rebuild,
    replicate,
    retained,
    reverted,
    take_snapshot,
)
from tests.simulation.walk.test_snapshots_and_disks import disks, succeed


def preview(run):
    (vm,) = run.cluster.list("ShowEvacuation", node=run.cluster.node("h1").id, preview=True)
    assert (vm.state, vm.code) == ("waiting", "")
    return vm.detail


@pytest.mark.parametrize("is_running", [True, False])
def test_former_disks_and_memory_move_once_each(is_running):
    async def sequence(run):
        saved = {"one": await take_snapshot(run, "one")}
        await succeed(run, "AddDisk", size_gb=1)
        saved["two"] = await take_snapshot(run, "two", memory=True)
        await move_to_directory(run)
        saved["three"] = await take_snapshot(run, "three")
        if not is_running:
            await succeed(run, "StopVm")
        assert preview(run) == ""
        await succeed(run, "MigrateVm")
        assert retained(run) == [("h2", "snapshot")] * 3
        await succeed(run, "RevertSnapshot", snapshot="two", memory=True)
        for name, markers in saved.items():
            assert (await reverted(run, name))[: len(markers)] == markers
            await succeed(run, "DeleteSnapshot", snapshot=name)
        assert retained(run) == []

    run_sequence(sequence)


def test_target_fetches_the_former_image_and_a_kept_disk_stays_with_its_last_data():
    async def sequence(run):
        await step(run, "upload_image", node="h1", name="other")
        old = await take_snapshot(run, "old")
        await succeed(run, "StopVm")
        last = disks(run)
        await succeed(run, "RebuildVm", confirm=True, image="other")
        await succeed(run, "MigrateVm")
        assert await reverted(run, "old") == old != last
        await succeed(run, "DeleteSnapshot", snapshot="old")
        assert retained(run) == [("h1", "retained")]
        host = run.cluster.node("h1").host
        assert [(disk.size_gb, host.read(disk.path)) for disk in run.cluster.list("ListDisks")] == last

    run_sequence(sequence)


def test_former_disk_still_counts_for_its_project_after_a_move():
    async def sequence(run):
        await take_snapshot(run, "old")
        await rebuild(run)
        await succeed(run, "MigrateVm")
        assert [(disk.node, disk.project) for disk in run.cluster.list("ListDisks")] == [("h2", "default")]

    run_sequence(sequence)


@pytest.mark.parametrize("obstacle", ["cancelled", "broken"])
def test_move_that_ends_early_leaves_the_files_on_the_source_alone(obstacle):
    async def sequence(run):
        old = await take_snapshot(run, "old")
        await rebuild(run)
        error = HostError("program-failed", obstacle) if obstacle == "broken" else None
        with held(run, "h1", "migrations.send", error) as calls:
            await run.do("MigrateVm", vm="web")
            await until(run, lambda: calls)
            if not error:
                (pool,) = run.cluster.list("ListPools")
                assert [each.booked_bytes for each in pool.nodes] == [20 * GIB] * 2
                await run.do("CancelMigration", vm="web")
                await failure(run)
        assert obstacle in (await failure(run)).detail
        await run.settle()
        assert retained(run) == [("h1", "snapshot")]
        await step(run, "StopVm", vm="web")
        await step(run, "RevertSnapshot", vm="web", snapshot="old")
        assert disks(run) == old

    run_sequence(sequence)


async def share_file_with_thin_snapshot(run):
    await succeed(run, "AddDisk", size_gb=1, pool="thin")
    await take_snapshot(run, "mixed")
    await rebuild(run)


async def fill_directory_of_target(run):
    await succeed(run, "MigrateVm", pool="thin")
    host = run.cluster.node("h2").host
    host.state.section("full_pools").update(dict.fromkeys(host.state.section("pools"), True))
    host.state.section("full_pools").pop("/dev/vg0/tp0", None)
    await run.do("wait", seconds=120)


@pytest.mark.parametrize("change", [replicate, share_file_with_thin_snapshot, fill_directory_of_target])
def test_preview_counts_the_snapshots_that_then_stay_whole_on_the_source(change):
    async def sequence(run):
        await step(run, "AddPool", name="thin", volume_group="vg0", thin_pool="tp0")
        await take_snapshot(run, "old")
        await change(run)
        assert f"{len(nodes_of_snapshots(run))} of its snapshots stay" in preview(run)
        assert await run.do("MigrateVm", vm="web") == ""
        await until(run, lambda: run.find_vm("web").node == "h2")
        assert set(nodes_of_snapshots(run).values()) == {("h1",)}

    run_sequence(sequence)

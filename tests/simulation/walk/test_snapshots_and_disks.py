"""Disks are enlarged, added and removed while their VM has snapshots."""

import pytest

from tests.simulation.walk.sequences import run_sequence, step


async def succeed(run, action, /, vm="web", **fields):
    await step(run, action, vm=vm, **fields)
    assert [each.problem for each in run.cluster.list("ListOperations", filter="state=failed")] == []


def disks(run, name="web"):
    """The size and the marker of each disk."""
    vm = run.find_vm(name)
    return [(disk.size_gb, run.cluster.node(vm.node).host.read(disk.path)) for disk in vm.disks]


@pytest.mark.parametrize("moves", [False, True])
def test_revert_keeps_sizes_and_later_disks_and_a_clone_leaves_these_out(moves):
    async def sequence(run):
        await succeed(run, "AddDisk", size_gb=1)
        await step(run, "AddPool", name="data", path="/srv/data")
        await succeed(run, "AddDisk", size_gb=2, pool="data")
        (_, system), _, (_, data) = disks(run)
        await succeed(run, "CreateSnapshot", name="old")
        await succeed(run, "GrowDisk", size_gb=15)
        await succeed(run, "DetachDisk", number=1)
        await succeed(run, "AddDisk", size_gb=3)  # it gets the number of the removed disk
        await succeed(run, "CreateSnapshot", name="new")
        if moves:
            await succeed(run, "MigrateVm")
        await succeed(run, "StopVm", force=True)
        later = disks(run)[1]
        await succeed(run, "RevertSnapshot", snapshot="old")
        assert disks(run) == [(15, system), later, (2, data)]
        await succeed(run, "CloneVm", name="copy", snapshot="old", start=False)
        assert disks(run, "copy") == [(15, system), (2, data)]
        await succeed(run, "DeleteSnapshot", snapshot="old")
        await succeed(run, "RevertSnapshot", snapshot="new")
        assert disks(run)[1] != later

    run_sequence(sequence)


def test_saved_memory_needs_the_same_disks():
    async def sequence(run):
        await succeed(run, "CreateSnapshot", name="one", memory=True)
        await succeed(run, "AddDisk", size_gb=1)
        assert await run.do("RevertSnapshot", vm="web", snapshot="one") == "snapshot-unsupported"
        await succeed(run, "CreateSnapshot", name="two", memory=True)
        await succeed(run, "DetachDisk", number=1)
        assert await run.do("RevertSnapshot", vm="web", snapshot="two") == "snapshot-unsupported"
        await succeed(run, "RevertSnapshot", snapshot="two", memory=False)
        await succeed(run, "RevertSnapshot", snapshot="one")

    run_sequence(sequence)


def test_later_disk_is_still_known_after_a_join():
    async def sequence(run):
        await run.set_up_host()
        await step(run, "upload_image", node="h3", name="other")
        await step(run, "CreateVm", name="db", image="other", memory_mb=512, disk_gb=10)
        await succeed(run, "CreateSnapshot", vm="db", name="old")
        await succeed(run, "AddDisk", vm="db", size_gb=1)
        await succeed(run, "StopVm", vm="db", force=True)
        system, later = disks(run, "db")
        await run.join_host()
        await run.settle()
        await succeed(run, "RevertSnapshot", vm="db", snapshot="old")
        assert (disks(run, "db")[0] != system, disks(run, "db")[1]) == (True, later)

    run_sequence(sequence)


def test_disk_on_lvm_is_enlarged():
    async def sequence(run):
        await step(run, "AddPool", name="vg", volume_group="vg0")
        await succeed(run, "MigrateVm", pool="vg")
        await succeed(run, "GrowDisk", size_gb=15)
        assert disks(run)[0][0] == 15

    run_sequence(sequence)

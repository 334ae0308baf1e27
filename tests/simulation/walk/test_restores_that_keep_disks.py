"""A restore in place that keeps a disk, or the size of one. The walk checks the markers of all disks at each step."""

from unittest.mock import patch

import pytest
from msgspec.structs import replace

from girginosvm.features.backup.vm_restore import service
from girginosvm.features.backup.vm_restore.queries import PreviewRestore
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backups import back_up, outcome, until, with_destination
from tests.simulation.walk.test_vm_restores import begin_long_restore, paths, protect, restore, retained


@pytest.mark.parametrize("storage", ["directory", "lvm", "replicated", "replicated lvm"])
@with_destination
async def test_restore_for_a_tenant_keeps_the_larger_disk_and_the_later_one(run, storage):
    await step(run, "AddPool", name="vg", volume_group="vg0")
    pool = "vg" if "lvm" in storage else "default"
    await step(run, "CreateVm", name="db", image="linux", node="h1", pool=pool, disk_gb=2)
    saved = await back_up(run, "db")
    await step(run, "GrowDisk", vm="db", size_gb=4)
    await step(run, "AddDisk", vm="db", size_gb=1, pool=pool)
    if "replicated" in storage:
        await step(run, "PrepareVm", vm="db", target="h2")
    # The walk has no tenants, and expects the later disk to stay only if the request names the first.
    with patch.object(service, "_for_actor", lambda _, request: replace(request, for_tenant=True, disks=())):
        await restore(run, saved, replace=True, purge=True, disks=[0])
    vm = run.find_vm("db")
    assert (vm.state, [(disk.pool, disk.size_gb) for disk in vm.disks]) == ("running", [(pool, 4), (pool, 1)])
    assert (retained(run), paths(run, "db")[1].startswith("/dev/drbd")) == ([], "replicated" in storage)


@pytest.mark.soak
@pytest.mark.parametrize("incident", ["crash_agent_after", "fail_driver"])
@with_destination
async def test_kill_or_error_at_each_call_loses_no_disk_that_a_replicated_vm_keeps(run, incident):
    await step(run, "AddDisk", vm="web", size_gb=1)
    await step(run, "PrepareVm", vm="web", target="h2")
    saved, outcomes = await back_up(run), set()
    for call in range(1, 13):
        await run.do(incident, node="h1", call=call)
        await run.do("RestoreBackup", backup=saved.backup, replace=True, purge=True, disks=[0])
        await run.do("wait", seconds=12)
        await run.settle()
        outcomes.add(outcome(run, "vm.restore"))
        if not paths(run)[1].startswith("/dev/drbd"):  # the error has hit the new replication
            await step(run, "PrepareVm", vm="web", target="h2")
    assert outcomes == ({"done"} if incident == "crash_agent_after" else {"done", "program-failed"})


@with_destination
async def test_failover_ends_the_restore_and_the_vm_keeps_all_old_disks(run):
    await step(run, "AddDisk", vm="web", size_gb=1)
    await protect(run)
    await begin_long_restore(run, await back_up(run), replace=True, purge=True, disks=[0])
    await step(run, "cause_failover", vm="web")
    await until(lambda: not retained(run))
    assert (outcome(run, "vm.restore"), run.find_vm("web").node, len(paths(run))) == ("overtaken", "h2", 2)


@with_destination
async def test_purge_says_that_it_deletes_the_snapshots(run):
    await step(run, "AddDisk", vm="web", size_gb=1)
    await step(run, "PrepareVm", vm="web", target="h2")
    saved = await back_up(run)
    await step(run, "CreateSnapshot", vm="web", name="before")
    for disks in ("", "1"):
        preview = PreviewRestore(backup=saved.backup, replace=True, purge=True, disks=disks)
        remarks = preview.fetch(run.cluster.engine.reader).remarks
        assert "the VM's snapshots are deleted" in [remark.says for remark in remarks]

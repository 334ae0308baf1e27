"""The VMs of a host that is down come back elsewhere. At the end of each sequence that host returns, and the walk
checks the markers of all disks, also of the retained ones, the UEFI variables, the TPM and the bookings."""

import asyncio
import os
from unittest.mock import patch

import pytest

from girginosvm.features.backup.recovery.queries import foresee_node
from girginosvm.features.backup.recovery.records import RecoveryRequest
from girginosvm.features.vm.vm.on_host.step_executor import StepExecutor
from tests.simulation.walk.actions import INCIDENTS
from tests.simulation.walk.backups import BACKUP_COMMANDS, BACKUP_INCIDENTS
from tests.simulation.walk.recoveries import RECOVERY_COMMANDS
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up, outcome, until, with_destination
from tests.simulation.walk.test_live_restores import WRITTEN, finish, source, with_backup  # noqa: F401 - a fixture
from tests.simulation.walk.test_suspensions import give_to_customer, hosts_of_web
from tests.simulation.walk.test_vm_restores import LONG_S, create_with_firmware, interfaces, paths, retained
from tests.simulation.walk.walk import walk


async def fail(run, node="h1"):
    await run.do("cut_power", node=node, seconds=20)


async def wait_for_end(run):
    await until(lambda: not run.cluster.list("ListOperations", filter="state=running,kind=vm.restore"))
    return outcome(run, "vm.restore")


async def recover(run, vm="web", **fields):
    assert await run.do("RecoverVm", vm=vm, live=False, **fields) == ""
    return await wait_for_end(run)


async def begin_long_recovery(run, vm="web"):
    """Returns the ID of the operation."""
    run.world.archive.duration_s = LONG_S
    await fail(run)
    assert await run.do("RecoverVm", vm=vm, live=False) == ""
    await run.do("wait", seconds=5)
    run.world.archive.duration_s = 4
    return run.cluster.list("ListOperations", filter="state=running,kind=vm.restore")[0].id


async def add_third_node(run):
    await run.do("set_up_host")
    await step(run, "join_host")


def foreseen(run, node="h1", **options):
    reader = run.cluster.engine.reader
    plans = foresee_node(reader, run.cluster.node(node).id, RecoveryRequest(**options), reader.log_time_ms)
    return {plan.name: plan for plan in plans}


def content(run, vm="web"):
    found = run.find_vm(vm)
    return run.cluster.node(found.node).host.read(found.disks[0].path)


def place(run, vm="web"):
    return run.find_vm(vm).node, run.find_vm(vm).state


@with_destination
async def test_vm_keeps_its_identity_and_gets_the_firmware_state_of_its_backup(run):
    await create_with_firmware(run)
    saved, before = await back_up(run, "db"), run.find_vm("db")
    run.guest_states.forget(before)
    await step(run, "AddDisk", vm="db", size_gb=1)
    await run.settle()
    await step(run, "CreateSnapshot", vm="db", name="later")
    old = paths(run, "db")
    await fail(run)
    assert [remark.says for remark in foreseen(run)["db"].remarks] == [
        "the backup has no disk 1, so it is taken out of the VM, and becomes a retained disk",
        "the VM loses its snapshots; they stay in the retained disks, but attaching a disk deletes those in it",
        "its UEFI variables and its TPM are those of the backup",
    ]
    assert await recover(run, "db") == "done"
    after = run.find_vm("db")
    assert (after.id, interfaces(after), place(run, "db")) == (before.id, interfaces(before), ("h2", "running"))
    assert (content(run, "db"), retained(run)) == (saved.disks["disk0.raw"], sorted(old))
    assert run.cluster.list("ListSnapshots", vm=after.id) == []


@pytest.mark.parametrize(
    ("action", "fields"), [("RebuildVm", {"confirm": True}), ("AddDisk", {"size_gb": 1})], ids=["rebuild", "new disk"]
)
def test_returning_host_deletes_the_volume_of_work_that_the_recovery_has_ended(action, fields):
    @with_destination
    async def sequence(run):
        await back_up(run)
        old, host, is_done = paths(run), run.cluster.node("h1").host, asyncio.Event()
        ensure = host.volumes.ensure

        async def never_returns(*arguments):
            await ensure(*arguments)
            is_done.set()
            await asyncio.Event().wait()

        with patch.object(host.volumes, "ensure", never_returns):
            assert await run.do(action, vm="web", **fields) == ""
            await asyncio.wait_for(is_done.wait(), 30)
        await fail(run)
        assert await recover(run) == "done"
        await run.settle()
        assert retained(run) == old
        assert list(run.cluster.node("h1").host.state.section("volumes")) == [host.path(path) for path in old]

    sequence()


@with_destination
async def test_vm_gets_its_old_disk_as_the_manual_says(run):
    await back_up(run)
    await run.settle()
    newest, (old,) = content(run), paths(run)
    await fail(run)
    await recover(run)
    await run.settle()
    await step(run, "MigrateVm", vm="web", target="h1")
    assert old not in paths(run)
    assert run.cluster.engine.rows("SELECT * FROM vm_recovered") == []
    (disk,) = run.cluster.list("ListDisks")
    await step(run, "StopVm", vm="web")
    await step(run, "AttachDisk", vm="web", disk=disk.id)
    assert run.cluster.node("h1").host.read(paths(run)[1]) == newest


@with_destination
async def test_vm_goes_back_to_its_old_disk_and_forth_again(run):
    await back_up(run)
    await step(run, "CreateSnapshot", vm="web", name="inside")
    newest, old = content(run), paths(run)
    await fail(run)
    await recover(run)
    await run.settle()
    await step(run, "MigrateVm", vm="web", target="h1")
    (disk,) = run.cluster.list("ListDisks")
    assert await run.do("AttachDisk", vm="web", disk=disk.id, replace=0) == "vm-running"
    await step(run, "StopVm", vm="web")
    later, restored = content(run), paths(run)
    await step(run, "AttachDisk", vm="web", disk=disk.id, replace=0)
    assert (content(run), paths(run), retained(run)) == (newest, old, restored)
    await step(run, "StartVm", vm="web")
    host = run.cluster.node("h1").host
    assert host.path(host.guest(run.find_vm("web").id).disks[0].path) == host.path(old[0])
    await step(run, "StopVm", vm="web")
    await step(run, "AttachDisk", vm="web", disk=run.cluster.list("ListDisks")[0].id, replace=0)
    assert (content(run), paths(run), retained(run)) == (later, restored, old)


@with_destination
async def test_node_is_recovered_with_a_result_for_each_vm(run):
    for name in ("copied", "off", "unsaved"):
        await step(run, "CreateVm", name=name, image="linux", node="h1", disk_gb=2)
    await step(run, "PrepareVm", vm="copied")
    for name in ("web", "copied", "off"):
        await back_up(run, name)
    await step(run, "StopVm", vm="off")
    assert await run.do("RecoverNode", node="h1") == "node-answers"
    await fail(run)
    ways = [(name, plan.way, plan.starts) for name, plan in foreseen(run).items()]
    assert ways == [
        ("copied", "promotion", True),
        ("unsaved", "none", True),
        ("web", "backup", True),
        ("off", "backup", False),
    ]
    assert await run.do("RecoverVm", vm="copied", backup=run.cluster.list("ListVmBackups")[0].id) == "replica-elsewhere"
    assert await run.do("RecoverNode", node="h1", live=False, pool="default") == ""
    await wait_for_end(run)
    (batch,) = run.cluster.list("ListOperations", filter="noun=batch")
    results = {
        each.name: each.problem and each.problem.code
        for each in run.cluster.list("ListBatchResults", operation=batch.id)
    }
    assert results == {"copied": None, "unsaved": "vm-backup-missing", "web": None, "off": None}
    assert [place(run, name) for name in ("copied", "web", "off")] == [*[("h2", "running")] * 2, ("h2", "stopped")]
    assert run.find_vm("unsaved").node == "h1"


@with_destination
async def test_dry_run_of_a_restore_names_the_recovery_while_the_node_is_down(run):
    saved = await back_up(run)
    assert "--replace" in run.cluster.query("PreviewRestore", backup=saved.backup).refused
    await fail(run)
    for replace, code in ((True, "node-unheard"), (False, "name-taken")):
        assert await run.do("RestoreBackup", backup=saved.backup, replace=replace) == code
        refused = run.cluster.query("PreviewRestore", backup=saved.backup, replace=replace).refused
        assert refused.endswith(f"({code})")
        assert ("girginosvm vm recover web" in refused, "--replace" in refused) == (True, False)


@with_destination
async def test_outdated_copy_is_not_replaced_by_a_backup(run):
    await step(run, "PrepareVm", vm="web")
    await back_up(run)
    await fail(run, "h2")
    await run.do("guests_write")
    await run.do("wait", seconds=20)
    await fail(run)
    assert await run.do("RecoverVm", vm="web") == "node-unheard"
    run.cluster.node("h2").start()
    await run.do("wait", seconds=20)
    assert "vm recover --from-replica web --force" in foreseen(run)["web"].refused
    assert await run.do("RecoverVm", vm="web") == "replica-outdated"


@with_destination
async def test_replicated_vm_whose_other_copy_is_lost_comes_from_its_backup(run):
    await add_third_node(run)
    await step(run, "PrepareVm", vm="web", target="h2")
    await back_up(run)
    await fail(run, "h2")
    await step(run, "RemoveMember", member="h2", lost=True)
    await fail(run)
    assert (await recover(run), place(run)) == ("done", ("h3", "running"))


@pytest.mark.parametrize("cause", ["cancelled", "destination-failed"])
@with_destination
async def test_failed_recovery_leaves_everything_as_it_was(run, cause):
    await create_with_firmware(run)
    await back_up(run, "db")
    await run.settle()
    await step(run, "CreateSnapshot", vm="db", name="kept")
    old = paths(run, "db")
    operation = await begin_long_recovery(run, "db")
    assert await run.do("DeleteDisk", disk=run.cluster.list("ListDisks")[0].id) == "disk-taken"
    run.cluster.node("h1").start()
    await run.do("wait", seconds=20)
    if cause == "cancelled":
        assert await run.do("CancelOperation", operation=operation) == ""
    run.world.archive.is_away = cause != "cancelled"
    assert await wait_for_end(run) == cause
    run.world.archive.is_away = False
    await run.settle()
    assert (place(run, "db"), paths(run, "db"), retained(run)) == (("h1", "running"), old, [])
    await step(run, "RevertSnapshot", vm="db", snapshot="kept")


@with_destination
async def test_failed_recovery_can_be_repeated_at_once(run):
    await back_up(run)
    await run.do("CancelOperation", operation=await begin_long_recovery(run))
    await until(lambda: run.find_vm("web").node == "h1")
    assert (await recover(run), place(run)) == ("done", ("h2", "running"))


@pytest.mark.parametrize("way", ["backup", "return"])
@with_destination
async def test_target_fails_too(run, way):
    await add_third_node(run)
    await back_up(run)
    old = paths(run)
    await begin_long_recovery(run)
    target = run.find_vm("web").node
    if way == "return":
        run.cluster.node("h1").start()
    await fail(run, target)
    assert foreseen(run, target)["web"].way == way
    assert await recover(run) == "done"
    await run.settle()
    if way == "return":
        assert (place(run), paths(run), retained(run)) == (("h1", "running"), old, [])
    else:
        assert (place(run), retained(run)) == ((({"h2", "h3"} - {target}).pop(), "running"), old)


@with_destination
async def test_vm_that_goes_back_to_its_old_disks_does_not_get_the_firmware_state_of_the_backup(run):
    await add_third_node(run)
    await step(run, "add_shared_pools")
    await create_with_firmware(run)
    await back_up(run, "db")
    run.guest_states.forget(run.find_vm("db"))
    await step(run, "StopVm", vm="web", force=True)  # the guest of "db" changes its firmware state after a step
    await step(run, "StopVm", vm="db", force=True)
    vm, report, is_reported = run.find_vm("db").id, StepExecutor.report_firmware, asyncio.Event()

    def states(node):
        return [run.cluster.node(node).host.state.section(section)[vm] for section in ("uefi_variables", "tpms")]

    async def never_returns(*arguments):
        await report(*arguments)
        is_reported.set()
        await asyncio.Event().wait()

    own = states("h1")
    await fail(run)
    with patch.object(StepExecutor, "report_firmware", never_returns):
        assert await run.do("RecoverVm", vm="db", node="h2", pool="ceph", live=False) == ""
        await asyncio.wait_for(is_reported.wait(), 60)
    assert states("h2") != own
    run.cluster.node("h1").start()
    await fail(run, "h2")
    assert await recover(run, "db") == "done"
    await step(run, "StartVm", vm="db")
    assert (run.find_vm("db").node, states("h1")) == ("h1", own)


@with_destination
async def test_second_recovery_retains_both_former_disks(run):
    await back_up(run)
    old = []
    for node in ("h1", "h2"):
        old += paths(run)
        await fail(run, node)
        assert await recover(run) == "done"
        await run.settle()
    assert (place(run), retained(run)) == (("h1", "running"), sorted(old))


@with_destination
async def test_deletion_during_a_recovery_keeps_the_old_disks(run):
    await back_up(run)
    old = paths(run)
    await begin_long_recovery(run)
    await step(run, "DestroyVm", vm="web", force=True, purge=True)
    assert (run.find_vm("web"), retained(run)) == (None, old)


@pytest.mark.parametrize("fails", [False, True])
@with_destination
async def test_old_node_is_removed_during_a_recovery(run, fails):
    await step(run, "CreateSnapshot", vm="web", name="before")
    saved = await back_up(run)
    operation = await begin_long_recovery(run)
    assert await run.do("RemoveMember", member="h1", lost=True) == ""
    if fails:
        await run.do("CancelOperation", operation=operation)
        assert (await wait_for_end(run), run.find_vm("web").desired) == ("cancelled", "off")
        assert await run.do("RestoreBackup", backup=saved.backup, replace=True, purge=True, start=True) == ""
    await run.settle()
    assert (place(run), run.cluster.engine.rows("SELECT * FROM vm_recovered")) == (("h2", "running"), [])


@with_destination
async def test_destination_that_does_not_answer_is_the_last_choice(run):
    older = await back_up(run)
    await step(run, "add_destination", name="cloud")
    await step(run, "RunVmBackup", vm="web", destination="cloud")
    await fail(run)
    run.world.archive.away.add("cloud")
    assert (await recover(run), content(run)) == ("done", older.disks["disk0.raw"])


@with_backup
async def test_vm_runs_before_its_data_has_arrived(run, saved, source):  # noqa: F811
    old = paths(run)
    await fail(run)
    assert await run.do("RecoverVm", vm="web") == ""
    await run.do("wait", seconds=20)
    assert (outcome(run, "vm.restore"), place(run), retained(run)) == ("running", ("h2", "running"), old)
    host, (path,) = run.cluster.node("h2").host, paths(run)
    host.write(path, WRITTEN)
    await fail(run, "h2")
    run.cluster.node("h1").start()
    await run.do("wait", seconds=20)
    assert await run.do("RecoverVm", vm="web") == ""
    await run.do("wait", seconds=20)
    assert (place(run), retained(run), host.read(path)[:4]) == (("h1", "running"), sorted([*old, path]), WRITTEN)
    assert not any(row["deleting"] for row in run.cluster.engine.rows("SELECT deleting FROM disk_kept"))
    host, (path,) = run.cluster.node("h1").host, paths(run)
    host.write(path, WRITTEN)
    await finish(run, source, host, path)


@with_backup
async def test_old_host_returns_during_a_live_recovery(run, saved, source):  # noqa: F811
    await run.settle()
    old, newest, former = paths(run), content(run), run.cluster.node("h1")
    await fail(run)
    assert await run.do("RecoverVm", vm="web") == ""
    await run.do("wait", seconds=20)
    host, (path,) = run.cluster.node("h2").host, paths(run)
    host.write(path, WRITTEN)
    former.start()
    await run.do("wait", seconds=40)
    assert (outcome(run, "vm.restore"), place(run), former.host.running_vms()) == ("running", ("h2", "running"), [])
    await finish(run, source, host, path)
    assert (retained(run), former.host.read(old[0]), former.host.state.section("domains")) == (old, newest, {})


@with_backup
async def test_live_recovery_is_given_up_for_another_backup_while_the_old_host_is_down(run, saved, source):  # noqa: F811
    await back_up(run)
    await run.settle()
    before, old, newest, former = run.find_vm("web"), paths(run), content(run), run.cluster.node("h1")
    await fail(run)
    assert await run.do("RecoverVm", vm="web") == ""
    await run.do("wait", seconds=20)
    assert await run.do("DestroyVm", vm="web", force=True, purge=True) == ""
    await until(lambda: run.find_vm("web") is None)
    assert await run.do("RestoreBackup", backup=saved.backup, start=True) == ""
    assert (await wait_for_end(run), content(run)) == ("done", saved.disks["disk0.raw"])
    assert (run.find_vm("web").id, interfaces(run.find_vm("web"))) == (before.id, interfaces(before))
    former.start()
    await run.do("wait", seconds=60)
    assert (place(run), former.host.running_vms(), former.host.state.section("domains")) == (("h2", "running"), [], {})
    assert (retained(run), former.host.read(old[0])) == (old, newest)


@with_destination
async def test_vm_that_is_restored_on_its_old_node_no_longer_counts_as_recovered_from_it(run):
    saved = await back_up(run)
    await fail(run)
    await recover(run)
    await run.settle()
    await step(run, "DestroyVm", vm="web", force=True, purge=True)
    await step(run, "RestoreBackup", backup=saved.backup, node="h1", start=True)
    assert (place(run), run.cluster.engine.rows("SELECT * FROM vm_recovered")) == (("h1", "running"), [])


@with_destination
async def test_iso_that_only_the_failed_host_has_is_taken_out_unless_the_vm_goes_back(run):
    await step(run, "upload_image", node="h1", name="cd", iso=True)
    await step(run, "ChangeVm", vm="web", iso="cd", boot="iso")
    await back_up(run)
    await run.do("CancelOperation", operation=await begin_long_recovery(run))
    await until(lambda: run.find_vm("web").node == "h1")
    assert run.find_vm("web").iso == "cd"
    (remark,) = foreseen(run)["web"].remarks
    assert remark.says == "the ISO image cd is taken out of its drive, since node h2 does not have it"
    assert (await recover(run), place(run), run.find_vm("web").iso) == ("done", ("h2", "running"), "")


@with_destination
async def test_vm_on_lvm_starts_with_complete_disks_and_its_saved_memory_is_retained(run):
    await step(run, "AddPool", name="thin", volume_group="vg0", thin_pool="tp0")
    await step(run, "CreateVm", name="db", image="linux", node="h1", pool="thin", disk_gb=2)
    await step(run, "CreateSnapshot", vm="db", name="warm", memory=True)
    saved = await back_up(run, "db")
    old = [*paths(run, "db"), *(row["path"] for row in run.cluster.engine.rows("SELECT path FROM snapshot_volume"))]
    await fail(run)
    assert (foreseen(run)["db"].live, await run.do("RecoverVm", vm="db")) == (False, "")
    assert (await wait_for_end(run), content(run, "db")) == ("done", saved.disks["disk0.raw"])
    await run.settle()
    assert (place(run, "db"), run.find_vm("db").disks[0].pool) == (("h2", "running"), "thin")
    assert (len(old), retained(run)) == (3, sorted(old))


@with_destination
async def test_vm_keeps_two_interfaces_and_its_port_forward_behind_nat(run):
    await step(run, "AddNetwork", name="lab", kind="nat", bridge="br-lab", cidr="10.20.0.0/24", gateway="10.20.0.1")
    await step(run, "AddInterface", vm="web", network="lab")
    await step(run, "AddForward", vm="web", port=2222, vm_port=22, nic=1)
    await back_up(run)
    before, forwards = interfaces(run.find_vm("web")), run.cluster.engine.rows("SELECT * FROM port_forward")
    await fail(run)
    assert (await recover(run), place(run)) == ("done", ("h2", "running"))
    assert (interfaces(run.find_vm("web")), run.cluster.engine.rows("SELECT * FROM port_forward")) == (before, forwards)
    guest = run.cluster.node("h2").host.guest(run.find_vm("web").id)
    assert [nic.mac for nic in guest.nics] == [mac for _, mac, _ in before]


@with_destination
async def test_vm_of_a_suspended_customer_stays_off_until_the_suspension_ends(run):
    await give_to_customer(run)
    await back_up(run)
    await fail(run)
    assert await run.do("SuspendCustomer", customer="acme") == ""
    assert (foreseen(run)["web"].starts, await run.do("RecoverVm", vm="web")) == (False, "")
    assert (await wait_for_end(run), place(run)) == ("done", ("h2", "stopped"))
    await run.settle()
    assert hosts_of_web(run) == []
    await step(run, "UnsuspendCustomer", customer="acme")
    assert hosts_of_web(run) == ["h2"]


@with_destination
async def test_dry_run_adds_up_dedicated_cores(run):
    """Each host has three cores for VMs."""
    for name, node in (("a", "h1"), ("b", "h1"), ("there", "h2"), ("there-too", "h2")):
        await step(run, "CreateVm", name=name, image="linux", node=node, plan="vds-1", disk_gb=2)
    for name in "ab":
        await back_up(run, name)
    await fail(run)
    plans = foreseen(run)
    assert (plans["a"].way, plans["b"].refusal and plans["b"].refusal.code) == ("backup", "numa-node-full")
    assert (await recover(run, "a"), await run.do("RecoverVm", vm="b")) == ("done", "numa-node-full")
    pinned = run.cluster.engine.rows("SELECT node FROM vm_pinning WHERE vm = ?", run.find_vm("a").id)
    assert [row["node"] for row in pinned] == [run.cluster.node("h2").id]


def test_disks_that_a_migration_has_left_are_retained():
    """The VM's new node has failed before it has reported the VM, so the source still has the newest disks."""

    async def sequence(run):
        await step(run, "add_destination", name="nas")
        await back_up(run)
        await run.settle()
        (old,), newest = paths(run), content(run)
        engine, notify = run.cluster.engine, run.cluster.engine.on_change

        def cut_at_arrival(tables, vms):
            notify(tables, vms)
            if engine.rows("SELECT 1 FROM vm_leftover"):
                engine.on_change = notify
                asyncio.get_running_loop().call_soon(run.cluster.node("h2").lose_power)

        engine.on_change = cut_at_arrival
        await run.do("MigrateVm", vm="web")
        await run.do("wait", seconds=40)
        assert (await recover(run), place(run)) == ("done", ("h1", "running"))
        await run.settle()
        assert (old in retained(run), run.cluster.node("h1").host.read(old)) == (True, newest)

    run_sequence(sequence)


@pytest.mark.soak
@pytest.mark.parametrize(
    "seed",
    range(int(os.environ.get("FIRST", "1")), int(os.environ.get("FIRST", "1")) + int(os.environ.get("SEEDS", "6"))),
)
def test_invariants_hold_in_walk_with_recoveries(seed):
    failures = {"cut_power": (120, lambda c: INCIDENTS["cut_power"][1](c) | {"seconds": 20})}
    extra = BACKUP_COMMANDS | BACKUP_INCIDENTS | RECOVERY_COMMANDS | failures
    run = walk(seed, steps=40, extra=extra, until_event="vm.recovered")
    assert "vm.recovered" in run.audit.kinds

"""A VM on Ceph or NFS outlasts its host and the database: it returns with its disks, and with all its writes."""

import pytest

from girginosvm.features.cluster.membership.removal import RemoveMember
from tests.simulation.walk import join
from tests.simulation.walk.pool_requests import ask, create_pool, create_vm, recover, shown
from tests.simulation.walk.restore import back_up, lose_cluster, restore, restore_without_h2
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up as back_up_vm
from tests.simulation.walk.test_restored_center import guests, soak, status
from tests.simulation.walk.test_shared_pool_owners import both_kinds, stored

LAST = "today's orders"
_REMARKS = "SELECT text FROM event WHERE kind = 'vm.return-remark'"


@pytest.fixture(autouse=True)
def _nodes_send_no_heartbeats(monkeypatch):
    monkeypatch.setattr("girginosvm.features.cluster.node.placement.REPORT_TIMEOUT_MS", 10**9)


async def prepare(run, kind, *, with_backup=True):
    await create_pool(run, kind)
    path = await create_vm(run, kind)
    if with_backup:
        await step(run, "add_destination", name="nas", shared=True)
        await back_up_vm(run, "db")
    return path


def write(run, text=LAST, number=0):
    vm = run.find_vm("db")
    run.cluster.node(vm.node).host.shared_pools.write(vm.id, vm.disks[number].path, text)


def contents(run):
    vm = run.find_vm("db")
    assert guests(run, vm.id) == [vm.node]
    return [run.cluster.node(vm.node).host.read(disk.path) for disk in vm.disks]


async def restore_all(run, **fields):
    """Returns the codes of the refusals."""
    assert await run.do("RestoreVms", start=True, **fields) == ""
    await run.do("wait", seconds=30)
    batch = run.cluster.engine.rows("SELECT id FROM operation WHERE noun = 'batch' ORDER BY created_index DESC")[0]
    return [each.problem.code for each in run.cluster.list("ListBatchResults", operation=batch["id"]) if each.problem]


@both_kinds
def test_restore_of_all_vms_does_not_start_a_backup_beside_the_intact_disk(kind):
    async def sequence(run):
        path = await prepare(run, kind)
        archive = back_up(run)
        write(run)
        await restore_without_h2(run, archive, kind)
        await run.do("wait", seconds=130)
        assert [each.path for each in shown(run, kind).shared.orphans] == [path]
        (planned,) = run.cluster.list("PreviewRestores")
        assert (planned.disks, planned.backup, planned.problem) == ([path], "", "")
        assert [vm.found for vm in status(run).missing] == ["disks"]
        assert await restore_all(run) == []
        assert (contents(run), stored(run)) == ([LAST], {path})

    run_sequence(sequence, settles=False)


@pytest.mark.parametrize("kind", ["nfs", soak("ceph")])
def test_vm_without_a_backup_returns_with_its_settings_snapshots_and_firmware(kind):
    async def sequence(run):
        await create_pool(run, kind)
        fields = {"image": "linux", "node": "h2", "pool": kind, "memory_mb": 512, "firmware": "uefi", "tpm": True}
        await step(run, "CreateVm", name="db", tags=["shop"], user_data="#cloud-config\n", **fields)
        await step(run, "AddInterface", vm="db", network="default")
        write(run, "in the snapshot")
        assert await run.do("CreateSnapshot", vm="db", name="first") == ""
        await run.do("wait", seconds=40)
        before, archive = run.find_vm("db"), back_up(run)
        sql = "SELECT user_data, u.digest AS uefi, t.digest FROM vm, vm_uefi u, vm_tpm t WHERE u.vm = id AND t.vm = id"
        (secrets,) = run.cluster.engine.rows(sql)
        assert all(secrets.values())
        write(run)
        await restore_without_h2(run, archive, kind)
        assert await restore_all(run) == []
        after = run.find_vm("db")
        assert (after.id, after.tags, after.nics, contents(run)) == (before.id, ["shop"], before.nics, [LAST])
        assert run.cluster.engine.rows(sql) == [secrets]
        assert await run.do("RevertSnapshot", vm="db", snapshot="first") == ""
        await run.do("wait", seconds=30)
        assert contents(run) == ["in the snapshot"]

    run_sequence(sequence, settles=False)


def test_single_restore_beside_the_intact_disk_needs_an_option():
    async def sequence(run):
        path = await prepare(run, "ceph")
        archive, backup = back_up(run), run.cluster.list("ListVmBackups")[0].id
        write(run)
        await restore_without_h2(run, archive, "ceph")
        assert path in run.cluster.query("PreviewRestore", backup=backup).refused
        assert await run.do("RestoreBackup", backup=backup, start=True) == "disks-intact"
        assert await run.do("RestoreBackup", backup=backup, start=True, despite_disks=True) == ""
        await run.do("wait", seconds=40)
        assert (contents(run) != [LAST], path in stored(run)) == (True, True)

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_deleted_vm_with_an_orphan_gets_advice_that_works():
    async def sequence(run):
        path = await prepare(run, "nfs")
        backup = run.cluster.list("ListVmBackups")[0].id
        with run.world.storage.edit("volumes") as volumes:
            volumes[orphan := path.replace(".qcow2", "-7.qcow2")] = volumes[path]
        assert await run.do("DestroyVm", vm="db", force=True, purge=True) == ""
        await run.do("wait", seconds=250)
        assert await run.do("RestoreBackup", backup=backup) == "disks-intact"
        assert "restore --all" not in str(run.last_hint)
        assert await run.do("RestoreBackup", backup=backup, despite_disks=True) == ""
        await run.do("wait", seconds=40)
        await ask(run, "RetainOrphan", path=orphan)
        assert await run.do("AttachDisk", vm="db", disk=run.cluster.list("ListDisks")[0].id) == ""

    run_sequence(sequence, settles=False)


@pytest.mark.soak
@pytest.mark.parametrize("options", [{"despite_disks": True}, {"before": "2099-01-01T00:00:00Z"}])
def test_user_can_prefer_the_backups(options):
    async def sequence(run):
        path = await prepare(run, "ceph")
        archive = back_up(run)
        write(run)
        await restore_without_h2(run, archive, "ceph")
        assert await restore_all(run, only=["db"], **options) == []
        assert contents(run) != [LAST]
        assert [path in row["text"] for row in run.cluster.engine.rows(_REMARKS)] == [True]

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_nothing_is_restored_before_the_claim_unless_the_pool_is_replaced():
    async def sequence(run):
        await prepare(run, "ceph")
        archive, hosts = back_up(run), lose_cluster(run)
        hosts["h2"][0].lose_power()
        await restore(run, archive, *hosts["h1"])
        await run.do("wait", seconds=10)
        assert status(run).unclaimed_pools == ["ceph"]
        assert await restore_all(run) == ["pool-unclaimed"]
        assert await restore_all(run, pools=["ceph=default"]) == []
        assert ["is not claimed" in row["text"] for row in run.cluster.engine.rows(_REMARKS)] == [True]

    run_sequence(sequence, settles=False)


def test_disk_that_was_replaced_after_the_archive_is_not_taken_for_the_current_one():
    async def sequence(run):
        old = await prepare(run, "ceph")
        archive = back_up(run)
        await step(run, "RestoreBackup", backup=run.cluster.list("ListVmBackups")[0].id, replace=True)
        await step(run, "AddDisk", vm="db", size_gb=1)
        write(run)
        write(run, "second", number=1)
        await restore_without_h2(run, archive, "ceph")
        assert await restore_all(run) == ["disks-intact"]
        await ask(run, "RetainOrphan", path=old)
        assert await restore_all(run) == []
        assert contents(run) == [LAST, "second"]

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_vm_that_also_had_a_local_disk_is_restored_only_with_the_option():
    async def sequence(run):
        await prepare(run, "ceph")
        await step(run, "AddDisk", vm="db", size_gb=1, pool="default")
        await restore_without_h2(run, back_up(run), "ceph")
        assert await restore_all(run) == ["disks-intact"]
        assert await restore_all(run, despite_disks=True) == []

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_vm_that_is_newer_than_the_archive_gets_its_disks_and_the_settings_of_its_backup():
    async def sequence(run):
        await create_pool(run, "ceph")
        await step(run, "add_destination", name="nas", shared=True)
        archive = back_up(run)
        await create_vm(run, "ceph")
        await back_up_vm(run, "db")
        write(run)
        await restore_without_h2(run, archive, "ceph")
        assert await run.do("ScanDestination", destination="nas", node="h1") == ""
        await run.do("wait", seconds=20)
        assert await restore_all(run, destination="nas") == []
        assert contents(run) == [LAST]

    run_sequence(sequence, settles=False)


def test_old_guest_is_fenced_although_ceph_has_forgotten_it_and_its_host_cannot_take_the_vm_back():
    async def sequence(run):
        await create_pool(run, "ceph")
        assert await run.do("CreateVm", name="db", image="linux", node="h2", pool="ceph", memory_mb=512) == ""
        await run.do("wait", seconds=10)
        vm, archive = run.find_vm("db"), back_up(run)
        await run.do("cut_storage", node="h2", seconds=40)
        hosts = lose_cluster(run)
        await restore(run, archive, *hosts["h1"])
        await run.do("wait", seconds=10)
        await ask(run, "ClaimPool", "ceph")
        await run.do("wait", seconds=10)
        assert await restore_all(run) == []
        write(run)
        old, exported = hosts["h2"]
        old.host.shared_pools.cut(is_cut=False)
        with pytest.raises(OSError):
            old.host.shared_pools.write(vm.id, vm.disks[0].path, "from the old guest")
        assert await run.do("StopVm", vm="db", force=True) == ""
        await run.do("wait", seconds=5)
        await join.join(run.world, old, run.cluster, exported)
        await run.do("wait", seconds=20)
        assert (run.find_vm("db").node, guests(run, vm.id)) == ("h1", [])

    run_sequence(sequence, settles=False)


@both_kinds
def test_vm_of_a_node_that_is_declared_lost_moves_and_stays_off(kind):
    async def sequence(run):
        await prepare(run, kind, with_backup=False)
        await step(run, "CreateSnapshot", vm="db", name="first")
        await run.do("cut_power", node="h2", seconds=7)
        await step(run, "RemoveMember", member="h2", lost=True)
        assert (run.find_vm("db").node, run.find_vm("db").state) == ("h1", "stopped")
        await step(run, "StartVm", vm="db")

    run_sequence(sequence)


@pytest.mark.soak
def test_vm_that_no_node_can_take_from_a_lost_one_returns_later():
    async def sequence(run):
        await prepare(run, "ceph", with_backup=False)
        write(run)
        await run.do("cut_power", node="h2", seconds=7)
        recover(run, run.cluster.node("h1"))  # the pool is not claimed now
        result = run.cluster.engine.run(RemoveMember(member=run.cluster.node("h2").id, lost=True))
        assert (result["lost"], run.find_vm("db")) == (["db"], None)
        await run.do("wait", seconds=35)
        await ask(run, "ClaimPool", "ceph")
        await run.do("wait", seconds=10)
        assert await restore_all(run) == []
        assert (contents(run), run.cluster.list("ListDisks")) == ([LAST], [])

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_disk_that_vanishes_before_the_return_is_not_replaced_by_an_empty_one():
    async def sequence(run):
        path = await prepare(run, "ceph", with_backup=False)
        await restore_without_h2(run, back_up(run), "ceph")
        run.cluster.node("h1").host.volumes.delete(path)
        assert (await restore_all(run), stored(run)) == (["volume-lost"], set())

    run_sequence(sequence, settles=False)

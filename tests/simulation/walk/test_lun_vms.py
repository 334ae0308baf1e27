"""A VM on a LUN does all that one on thick LVM does, and migrates without a copy.

After each step the walk checks the markers of all disks, and that a volume is active only under a row of the log.
``test_combinations.py`` and ``test_shared_pools.py`` have further changes of such a VM.
"""

from __future__ import annotations

import asyncio
import inspect
from unittest.mock import patch

import pytest

from girginosvm.features.cluster.node.processors import host_processor
from girginosvm.hypervisor.fake.lun.link import WWID
from tests.simulation.walk.imports import SOURCE
from tests.simulation.walk.pool_requests import ask
from tests.simulation.walk.restore import back_up as back_up_center
from tests.simulation.walk.restore import restore_without_h2
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up
from tests.simulation.walk.test_drills import results
from tests.simulation.walk.test_intact_disks import restore_all
from tests.simulation.walk.test_migrations import until
from tests.simulation.walk.test_shared_pools import contents, failed, volumes
from tests.simulation.walk.test_team_offers import CART, Team

soak = pytest.mark.soak


def with_vm(sequence):
    """Make a test of ``sequence(run, ...)``, which begins with three nodes and the VM "db" on h1 in the pool "lun"."""

    def test(**parameters):
        async def prepared(run):
            await step(run, "add_lun_pool")
            await step(run, "CreateVm", name="db", image="linux", node="h1", pool="lun", memory_mb=512, disk_gb=10)
            await sequence(run, **parameters)
            assert failed(run) == []

        run_sequence(prepared, node_count=3)

    test.__signature__ = inspect.Signature(list(inspect.signature(sequence).parameters.values())[1:])
    return test


async def nodes_with(run, path):
    return [node.name for node in run.cluster.nodes if path in await node.host.luns.active_volumes(WWID)]


async def reboot(run, node):
    """The host loses the devices of all its volumes."""
    await step(run, "cut_power", node=node, seconds=3)


@with_vm
async def test_volume_is_active_only_on_the_node_of_its_vm(run):
    path, before = run.find_vm("db").disks[0].path, volumes(run)
    for action, fields, node in (
        ("MigrateVm", {"target": "h2"}, "h2"),
        ("MigrateVm", {"target": "h1"}, "h1"),
        ("StopVm", {"force": True}, "h1"),
        ("MigrateVm", {"target": "h3"}, ""),
        ("StartVm", {}, "h3"),
    ):
        await step(run, action, vm="db", **fields)
        await run.do("wait", seconds=15)
        assert set(await nodes_with(run, path)) <= {node}
    assert (await nodes_with(run, path), volumes(run), run.find_vm("db").state) == (["h3"], before, "running")
    await step(run, "DestroyVm", vm="db", force=True, purge=True)
    assert (await nodes_with(run, path), volumes(run)) == ([], {})


@with_vm
async def test_disk_grows_right_after_a_migration_and_while_it_is_inactive(run):
    assert await run.do("MigrateVm", vm="db", target="h2") == ""
    await until(run, lambda: not run.cluster.list("ListOperations", filter="state=running"))
    await step(run, "GrowDisk", vm="db", size_gb=20)
    await step(run, "StopVm", vm="db", force=True)
    await step(run, "MigrateVm", vm="db", target="h1")
    await step(run, "GrowDisk", vm="db", size_gb=30)
    await step(run, "StartVm", vm="db")
    assert list(volumes(run).values()) == [30 << 30]


@with_vm
async def test_disks_that_a_vm_gets_do_not_show_those_of_a_deleted_one(run):
    await step(run, "DestroyVm", vm="db", force=True, purge=True)
    assert await run.do("CreateVm", name="db", image="linux", node="h2", pool="lun", disk_gb=2, start=False) == ""
    for action, fields in (("AddDisk", {"size_gb": 2}), ("GrowDisk", {"size_gb": 12})):
        await until(run, lambda: not run.cluster.list("ListOperations", filter="state=running"))
        assert await run.do(action, vm="db", **fields) == ""
    await until(run, lambda: not run.cluster.list("ListOperations", filter="state=running"))
    assert contents(run) == ["", ""]


@pytest.mark.parametrize("pool", ["", pytest.param("default", marks=soak)])
@with_vm
async def test_retained_disk_goes_to_a_running_vm_of_another_node(run, pool):
    await step(run, "AddDisk", vm="db", size_gb=1)
    await step(run, "CreateVm", name="mail", image="linux", node="h2", pool="lun", memory_mb=512)
    saved = contents(run)[1]
    await step(run, "DetachDisk", vm="db", number=1)
    (disk,) = run.cluster.list("ListDisks")
    assert await run.do("AttachDisk", vm="mail", disk=disk.id, pool=pool) == ""
    await until(run, lambda: not run.cluster.list("ListOperations", filter="state=running"))
    assert contents(run, "mail")[1] == saved


@soak
def test_deletion_names_the_absent_node_that_has_the_volume_active_and_succeeds_after_its_fence():
    async def sequence(run):
        await step(run, "add_lun_pool")
        await step(run, "CreateVm", name="db", image="linux", node="h2", pool="lun", memory_mb=512)
        await step(run, "DestroyVm", vm="db", force=True)
        await run.do("cut_power", node="h2", seconds=40)
        (disk,) = run.cluster.list("ListDisks")
        assert await run.do("DeleteDisk", disk=disk.id) == ""
        await until(run, lambda: failed(run), 120)
        (operation,) = run.cluster.list("ListOperations", filter="state=failed")
        assert (operation.problem.detail.endswith("storage pool fence lun h2"), list(volumes(run))) == (
            True,
            [disk.path],
        )
        assert await run.do("FenceNode", pool="lun", node="h2") == ""
        assert await run.do("DeleteDisk", disk=disk.id) == ""
        await until(run, lambda: not volumes(run), 120)

    run_sequence(sequence, node_count=3)


@soak
@pytest.mark.parametrize("options", [{}, {"node": "h2"}, {"node": "h2", "pool": "thick"}, {"pool": "default"}])
@with_vm
async def test_stopped_vm_is_cloned_while_its_volume_is_inactive(run, options):
    await step(run, "AddPool", name="thick", volume_group="vg0")
    await step(run, "StopVm", vm="db", force=True)
    await reboot(run, "h1")
    await step(run, "CloneVm", vm="db", name="copy", start=False, **options)
    assert (contents(run, "copy"), run.find_vm("copy").node) == (contents(run), options.get("node", "h1"))
    await step(run, "StartVm", vm="copy")


@soak
@pytest.mark.parametrize("is_running", [True, False])
@pytest.mark.parametrize("target", ["h1", "h2"])
@pytest.mark.parametrize("pool", ["default", "thick", "ceph"])
@with_vm
async def test_vm_moves_to_another_pool_and_back(run, pool, target, is_running):
    await step(run, "AddPool", name="thick", volume_group="vg0")
    if pool == "ceph":
        await step(run, "add_shared_pools")
    if not is_running:
        await step(run, "StopVm", vm="db", force=True)
        await reboot(run, "h1")
    for name, node in ((pool, target), ("lun", "h1")):
        await step(run, "MigrateVm", vm="db", pool=name, **({"target": node} if target != "h1" else {}))
        assert (run.find_vm("db").disks[0].pool, run.find_vm("db").node) == (name, node)
        await until(run, lambda: not run.cluster.engine.rows("SELECT 1 FROM vm_leftover"))


@pytest.mark.parametrize(("cure", "fields"), [("RebootVm", {"force": True}), ("MigrateVm", {"target": "h2"})])
@with_vm
async def test_vm_that_has_moved_to_the_lun_on_its_own_node_waits_for_a_new_qemu(run, cure, fields):
    await step(run, "MigrateVm", vm="web", pool="lun")
    assert [run.find_vm(name).restart_needed for name in ("web", "db")] == [True, False]
    await step(run, cure, vm="web", **fields)
    assert not run.find_vm("web").restart_needed


@soak
@with_vm
async def test_vm_that_has_moved_to_the_lun_returns_to_a_snapshot_in_its_former_disk(run):
    await step(run, "CreateSnapshot", vm="web", name="first")
    await step(run, "MigrateVm", vm="web", pool="lun")
    await step(run, "StopVm", vm="web", force=True)
    await reboot(run, "h1")
    await step(run, "RevertSnapshot", vm="web", snapshot="first")
    assert run.find_vm("web").disks[0].pool == "lun"


@pytest.mark.parametrize("work", ["restore", "move", "migration"])
@with_vm
async def test_first_new_volume_stays_active_while_the_next_one_takes_long(run, work):
    await step(run, "add_destination", name="nas")
    await step(run, "AddDisk", vm="web", size_gb=1)
    await back_up(run, "web")
    await step(run, "StopVm", vm="web", force=True)
    action, fields, node = {
        "restore": ("RestoreBackup", {"backup": run.cluster.list("ListVmBackups")[0].id, "replace": True}, "h1"),
        "move": ("MigrateVm", {"vm": "web"}, "h1"),
        "migration": ("MigrateVm", {"vm": "web", "target": "h2"}, "h2"),
    }[work]
    luns, filled, still_active = run.cluster.node(node).host.luns, [], []
    fill = luns.fill

    async def fill_slowly(spec):
        await asyncio.sleep(200 * len(filled))
        if filled:
            still_active.append(filled[0] in await luns.active_volumes(WWID))
        filled.append(spec.path)
        await fill(spec)

    with patch.object(luns, "fill", fill_slowly):
        await step(run, action, pool="lun", **fields)
    assert (still_active, [disk.path for disk in run.find_vm("web").disks]) == ([True], filled)


@soak
@with_vm
async def test_stopped_vm_is_backed_up_exported_and_made_an_image_while_its_volume_is_inactive(run):
    await step(run, "add_destination", name="nas")
    await step(run, "StopVm", vm="db", force=True)
    await reboot(run, "h1")
    assert list((await back_up(run, "db")).disks.values()) == contents(run)
    await reboot(run, "h1")
    await step(run, "ExportVm", vm="db", type="ova")
    await reboot(run, "h1")
    await step(run, "CreateImage", vm="db", name="template")


@soak
@with_vm
async def test_vm_is_hibernated_and_continues_after_a_boot_of_its_host(run):
    await step(run, "HibernateVm", vm="db")
    await reboot(run, "h1")
    await step(run, "StartVm", vm="db")
    assert run.find_vm("db").state == "running"


@soak
@with_vm
async def test_import_that_waits_continues_after_a_boot_of_its_host(run):
    source = run.world.source_host
    source.is_running = True
    assert await run.do("StartImport", **SOURCE, name="old", pool="lun", node="h2") == ""
    await until(run, lambda: run.cluster.list("ListImports")[0].state == "waiting")
    await run.do("cut_power", node="h2", seconds=3)
    run.cluster.node("h2").start()
    source.markers, source.is_running = ["changed/0", "changed/1"], False
    run.markers.note_import(run.find_vm("old").id, source.markers)
    await step(run, "FinishImport", name="old", password=SOURCE["password"])
    assert {disk.pool for disk in run.find_vm("old").disks} == {"lun"}


@with_vm
async def test_what_needs_snapshots_is_refused_as_on_thick_lvm(run):
    await step(run, "add_destination", name="nas")
    await back_up(run, "db")
    backup = run.cluster.list("ListVmBackups")[0].id
    assert await run.do("CreateSnapshot", vm="db", name="first") == "snapshot-unsupported"
    assert await run.do("CloneVm", vm="db", name="copy") == "vm-running"
    assert await run.do("RestoreBackup", backup=backup, name="early", live=True) == "live-restore-refused"
    assert run.cluster.engine.rows("SELECT full_copy FROM vm_disk WHERE path GLOB '/dev/*'") == [{"full_copy": 1}]


@with_vm
async def test_vm_passes_the_drills_that_need_no_copy(run):
    await run.do("ArmHa")
    await step(run, "PrepareVm", vm="db", target="h2")
    for depth in ("switch", "check"):
        await step(run, "StartDrill", vm="db", depth=depth)
    for depth in ("boot", "compare"):
        assert await run.do("StartDrill", vm="db", depth=depth) == "drill-failed"
        assert run.last_hint.endswith("--depth switch")
    assert results(run) == {"check": "passed", "switch": "passed"}


@soak
@with_vm
async def test_team_uses_the_pool_when_it_is_offered_and_within_its_quota(run):
    await step(run, "add_destination", name="nas")
    team, fields = await Team.create(run), CART | {"name": "till", "pool": "lun"}
    assert "lun" in await team.lacks("CreateVm", **fields)
    await team.offer(pools="lun")
    await team.do("CreateVm", **fields)
    assert await run.do("SetQuota", project="shop", disk_gb=3) == ""
    await team.do("AddDisk", vm="till", size_gb=1)
    assert (await team.refusal("AddDisk", vm="till", size_gb=1)).code == "quota-exceeded"
    assert [disk.pool for disk in run.find_vm("till").disks] == ["lun", "lun"]


@soak
@with_vm
async def test_host_that_joins_takes_vms_on_the_lun(run):
    await run.do("set_up_host")
    await step(run, "join_host")
    # Until the new node has reported its processor, a running guest is refused with "try again in a moment".
    await until(run, lambda: host_processor(run.cluster.engine.reader, run.cluster.node("h4").id), seconds=2)
    await step(run, "MigrateVm", vm="db", target="h4")
    await step(run, "AddDisk", vm="db", size_gb=1)
    assert await nodes_with(run, run.find_vm("db").disks[1].path) == ["h4"]


@soak
def test_host_brings_its_lun_and_its_running_vm_into_a_cluster():
    async def sequence(run):
        await run.do("set_up_host")
        await step(run, "add_lun_pool")
        await step(run, "upload_image", node="h3", name="debian")
        await step(run, "CreateVm", name="db", image="debian", node="h3", pool="lun", memory_mb=512)
        await run.do("join_host")
        await run.do("wait", seconds=30)
        await ask(run, "ClaimPool", "lun")
        await run.settle()
        await step(run, "MigrateVm", vm="db", target="h2")
        assert (run.find_vm("db").state, failed(run)) == ("running", [])

    run_sequence(sequence)


@soak
def test_lost_vm_returns_with_its_disks_after_a_restore_of_the_center(monkeypatch):
    monkeypatch.setattr("girginosvm.features.cluster.node.placement.REPORT_TIMEOUT_MS", 10**9)

    async def sequence(run):
        await step(run, "add_lun_pool")
        await step(run, "CreateVm", name="db", image="linux", node="h2", pool="lun", memory_mb=512)
        archive = back_up_center(run)
        await step(run, "AddDisk", vm="db", size_gb=1)
        saved = contents(run)
        await restore_without_h2(run, archive, "lun")
        await run.do("wait", seconds=130)
        assert await restore_all(run) == []
        assert (run.find_vm("db").state, contents(run)) == ("running", saved)

    run_sequence(sequence, settles=False)

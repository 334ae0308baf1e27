"""Storage pools on LVM: how they are added, which nodes use them, and what disks VMs get there."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.errors import Conflict, HostError, Invalid, ResourceExhausted
from girginosvm.core.parsing.units import GIB
from girginosvm.features.storage.image.commands import RemoveImage
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.storage.pool.queries import ListPools
from girginosvm.features.storage.pool.reconciler import StorageReconciler
from girginosvm.features.storage.pool.service import pool_directories
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import add_pool, create_vm, find_pool


@pytest.mark.parametrize(
    ("fields", "wrong"),
    [
        ({}, "/path"),
        ({"path": "/srv/fast", "volume_group": "vg0"}, "/path"),
        ({"thin_pool": "tp0"}, "/path"),
        ({"path": "/srv/fast", "thin_pool": "tp0"}, "/volume_group"),
    ],
)
def test_pool_needs_one_place(fields: dict[str, str], wrong: str) -> None:
    with pytest.raises(Invalid) as refused:
        AddPool(name="fast", **fields).validate()
    assert (refused.value.code, refused.value.field_errors[0].pointer) == ("pool-location", wrong)


def test_list_shows_the_kind_of_each_pool(engine: Engine) -> None:
    engine.furnish()
    engine.run(AddPool(name="thick", volume_group="vg0"))
    engine.run(AddPool(name="thin", volume_group="vg0", thin_pool="tp0"))
    pools = ListPools(sort="kind").fetch(engine.reader).items
    assert [(pool.name, pool.kind, pool.path) for pool in pools] == [
        ("default", "directory", "/var/lib/girginosvm/storage"),
        ("thick", "lvm", "/dev/vg0"),
        ("thin", "lvm-thin", "/dev/vg0/tp0"),
    ]
    assert [pool.name for pool in ListPools(filter="kind=lvm").fetch(engine.reader).items] == ["thick"]


def test_cluster_at_level_1_has_no_pools_on_lvm() -> None:
    engine = Engine(level=1)
    engine.furnish()
    with pytest.raises(Conflict) as refused:
        engine.run(AddPool(name="fast", volume_group="vg0"))
    assert refused.value.code == "level-low"
    engine.close()


@pytest.mark.parametrize(
    ("group", "advice"),
    [("other", "create it with vgcreate"), ("gvm-fast", "add a disk with girginosvm storage pool extend")],
)
async def test_node_without_the_volume_group_gets_no_vms(
    engine: Engine, tmp_path: Path, group: str, advice: str
) -> None:
    engine.furnish()
    harness = ReconcilerHarness(engine, tmp_path)
    async with harness.run_reconcilers(StorageReconciler(harness.context)):
        harness.run(AddPool(name="fast", volume_group=group))
        sql = "SELECT problem FROM pool_found WHERE pool = ?"
        row = await harness.wait_for(lambda: harness.row(sql, find_pool(engine, "fast")), "a report")
    assert row["problem"] == f"volume group {group} does not exist on this node; {advice}"
    assert pool_directories(engine.reader, NODE) == ("/var/lib/girginosvm/storage",)
    with pytest.raises(HostError, match=f"volume group {group} does not exist"):
        create_vm(engine, "web", pool=find_pool(engine, "fast"))


async def test_pools_of_one_volume_group_report_their_own_space(engine: Engine, tmp_path: Path) -> None:
    engine.furnish()
    engine.run(AddPool(name="thick", volume_group="vg0"))
    engine.run(AddPool(name="thin", volume_group="vg0", thin_pool="tp0"))
    harness = ReconcilerHarness(engine, tmp_path)
    async with harness.run_reconcilers(StorageReconciler(harness.context)):
        sql = "SELECT 1 FROM pool_found WHERE filesystem LIKE '/dev/%'"
        await harness.wait_for(lambda: len(engine.rows(sql)) == 2, "both reports")
    create_vm(engine, "a", pool=find_pool(engine, "thick"), disk_gb=900)
    create_vm(engine, "b", pool=find_pool(engine, "thin"), disk_gb=900)
    with pytest.raises(ResourceExhausted):
        create_vm(engine, "c", pool=find_pool(engine, "thin"), disk_gb=100)


@pytest.mark.parametrize(("thin_pool", "pool"), [("", "/dev/vg0"), ("tp0", "/dev/vg0/tp0")])
def test_vm_gets_a_raw_copy_of_its_image(engine: Engine, thin_pool: str, pool: str) -> None:
    image = engine.furnish()
    engine.run(AddPool(name="fast", volume_group="vg0", thin_pool=thin_pool))
    add_pool(engine, NODE, pool="fast", filesystem=pool)
    vm: dict[str, Any] = create_vm(engine, "web", image=image, pool=find_pool(engine, "fast"), disk_gb=2)
    (disk,) = engine.rows("SELECT path, format, full_copy, size_bytes FROM vm_disk")
    assert disk == {"path": f"/dev/vg0/{vm['vm']}-0", "format": "raw", "full_copy": 1, "size_bytes": 2 * GIB}
    engine.run(ReportVm(vm=vm["vm"], node=NODE, state="running", observed_generation=1))
    engine.run(RemoveImage(image=image))  # nothing needs it any more

"""A pool offers its free space, less what the booked disks can still take. Nothing else counts as theirs."""

from pathlib import Path

import pytest

from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.storage.pool.commands import AddPool, ForgetDisk, ReportPool
from girginosvm.features.storage.pool.queries import ListDisks, ListPools
from girginosvm.features.storage.pool.reconciler import StorageReconciler
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import create_vm

CAPACITY = 1000 * GIB
RESERVE = CAPACITY // 20


class Node:
    """It has the pools ``default`` and ``second`` on one file system, and ``thick`` and ``thin`` on LVM."""

    def __init__(self, engine: Engine, root: Path) -> None:
        engine.furnish()
        self.engine, self._harness = engine, ReconcilerHarness(engine, root)
        self._reconciler = StorageReconciler(self._harness.context)
        self.pools = {
            "default": engine.rows("SELECT id FROM pool")[0]["id"],
            "second": engine.run(AddPool(name="second", path="/srv/second"))["pool"],
            "thick": engine.run(AddPool(name="thick", volume_group="vg0"))["pool"],
            "thin": engine.run(AddPool(name="thin", volume_group="vg0", thin_pool="tp0"))["pool"],
        }

    async def used(self, pool: str = "default") -> int:
        """The space that the pool does not offer after the next round, besides its reserve."""
        await run_round(self._reconciler)
        (row,) = ListPools(filter=f"name={pool}").fetch(self.engine.reader).items
        return CAPACITY - RESERVE - row.available_bytes["h1"]

    def write(self, path: str, allocated_bytes: int, pool: str = "") -> None:
        path = self._harness.context.host_path(path)
        sections = {"volumes": 10 * GIB, "allocated": allocated_bytes}
        for name, value in (sections | ({"thin_volumes": "/dev/vg0/tp0"} if pool == "thin" else {})).items():
            with self._harness.host.state.edit(name) as section:
                section[path] = value

    async def create_vm(self, allocated_bytes: int, pool: str = "default") -> tuple[str, str]:
        """Returns a running VM and the path of its disk, which has 10 GiB."""
        await self.used()
        vm = create_vm(self.engine, "web", disk_gb=10, pool=self.pools[pool])["vm"]
        self.engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
        path = self.engine.rows("SELECT path FROM vm_disk")[0]["path"]
        self.write(path, allocated_bytes, pool)
        return vm, path

    def delete_vm(self, vm: str) -> None:
        self.engine.run(DestroyVm(vm=vm, force=True))
        self.engine.run(ReportVm(vm=vm, node=NODE, state="gone", observed_generation=9))


@pytest.fixture
def node(engine: Engine, tmp_path: Path) -> Node:
    return Node(engine, tmp_path)


@pytest.mark.parametrize("pool", ["default", "thick", "thin"])
async def test_booked_disk_counts_once_and_a_forgotten_one_with_what_it_occupies(node: Node, pool: str) -> None:
    vm, _ = await node.create_vm(3 * GIB, pool)
    assert await node.used(pool) == 10 * GIB
    node.delete_vm(vm)
    assert await node.used(pool) == 10 * GIB
    node.engine.run(ForgetDisk(disk=ListDisks().fetch(node.engine.reader).items[0].id))
    assert await node.used(pool) == 3 * GIB


async def test_space_of_a_forgotten_disk_is_not_offered_before_the_next_report(node: Node) -> None:
    vm, _ = await node.create_vm(3 * GIB)
    node.delete_vm(vm)
    await node.used()
    node.engine.run(ForgetDisk(disk=ListDisks().fetch(node.engine.reader).items[0].id))
    (pool,) = ListPools(filter="name=default").fetch(node.engine.reader).items
    assert pool.available_bytes["h1"] == CAPACITY - RESERVE - 3 * GIB


async def test_late_report_about_a_forgotten_disk_offers_no_more_than_is_free(node: Node) -> None:
    sizes = {"capacity_bytes": CAPACITY, "free_bytes": CAPACITY - 3 * GIB, "allocated_bytes": 3 * GIB}
    node.engine.run(ReportPool(pool=node.pools["default"], node=NODE, **sizes))
    (pool,) = ListPools(filter="name=default").fetch(node.engine.reader).items
    assert pool.available_bytes["h1"] == CAPACITY - RESERVE - 3 * GIB


async def test_small_forgotten_disk_is_reported_too(node: Node) -> None:
    vm, path = await node.create_vm(GIB)
    await node.used()
    node.write(path, 100 * MIB)
    node.delete_vm(vm)
    await node.used()
    node.engine.run(ForgetDisk(disk=ListDisks().fetch(node.engine.reader).items[0].id))
    assert await node.used() == 100 * MIB


async def test_foreign_file_takes_space_from_all_pools_of_the_file_system(node: Node) -> None:
    await node.create_vm(3 * GIB)
    node.write("/srv/second/copy.qcow2", 4 * GIB)
    assert (await node.used(), await node.used("second")) == (14 * GIB, 14 * GIB)


async def test_snapshots_count_up_to_their_booking_and_not_in_a_retained_disk(node: Node) -> None:
    vm, path = await node.create_vm(8 * GIB)
    node.engine.run(CreateSnapshot(vm=vm, name="before"))
    task = node.engine.rows("SELECT created_index FROM vm_task")[0]["created_index"]
    result = {"consistency": "crash", "allocated_bytes": 8 * GIB}
    node.engine.run(ReportTask(vm=vm, node=NODE, task=task, result=result))
    node.write(path, 15 * GIB)
    assert await node.used() == 18 * GIB
    node.delete_vm(vm)
    assert await node.used() == 15 * GIB


async def test_new_disk_of_a_move_counts_once(node: Node) -> None:
    vm, _ = await node.create_vm(3 * GIB)
    node.engine.run(MigrateVm(vm=vm, pool=node.pools["second"]))
    node.write(f"/srv/second/{vm}-0-2.qcow2", 2 * GIB)
    assert await node.used() == 20 * GIB

"""The space of a shared pool counts once, and reports change only what they may."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.parsing.units import GIB
from girginosvm.features.administration.join.conflicts import find_pool_conflict
from girginosvm.features.cluster.membership.responses import ImportedPool
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.storage.pool.commands import ImportDisk
from girginosvm.features.storage.pool.overcommit_commands import SetPoolOvercommit
from girginosvm.features.storage.pool.queries import ShowPool
from girginosvm.features.storage.shared_pool import service
from girginosvm.features.storage.shared_pool.commands import StorePoolClaim
from girginosvm.features.storage.shared_pool.reports import ReportPoolSurvey, ReportSharedPool
from girginosvm.features.vm.vm.commands import CreateVm
from tests.support.feature_engine import FACTS, Engine
from tests.support.shared_pools import add_shared_pool, report_shared_pool


@pytest.fixture
def pool(engine):
    engine.furnish()
    engine.run(ReportNode(node="n2", name="h2", facts=FACTS), node="n2")
    return add_shared_pool(engine, free_gb=100)


def create(engine, pool, node, disk_gb):
    image, network = (engine.rows(f"SELECT id FROM {table}")[0]["id"] for table in ("image", "network"))
    engine.run(CreateVm(name=f"on-{node}", image=image, network=network, pool=pool, node=node, disk_gb=disk_gb))


def show(engine, pool):
    return ShowPool(pool=pool).fetch(engine.reader)


def test_disk_takes_its_space_from_all_nodes_unless_the_pool_is_overcommitted(engine, pool):
    create(engine, pool, "n1", 60)
    shown = show(engine, pool)
    assert (shown.capacity_bytes, shown.free_bytes, shown.booked_bytes) == (100 * GIB, 100 * GIB, 60 * GIB)
    assert shown.available_bytes == {"h1": 35 * GIB, "h2": 35 * GIB}
    with pytest.raises(Problem) as caught:
        create(engine, pool, "n2", 60)
    assert caught.value.code == "pool-full"
    engine.run(SetPoolOvercommit(pool=pool, percent=200))
    create(engine, pool, "n2", 60)


def test_data_of_a_booked_disk_does_not_count_twice(engine, pool):
    create(engine, pool, "n1", 60)
    report_shared_pool(engine, pool, "n1", free_gb=100, free_bytes=80 * GIB)
    engine.run(ReportPoolSurvey(pool=pool, node="n1", allocated_bytes=20 * GIB))
    assert show(engine, pool).available_bytes == {"h1": 35 * GIB, "h2": 35 * GIB}


def test_pool_that_the_storage_calls_full_offers_nothing(engine, pool):
    report_shared_pool(engine, pool, "n1", is_full=True)
    assert (show(engine, pool).health, show(engine, pool).largest_disk_bytes) == ("error", 0)


def test_node_that_has_lost_the_pool_keeps_the_time_of_that_and_gets_no_vm(engine, pool):
    report_shared_pool(engine, pool, "n2", problem="no answer")
    lost_at_ms = engine.now_ms
    report_shared_pool(engine, pool, "n2", problem="still no answer")
    assert service.lost_at_ms(engine.reader, pool, "n2") == lost_at_ms
    with pytest.raises(Problem, match="still no answer"):
        create(engine, pool, "n2", 1)
    report_shared_pool(engine, pool, "n1", problem="no answer")
    assert (show(engine, pool).health, show(engine, pool).reached_by) == ("unknown", ())


def test_late_report_neither_ends_a_new_claim_nor_revives_an_old_one(engine, pool):
    foreign = ReportSharedPool(pool=pool, node="n1", revision=1, problem_code="pool-foreign")
    engine.run(foreign)
    report_shared_pool(engine, pool, "n2")
    assert service.reaching_nodes(engine.reader, pool) == ()
    with pytest.raises(Problem, match="changed meanwhile"):
        engine.run(StorePoolClaim(pool=pool, revision=1))
    engine.run(StorePoolClaim(pool=pool, revision=2))
    engine.run(foreign)
    assert service.fence_obstacle(engine.reader, pool) is None


def test_joining_node_cannot_bring_the_disk_of_a_vm_on_another_node_as_a_retained_one(engine, pool):
    create(engine, pool, "n1", 1)
    path = engine.rows("SELECT path FROM vm_disk")[0]["path"]
    with pytest.raises(Problem, match="is a disk of VM on-n1"):
        engine.run(
            ImportDisk(node="n2", path=path, pool="ceph", size_bytes=1, image="", vm_name="a", at_ms=1), node="n2"
        )


def test_pool_of_a_joining_node_needs_the_same_name_for_the_same_storage(engine, pool):
    assert find_pool_conflict(engine.reader, ImportedPool("ceph", "ceph:/vms")) == ""
    assert "differs" in find_pool_conflict(engine.reader, ImportedPool("ceph", "ceph:other/vms"))
    assert "same storage" in find_pool_conflict(engine.reader, ImportedPool("second", "ceph:/vms"))


def test_node_with_a_lun_joins_only_from_feature_level_5_on(engine):
    pool, older = ImportedPool("san", "lun:36001405a1b2c3d4e5f60718293a4b5c6"), Engine(level=4)
    refusal = find_pool_conflict(older.reader, pool)
    older.close()
    assert ("needs feature level 5" in refusal, find_pool_conflict(engine.reader, pool)) == (True, "")

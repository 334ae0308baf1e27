"""Overcommit counts wherever room is checked. Nodes have 16 GiB of memory, and pools 200 GiB."""

import pytest

from girginosvm.core.errors import Invalid, ResourceExhausted
from girginosvm.core.parsing.units import GIB
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.cluster.node.queries import ShowNode
from girginosvm.features.ha.failover.failover import DecideFailover
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.storage.pool.overcommit_commands import SetMemoryOvercommit, SetPoolOvercommit
from girginosvm.features.storage.pool.queries import ListPools
from girginosvm.features.vm.hardware.commands import ChangeVm
from tests.support.feature_engine import NODE
from tests.support.member_records import FIRST, SECOND
from tests.support.node_records import add_node, add_pool, create_cluster, create_vm, find_pool
from tests.support.numa_records import capabilities
from tests.support.replica_records import create_members, protect, run_vm
from tests.unit.features.replication.reserve.test_reserved_memory import reserve_of


def test_new_and_larger_vms_get_the_added_memory_of_this_node_and_no_more(engine):
    create_members(engine)
    engine.run(SetMemoryOvercommit(node=FIRST, percent=150))
    run_vm(engine, "a", memory_mb=12 * 1024)
    vm = run_vm(engine, "b", memory_mb=8 * 1024)
    with pytest.raises(ResourceExhausted):
        engine.run(ChangeVm(vm=vm, memory_mb=12 * 1024 + 1))
    engine.run(ChangeVm(vm=vm, memory_mb=12 * 1024))
    for node, memory_mb in ((FIRST, 64), (SECOND, 17 * 1024)):
        with pytest.raises(ResourceExhausted):
            create_vm(engine, "c", node=node, memory_mb=memory_mb)


@pytest.mark.parametrize(("percent", "missing_gib"), [(150, 0), (100, 8)])
def test_reserve_and_failover_follow_the_present_value(engine, percent, missing_gib):
    create_members(engine)
    engine.run(SetMemoryOvercommit(node=SECOND, percent=150))
    create_vm(engine, "other", node=SECOND, memory_mb=14 * 1024)
    vm = run_vm(engine, "db", memory_mb=10 * 1024)
    protect(engine, vm)
    engine.run(SetMemoryOvercommit(node=SECOND, percent=percent))
    assert reserve_of(engine) == (10, "node first", 0, missing_gib)
    engine.run(ReportReachability(node=FIRST, away=True))
    engine.ahead_ms += 20_000
    epoch = engine.reader.value("SELECT epoch FROM replica_set")
    command = DecideFailover(vm=vm, node=SECOND, epoch=epoch, disk="up-to-date", connected=False, lease_left_ms=0)
    assert (engine.run(command, node=SECOND)["action"] == "failover") == (not missing_gib)


def test_reserve_of_the_host_and_huge_pages_are_not_multiplied(engine):
    create_cluster(engine)
    offered = capabilities(huge_pages=64)
    add_node(engine, NODE, memory_gb=256, reserve_bytes=2 * GIB, capabilities=offered)
    engine.run(SetMemoryOvercommit(node=NODE, percent=200))
    shown, huge_gib = ShowNode(node=NODE).fetch(engine.reader), 64 * len(offered.host.numa_nodes)
    assert (shown.memory_mb, shown.memory_overcommit_mb) == (256 * 1024, (254 - huge_gib) * 1024)


def test_disks_get_the_added_space_only_while_the_pool_really_has_room(engine):
    def available_gib():
        return ListPools().fetch(engine.reader).items[0].largest_disk_bytes / GIB

    create_cluster(engine)
    add_pool(engine, NODE)
    create_vm(engine, "a", disk_gb=150)
    assert available_gib() == 40
    engine.run(SetPoolOvercommit(pool=find_pool(engine), percent=200))
    create_vm(engine, "b", disk_gb=150)
    assert available_gib() == 80
    add_pool(engine, NODE, free_bytes=30 * GIB, allocated_bytes=170 * GIB)
    assert available_gib() == 20
    with pytest.raises(ResourceExhausted):
        create_vm(engine, "c", disk_gb=21)


def test_thin_pool_is_overcommitted_and_a_volume_group_is_not(engine):
    create_cluster(engine)
    engine.run(AddPool(name="thin", volume_group="vg1", thin_pool="data"))
    engine.run(AddPool(name="thick", volume_group="vg0"))
    assert engine.run(SetPoolOvercommit(pool=find_pool(engine, "thin"), percent=200))["percent"] == 200
    with pytest.raises(Invalid, match="use a thin pool"):
        engine.run(SetPoolOvercommit(pool=find_pool(engine, "thick"), percent=200))

"""Each node keeps the memory free that it would need after one failure. Nodes have 16 GiB for VMs."""

import random

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.parsing.units import GIB
from girginosvm.features.cluster.node.commands import BeginMaintenance, CordonNode, ReportReachability, SetFailureDomain
from girginosvm.features.cluster.node.queries import ShowNode
from girginosvm.features.ha.failover.commands import CreateReplicas, UnprepareVm
from girginosvm.features.ha.failover.failover import DecideFailover
from girginosvm.features.replication.reserve.commands import SetReserve
from girginosvm.features.replication.reserve.queries import ListReserves
from girginosvm.features.replication.reserve.schema import RESERVES_SQL
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.evacuation import MoveVmAway
from girginosvm.features.vm.migration.evacuation_status import ShowEvacuation
from girginosvm.features.vm.migration.planning.target_choice import has_target
from girginosvm.features.vm.migration.reports import EndMigration
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import NODE
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.node_records import add_node, create_vm
from tests.support.numa_records import capabilities
from tests.support.replica_records import create_members, protect, replicate, report_vm, run_vm


@pytest.fixture(autouse=True)
def three_nodes(engine):
    create_members(engine)
    engine.run(CordonNode(node=NODE))


def standby_vm(engine, name, gib, node=FIRST, standby=SECOND):
    vm = run_vm(engine, name, node=node, memory_mb=gib * 1024)
    replicate(engine, vm, standby)
    return vm


def reserve_of(engine, node=SECOND):
    """Return the reserved GiB, for which failure, the free GiB, and the missing ones."""
    row = next(row for row in ListReserves().fetch(engine.reader).items if row.id == node)
    assert ShowNode(node=node).fetch(engine.reader).memory_failover_mb * 2**20 == row.reserved_bytes
    return row.reserved_bytes / GIB, row.reserved_for, row.free_bytes / GIB, row.missing_bytes / GIB


def test_node_reserves_the_largest_sum_of_one_node_or_domain(engine):
    for name, gib, node in (("a", 2, FIRST), ("b", 3, FIRST), ("c", 4, THIRD)):
        standby_vm(engine, name, gib, node)
    for node in (FIRST, THIRD):
        engine.run(SetFailureDomain(node=node, domain="rack1"))
    assert reserve_of(engine) == (5, "node first", 11, 0)
    engine.run(SetReserve(scope="domain"))
    assert reserve_of(engine) == (9, "domain rack1", 7, 0)
    engine.run(SetFailureDomain(node=SECOND, domain="rack1"))  # it would fail with them
    assert reserve_of(engine) == (5, "node first", 11, 0)
    engine.run(SetReserve(scope="none"))
    assert reserve_of(engine) == (0, "", 16, 0)
    assert engine.event_texts("cluster.reserve-set")[-1] == "no memory is reserved for failovers"


@pytest.mark.parametrize("change", ["create", "enlarge", "clone", "migrate"])
def test_other_vm_cannot_take_the_reserve_until_it_is_released(engine, change):
    standby_vm(engine, "db", 10)
    there, elsewhere = (run_vm(engine, f"on-{node[0]}", node=node, memory_mb=4096) for node in (SECOND, THIRD))
    engine.run(StopVm(vm=there))
    report_vm(engine, there, "stopped")
    run = {
        "create": lambda: create_vm(engine, "new", node=SECOND, memory_mb=4096),
        "enlarge": lambda: engine.run(ChangeVm(vm=there, memory_mb=8192)),
        "clone": lambda: engine.run(CloneVm(vm=there, name="copy", node=SECOND)),
        "migrate": lambda: engine.run(MigrateVm(vm=elsewhere, target=SECOND)),
    }[change]
    with pytest.raises(Problem, match=r"2 GiB (of )?free (memory )?beside 10 GiB reserved for failovers") as refusal:
        run()
    assert refusal.value.code == "memory-short"
    assert "ha status --reserves" in refusal.value.hint
    engine.run(SetReserve(scope="none"))
    run()


def test_vm_may_take_all_memory_beside_the_reserve_and_a_failover_the_rest(engine):
    vm = run_vm(engine, "db", memory_mb=10 * 1024)
    protect(engine, vm)
    create_vm(engine, "other", node=SECOND, memory_mb=6 * 1024)
    engine.run(ReportReachability(node=FIRST, away=True))
    engine.ahead_ms += 20_000
    epoch = engine.reader.value("SELECT epoch FROM replica_set")
    command = DecideFailover(vm=vm, node=SECOND, epoch=epoch, disk="up-to-date", connected=False, lease_left_ms=0)
    assert engine.run(command, node=SECOND)["action"] == "failover"
    assert (reserve_of(engine), reserve_of(engine, FIRST)) == ((0, "", 0, 0), (10, "node second", 6, 0))


def test_stopped_vm_keeps_its_reserve_so_that_it_can_always_start(engine):
    vm = standby_vm(engine, "db", 10)
    engine.run(StopVm(vm=vm))
    report_vm(engine, vm, "stopped")
    with pytest.raises(Problem, match="reserved for failovers"):
        create_vm(engine, "other", node=SECOND, memory_mb=7 * 1024)
    engine.run(StartVm(vm=vm))
    assert reserve_of(engine) == (10, "node first", 6, 0)


def test_copy_shares_the_reserve_with_vms_of_other_nodes_only(engine):
    create_vm(engine, "own", node=SECOND, memory_mb=6 * 1024)
    standby_vm(engine, "a", 8)
    standby_vm(engine, "b", 8, THIRD)
    vm = run_vm(engine, "c", memory_mb=3 * 1024)
    with pytest.raises(Problem, match="2 GiB free beside 8 GiB reserved for failovers, 3 GiB requested"):
        engine.run(CreateReplicas(vm=vm, target=SECOND, secret="sealed:1:x"))
    engine.run(CreateReplicas(vm=vm, secret="sealed:1:x"))
    assert reserve_of(engine, THIRD) == (3, "node first", 5, 0)


def test_vm_grows_only_as_far_as_its_standby_node_can_reserve(engine):
    vm = standby_vm(engine, "db", 4)
    create_vm(engine, "other", node=SECOND, memory_mb=10 * 1024)
    with pytest.raises(Problem, match=r"standby node second would have to reserve 7 GiB .* and has 6 GiB"):
        engine.run(ChangeVm(vm=vm, memory_mb=7 * 1024))
    assert get_vm(engine.reader, vm).memory_bytes == 4 * GIB
    engine.run(ChangeVm(vm=vm, memory_mb=6 * 1024))
    assert reserve_of(engine) == (6, "node first", 0, 0)


def test_vms_move_into_their_own_reserve_together_and_get_it_back_if_they_stay(engine):
    vms = [standby_vm(engine, name, 8) for name in "ab"]
    generation = get_vm(engine.reader, vms[0]).generation
    for vm in vms:
        engine.run(MigrateVm(vm=vm))
    assert reserve_of(engine) == (0, "", 0, 0)
    engine.run(EndMigration(vm=vms[0], node=FIRST, generation=generation, problem_code="x", problem="no"), node=FIRST)
    assert reserve_of(engine) == (8, "node first", 0, 0)


def test_vm_does_not_move_into_the_reserve_of_another_node_unless_that_replaces_a_failover(engine):
    vm, _ = standby_vm(engine, "a", 9), standby_vm(engine, "b", 9, THIRD)
    with pytest.raises(Problem, match="7 GiB free beside 9 GiB reserved"):
        engine.run(MigrateVm(vm=vm))
    row = get_vm(engine.reader, vm)
    assert (has_target(engine.reader, row), has_target(engine.reader, row, uses_reserve=True)) == (False, True)


def test_node_that_lacks_its_reserve_allows_changes_that_make_it_no_worse(engine):
    engine.run(SetReserve(scope="none"))
    vms = [standby_vm(engine, name, 6) for name in "ab"]
    create_vm(engine, "own", node=SECOND, memory_mb=8 * 1024)
    engine.run(SetReserve(scope="node"))
    assert reserve_of(engine) == (12, "node first", 0, 4)
    engine.run(ChangeVm(vm=vms[0], memory_mb=5 * 1024))
    engine.run(MigrateVm(vm=vms[1]))
    assert reserve_of(engine) == (5, "node first", 0, 3)


def test_huge_pages_are_not_reserved_a_second_time(engine):
    for node in (FIRST, SECOND):
        add_node(engine, node, memory_gb=256, capabilities=capabilities(huge_pages=64))
    engine.run(AddPlan(name="vds-large", vcpu=2, memory_mb=64 * 1024))
    replicate(engine, run_vm(engine, "db", plan="vds-large"))
    assert engine.reader.value("SELECT huge_bytes FROM vm_pinning WHERE node = ?", (SECOND,)) == 64 * GIB
    assert reserve_of(engine)[0] == 0


def test_stored_reserves_equal_computed_ones_after_random_changes(engine):
    draw, members = random.Random(1), (FIRST, SECOND, THIRD)
    vms = [standby_vm(engine, f"vm{n}", 1, *draw.sample(members, 2)) for n in range(8)]
    seen = set()
    for _ in range(60):
        vm, node = draw.choice(vms), draw.choice(members)
        commands = (
            *(SetFailureDomain(node=node, domain=domain) for domain in ("", "a", "b")),
            *(ChangeVm(vm=vm, memory_mb=size) for size in (512, 2048)),
            *(MigrateVm(vm=vm), UnprepareVm(vm=vm), DestroyVm(vm=vm, force=True)),
        )
        try:
            engine.run(draw.choice(commands))
        except Problem:
            continue
        stored = engine.rows("SELECT * FROM node_reserve ORDER BY node")
        assert stored == engine.rows(RESERVES_SQL.format(condition="true") + " ORDER BY node")
        seen.add(str(stored))
    assert len(seen) > 5


def test_evacuation_says_which_vms_the_reserve_for_another_node_keeps_back(engine):
    vms = [standby_vm(engine, name, 4) for name in "abc"]
    standby_vm(engine, "other", 6, THIRD)
    create_vm(engine, "own", node=SECOND, memory_mb=4096)
    engine.run(BeginMaintenance(node=FIRST))
    items = ShowEvacuation(node=FIRST).fetch(engine.reader).items
    assert sorted(item.state for item in items) == ["stays", "stays", "waiting"]
    assert all("reserved for failovers" in item.detail for item in items if item.state == "stays")
    engine.run(MoveVmAway(vm=vms[0], node=FIRST), node=FIRST)
    with pytest.raises(Problem, match="2 GiB free beside 6 GiB reserved"):
        engine.run(MoveVmAway(vm=vms[1], node=FIRST), node=FIRST)

"""How a VM on a shared pool gets, changes and loses its standby node, and when that takes it over."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.node_control import RaftView
from girginosvm.features.administration.update.facts import load_facts
from girginosvm.features.cluster.node.commands import CordonNode, ReportReachability, SetFailureDomain
from girginosvm.features.cluster.node.reserved_memory import reserved_by_node
from girginosvm.features.ha.failover.commands import UnprepareVm
from girginosvm.features.ha.failover.facts import load_vm
from girginosvm.features.ha.failover.queries import protection_of
from girginosvm.features.ha.planned_move.failback_commands import FailBack
from girginosvm.features.ha.planned_move.lost_devices_commands import ReportLostUplinks
from girginosvm.features.ha.shared_standby.commands import PromoteVm, ReplaceStandby
from girginosvm.features.network.network.commands import ReportNetwork
from girginosvm.features.replication.protection.commands import ReportProtected, ReportUnprotected
from girginosvm.features.replication.replica.queries import ListReplicas
from girginosvm.features.replication.reserve.commands import SetReserve
from girginosvm.features.replication.shared_disks.load_desired import load_parts
from girginosvm.features.storage.shared_pool.records import FenceProof
from girginosvm.features.vm.hardware.disks import AddDisk
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, EndMigration, ReportTargetReady
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import NODE
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.node_records import add_node, create_vm
from tests.support.replica_records import create_members, run_vm
from tests.support.shared_failover import ask_for_failover, protect_shared, report_part
from tests.support.shared_pools import NFS, add_shared_pool


@pytest.fixture
def pool(engine):
    create_members(engine)
    engine.run(CordonNode(node=NODE))
    return add_shared_pool(engine)


@pytest.fixture
def vm(engine, pool):
    vm = run_vm(engine, "web", pool=pool)
    protect_shared(engine, vm, SECOND)
    return vm


def replace(engine, vm, node=FIRST):
    engine.run(ReplaceStandby(vm=vm, node=node), node=node)
    return load_vm(engine.reader, vm).standby


def lose_pool(engine, vm, node):
    report_part(engine, vm, node, problem_code="pool-unavailable", problem="no answer")


def reasons(engine, vm):
    return [reason.code for reason in protection_of(engine.reader, vm).messages]


def test_prepared_vm_has_reserved_memory_and_no_copy(engine, vm):
    item = protection_of(engine.reader, vm)
    assert (item.state, item.standby, item.shared_pools) == ("protected", "second", ["ceph"])
    assert reserved_by_node(engine.reader) == {SECOND: get_vm(engine.reader, vm).memory_bytes}
    assert ListReplicas().fetch(engine.reader).items == []
    assert engine.rows("SELECT kind FROM operation WHERE subject_id = ? AND state <> 'done'", vm) == []


def test_unprepared_vm_is_forgotten_when_both_nodes_have_left(engine, vm):
    epoch = load_vm(engine.reader, vm).epoch
    engine.run(UnprepareVm(vm=vm))
    assert not load_vm(engine.reader, vm).protected
    assert not report_part(engine, vm, FIRST, has_left=True, epoch=epoch)
    for node in (FIRST, SECOND):
        report_part(engine, vm, node, has_left=True)
    assert not load_vm(engine.reader, vm).prepared
    assert reserved_by_node(engine.reader) == {}


@pytest.mark.parametrize(
    "fault",
    [
        lambda engine, vm: engine.run(ReportReachability(node=SECOND, away=True)),
        lambda engine, vm: engine.run(CordonNode(node=SECOND)),
        lambda engine, vm: lose_pool(engine, vm, SECOND),
    ],
    ids=["unreachable", "cordoned", "without the pool"],
)
def test_useless_standby_node_is_replaced_only_by_the_node_of_the_vm(engine, vm, fault):
    assert replace(engine, vm) == SECOND
    fault(engine, vm)
    assert replace(engine, vm, THIRD) == SECOND
    assert replace(engine, vm) == THIRD
    assert not load_vm(engine.reader, vm).protected
    assert list(reserved_by_node(engine.reader)) == [THIRD]


def test_standby_node_leaves_the_failure_domain_unless_a_user_has_named_it(engine, pool, vm):
    other = run_vm(engine, "other", node=THIRD, pool=pool)
    protect_shared(engine, other)
    before = load_vm(engine.reader, other).standby
    for node in (FIRST, SECOND):
        engine.run(SetFailureDomain(node=node, domain="rack1"))
    assert replace(engine, vm) == SECOND
    for node in (THIRD, before):
        engine.run(SetFailureDomain(node=node, domain="rack2"))
    assert {before, replace(engine, other, THIRD)} == {FIRST, SECOND}


def test_vm_is_taken_for_its_storage_only_if_its_node_alone_lacks_it(engine, vm):
    assert ask_for_failover(engine, vm, rule="storage") == "none"
    lose_pool(engine, vm, FIRST)
    assert ask_for_failover(engine, vm, rule="storage", disk="missing") == "hold"
    assert ask_for_failover(engine, vm, rule="storage") == "failover"


def test_failure_of_both_nodes_waits_for_a_user(engine, vm):
    with pytest.raises(Problem, match="which is online"):
        engine.run(PromoteVm(vm=vm))
    for node in (FIRST, SECOND):
        engine.run(ReportReachability(node=node, away=True))
    assert reasons(engine, vm) == ["ha.standby-unreachable", "ha.may-have-network"]
    engine.run(PromoteVm(vm=vm))
    (part,) = load_parts(engine.reader, THIRD)
    assert (part.has_vm, part.awaits_opening, part.other_may_grant) == (True, True, False)


def test_third_node_waits_for_the_last_grant_of_a_standby_node_that_is_online(engine, vm):
    engine.run(ReportReachability(node=FIRST, away=True))
    engine.run(PromoteVm(vm=vm, node=THIRD))
    assert load_parts(engine.reader, THIRD)[0].other_may_grant
    assert load_parts(engine.reader, SECOND)[0].is_awaited_grantor
    report_part(engine, vm, SECOND, has_left=True)
    assert not load_parts(engine.reader, THIRD)[0].other_may_grant


def test_vm_can_return_to_a_failed_node_that_was_replaced_as_its_standby(engine, vm):
    engine.run(ReportReachability(node=FIRST, away=True))
    assert ask_for_failover(engine, vm) == "failover"
    assert replace(engine, vm, SECOND) == FIRST
    report_part(engine, vm, SECOND, may_write=True, is_open=True)
    assert replace(engine, vm, SECOND) == THIRD
    engine.run(ReportReachability(node=FIRST, away=False))
    report_part(engine, vm, FIRST, has_left=True)
    assert engine.run(FailBack(node=FIRST))["vms"] == ["web"]


def test_protected_vm_keeps_its_standby_node_until_it_has_migrated(engine, vm):
    engine.run(MigrateVm(vm=vm, target=THIRD))
    row, generation = load_vm(engine.reader, vm), get_vm(engine.reader, vm).generation
    assert (row.standby, row.protected) == (SECOND, True)
    engine.run(ReportTargetReady(vm=vm, node=THIRD, generation=generation, port=49152), node=THIRD)
    engine.run(CompleteMigration(vm=vm, node=FIRST, generation=generation), node=FIRST)
    row = load_vm(engine.reader, vm)
    assert (row.node, row.standby, row.protected) == (THIRD, FIRST, False)


def test_failed_migration_leaves_the_protection_and_begins_a_new_epoch(engine, vm):
    """The time until an automatic failback begins again with each epoch."""
    before, generation = load_vm(engine.reader, vm), get_vm(engine.reader, vm).generation
    engine.run(MigrateVm(vm=vm, target=THIRD))
    engine.run(EndMigration(vm=vm, node=FIRST, generation=generation, problem_code="x", problem="x"), node=FIRST)
    row = load_vm(engine.reader, vm)
    assert (row.standby, row.protected, row.epoch) == (SECOND, True, before.epoch + 1)


def test_target_of_a_migration_becomes_the_standby_node_of_an_unprotected_vm(engine, vm):
    engine.run(ReportUnprotected(vm=vm, node=FIRST, connected=True), node=FIRST)
    engine.run(MigrateVm(vm=vm, target=THIRD))
    row = load_vm(engine.reader, vm)
    assert (row.standby, row.protected) == (THIRD, False)


def test_pool_without_a_proved_fence_gets_no_ha(engine, pool):
    vm = run_vm(engine, "web", pool=add_shared_pool(engine, "nas", NFS, proof=FenceProof(result="failed")))
    with pytest.raises(Problem, match="is not proved"):
        protect_shared(engine, vm)


def test_local_and_shared_disks_get_no_ha_together(engine, pool, vm):
    local = engine.reader.value("SELECT id FROM pool WHERE id <> ?", (pool,))
    with pytest.raises(Problem, match="would not cover a disk"):
        engine.run(AddDisk(vm=vm, pool=local, size_gb=1))
    mixed = run_vm(engine, "mixed", pool=local)
    engine.run(AddDisk(vm=mixed, pool=pool, size_gb=1))
    with pytest.raises(Problem, match="one fence must cover all"):
        protect_shared(engine, mixed)


def take_memory(engine, node, memory_mb=16_000):
    engine.run(SetReserve(scope="none"))
    create_vm(engine, f"big{node[0]}", node=node, memory_mb=memory_mb)


def break_network(engine, node):
    network = engine.reader.value("SELECT id FROM network")
    engine.run(ReportNetwork(network=network, node=node, problem="no uplink"), node=node)


def lose_uplink(engine, node):
    engine.run(ReportLostUplinks(node=node, bridges=(engine.reader.value("SELECT bridge FROM network"),)), node=node)


def remove_uefi(engine, node):
    add_node(engine, node, firmwares=("bios",))


@pytest.mark.parametrize("fault", [take_memory, break_network, lose_uplink, remove_uefi])
def test_standby_node_that_could_not_run_the_vm_is_replaced_only_by_one_that_could(engine, pool, fault):
    vm = run_vm(engine, "web", pool=pool, firmware="uefi")
    protect_shared(engine, vm, SECOND)
    fault(engine, SECOND)
    assert replace(engine, vm) == THIRD
    fault(engine, THIRD)
    assert replace(engine, vm) == THIRD


def test_vms_that_do_not_all_fit_are_spread_and_then_keep_their_standby_nodes(engine, pool):
    vms = sorted(run_vm(engine, name, pool=pool, memory_mb=4000) for name in "abc")
    for vm in vms:
        protect_shared(engine, vm, SECOND)
    for node in (SECOND, THIRD):
        take_memory(engine, node, 10_000)
    for _ in range(2):
        assert [replace(engine, vm) for vm in vms] == [SECOND, THIRD, SECOND]


def test_update_keeps_both_nodes_apart_and_waits_for_a_new_standby_node_and_a_failover(engine, vm):
    def facts():
        return load_facts(engine.reader, None, RaftView(leader=FIRST, voters=frozenset()), now_ms=engine.now_ms)

    assert {node.id: node.partners for node in facts().nodes if node.partners} == {FIRST: {SECOND}, SECOND: {FIRST}}
    engine.run(CordonNode(node=SECOND))
    assert (replace(engine, vm), facts().unprotected_vm) == (THIRD, "web")
    lose_pool(engine, vm, THIRD)
    assert facts().unprotected_vm == ""  # waiting would not help
    report_part(engine, vm, THIRD)
    assert facts().unprotected_vm == "web"
    engine.run(ReportProtected(vm=vm, node=FIRST, epoch=load_vm(engine.reader, vm).epoch), node=FIRST)
    assert (facts().unprotected_vm, facts().failing_over_vm) == ("", "")
    assert (ask_for_failover(engine, vm), facts().failing_over_vm) == ("failover", "web")


def test_standby_node_that_protects_the_vm_stays_although_it_was_silent_before(engine, vm):
    assert engine.run(ReplaceStandby(vm=vm, node=FIRST, silent=(SECOND,)), node=FIRST) == {"accepted": False}

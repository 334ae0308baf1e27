"""Which clients of a shared pool the log lets write, and when it fences and forgets them."""

from contextlib import closing

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.administration.join import export
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.node.commands import CordonNode, ReportReachability
from girginosvm.features.ha.shared_standby.commands import PromoteVm
from girginosvm.features.registry import REGISTRY
from girginosvm.features.replication.shared_disks.commands import (
    ClientKey,
    RecordClients,
    ReportClientsEnded,
    ReportFence,
)
from girginosvm.features.replication.shared_disks.records import awaited_clients
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportTargetReady
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import NODE, Engine
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.node_records import create_cluster
from tests.support.replica_records import create_members, report_vm, run_vm
from tests.support.shared_failover import ask_for_failover, protect_shared, record, report_fence
from tests.support.shared_pools import NFS, add_shared_pool


@pytest.fixture
def pool(engine):
    create_members(engine)
    engine.run(CordonNode(node=NODE))
    return add_shared_pool(engine)


@pytest.fixture
def vm(engine, pool):
    vm = run_vm(engine, "web", pool=pool)
    assert record(engine, FIRST, vm, pool, "old")
    return vm


def states(engine):
    return engine.reader.mapping("SELECT address, state FROM disk_client ORDER BY address")


def take_over(engine, vm):
    protect_shared(engine, vm, SECOND)
    assert ask_for_failover(engine, vm) == "failover"


def test_takeover_fences_the_guest_and_the_pool_process_before_a_new_client_is_accepted(engine, pool, vm):
    record(engine, FIRST, "", pool, "process")
    record(engine, FIRST, run_vm(engine, "other", pool=pool), pool, "other")
    take_over(engine, vm)
    assert states(engine) == {"old": "fencing", "process": "fencing", "other": "open"}
    for key in (ClientKey(vm, pool, "old"), ClientKey("", pool, "process")):
        engine.run(ReportFence(node=SECOND, clients=(key,), problem="no answer"), node=SECOND)
        assert not record(engine, SECOND, vm, pool, "new")
        engine.run(ReportFence(node=SECOND, clients=(key,)), node=SECOND)
    assert record(engine, SECOND, vm, pool, "new")


def test_former_node_records_no_further_client(engine, pool, vm):
    take_over(engine, vm)
    report_fence(engine, SECOND)
    with pytest.raises(Problem, match="is no longer on node first"):
        record(engine, FIRST, vm, pool, "late")


def test_fenced_client_stays_refused_when_its_vm_returns(engine, pool, vm):
    take_over(engine, vm)
    engine.run(ReportReachability(node=SECOND, away=True))
    engine.run(PromoteVm(vm=vm, node=FIRST))
    report_fence(engine, FIRST)
    with pytest.raises(Problem, match="was fenced"):
        record(engine, FIRST, vm, pool, "old")


def test_unrecorded_owner_of_a_lock_is_named(engine, pool, vm):
    with pytest.raises(Problem, match="client stranger of Ceph has locked"):
        record(engine, FIRST, vm, pool, "new", lock_owners=(ClientKey(vm, pool, "stranger"),))
    assert states(engine) == {"old": "open"}
    assert record(engine, FIRST, vm, pool, "new", lock_owners=(ClientKey(vm, pool, "old"),))


def test_fenced_client_is_forgotten_only_after_its_own_node_has_seen_its_end(engine, pool, vm):
    take_over(engine, vm)
    report_fence(engine, SECOND)
    keys = (ClientKey(vm, pool, "old"),)
    engine.run(ReportClientsEnded(node=SECOND, clients=keys, released=keys), node=SECOND)
    engine.run(ReportClientsEnded(node=FIRST, released=keys), node=FIRST)
    engine.run(ReportClientsEnded(node=FIRST, clients=keys), node=FIRST)
    assert states(engine) == {"old": "fenced"}
    engine.run(ReportClientsEnded(node=FIRST, released=keys), node=FIRST)
    assert states(engine) == {}


@pytest.mark.parametrize(("how", "left"), [("clients", {}), ("killed", {"old": "fencing"})])
def test_ended_client_is_fenced_only_if_it_was_killed(engine, pool, vm, how, left):
    engine.run(ReportClientsEnded(node=FIRST, **{how: (ClientKey(vm, pool, "old"),)}), node=FIRST)
    assert states(engine) == left


def test_live_migration_needs_no_fence(engine, pool, vm):
    engine.run(MigrateVm(vm=vm, target=THIRD))
    generation = get_vm(engine.reader, vm).generation
    engine.run(ReportTargetReady(vm=vm, node=THIRD, generation=generation, port=49152), node=THIRD)
    assert record(engine, THIRD, vm, pool, "new")
    engine.run(CompleteMigration(vm=vm, node=FIRST, generation=generation), node=FIRST)
    assert record(engine, THIRD, vm, pool, "new")
    assert states(engine) == {"old": "open", "new": "open"}


def test_handover_admits_no_guest_and_fences_what_has_not_ended(engine, pool, vm):
    protect_shared(engine, vm, SECOND)
    report_vm(engine, vm, "crashed")
    engine.run(MigrateVm(vm=vm, target=SECOND))
    with pytest.raises(Problem, match="is no longer on node first"):
        record(engine, FIRST, vm, pool, "late")
    engine.run(CompleteMigration(vm=vm, node=FIRST, generation=get_vm(engine.reader, vm).generation), node=FIRST)
    assert states(engine) == {"old": "fencing"}


def test_clients_of_a_lost_node_are_fenced_before_any_vm_can_use_their_disks(engine, pool, vm):
    other = run_vm(engine, "other", node=SECOND, pool=pool)
    engine.run(ReportReachability(node=FIRST, away=True))
    for row in engine.rows("SELECT id FROM node"):  # so that no node takes the VM, and its disk is retained
        engine.run(CordonNode(node=row["id"]))
    engine.run(RemoveMember(member=FIRST, lost=True))
    assert [client.address for client in awaited_clients(engine.reader, other)] == ["old"]


def test_vm_that_moves_from_a_lost_node_waits_for_the_fence(engine, vm):
    engine.run(ReportReachability(node=FIRST, away=True))
    assert len(engine.run(RemoveMember(member=FIRST, lost=True))["moved"]) == 1
    assert [client.address for client in awaited_clients(engine.reader, vm)] == ["old"]


def test_start_on_nfs_waits_for_the_locks_of_this_takeover(engine, pool):
    nfs = add_shared_pool(engine, "nas", NFS)
    vm = run_vm(engine, "web", pool=nfs)
    take_over(engine, vm)
    engine.run(ReportFence(node=SECOND, clients=(ClientKey(vm, nfs, FIRST, 99),)), node=SECOND)
    assert engine.run(RecordClients(node=SECOND, vm=vm), node=SECOND) == {"accepted": False}
    report_fence(engine, SECOND)
    assert engine.run(RecordClients(node=SECOND, vm=vm), node=SECOND) == {"accepted": True}
    assert states(engine) == {}


def test_joining_node_brings_the_clients_of_its_vms(engine):
    create_cluster(engine)
    pool = add_shared_pool(engine)
    vm = run_vm(engine, "web", node=NODE, pool=pool)
    record(engine, NODE, vm, pool, "old")
    with closing(Engine()) as other:
        other.ahead_ms = 1000  # so that it makes other IDs
        create_cluster(other)
        expected = {"vm": vm, "pool": add_shared_pool(other), "address": "old", "node": NODE, "state": "open"}
        other.run(*export.joining_vms(engine.reader, REGISTRY.holdings, NODE, str))
        assert other.rows("SELECT vm, pool, address, node, state FROM disk_client") == [expected]


def test_lock_on_the_disk_of_a_deleted_vm_holds_up_no_other_vm(engine, pool):
    nfs = add_shared_pool(engine, "nas", NFS)
    vm, other = run_vm(engine, "web", pool=nfs), run_vm(engine, "other", node=THIRD, pool=nfs)
    take_over(engine, vm)
    engine.run(DestroyVm(vm=vm, force=True))
    report_vm(engine, vm, "gone")
    assert (states(engine), engine.reader.column("SELECT id FROM vm ORDER BY id")) == ({FIRST: "fencing"}, [other])
    assert engine.run(RecordClients(node=THIRD, vm=other), node=THIRD) == {"accepted": True}

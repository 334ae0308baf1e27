"""The pool or the node to which a VM is moving has none of its disks yet, but it is in use."""

import pytest

from girginosvm.core.errors import InUse
from girginosvm.features.membership.removal import RemoveMember
from girginosvm.features.migration.commands import MigrateVm
from girginosvm.features.migration.reports import ReportTargetReady
from girginosvm.features.storage.commands import AddPool, RemovePool
from girginosvm.features.vm.reports import ReportVm
from tests.support.feature_engine import NODE
from tests.support.member_records import FIRST, SECOND, add_member
from tests.support.node_records import add_pool, create_cluster, create_vm, find_pool


@pytest.fixture
def vm(engine):
    create_cluster(engine)
    add_member(engine, FIRST, "m1")
    add_member(engine, SECOND, "m2")
    add_pool(engine, SECOND)
    vm = create_vm(engine, "web", node=NODE)["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    return vm


def begin_migration(engine, vm):
    operation = engine.run(MigrateVm(vm=vm, target=SECOND))["operation"]
    engine.run(ReportTargetReady(vm=vm, node=SECOND, generation=1, port=49152), node=SECOND)
    return operation


@pytest.mark.xfail(reason="only finished disks count as users of a pool", raises=pytest.fail.Exception)
def test_pool_cannot_be_removed_while_disks_move_into_it(engine, vm):
    engine.run(AddPool(name="new", path="/srv/new"))
    add_pool(engine, NODE, pool="new")
    pool = find_pool(engine, "new")
    engine.run(MigrateVm(vm=vm, pool=pool))
    with pytest.raises(InUse):
        engine.run(RemovePool(pool=pool))


@pytest.mark.xfail(reason="a VM that arrives does not count as a user of a node", raises=pytest.fail.Exception)
def test_node_cannot_be_removed_while_a_vm_moves_to_it(engine, vm):
    begin_migration(engine, vm)
    with pytest.raises(InUse):
        engine.run(RemoveMember(member=SECOND))


@pytest.mark.xfail(reason="the migration continues to a node that no longer exists", raises=AssertionError)
def test_migration_fails_when_its_target_is_removed_as_lost(engine, vm):
    operation = begin_migration(engine, vm)
    engine.run(RemoveMember(member=SECOND, lost=True))
    assert engine.rows("SELECT state FROM operation WHERE id = ?", operation) == [{"state": "failed"}]
    assert engine.rows("SELECT node FROM vm") == [{"node": NODE}]

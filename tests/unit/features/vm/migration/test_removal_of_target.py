"""The pool or the node to which a VM is moving has none of its disks yet, but it is in use."""

from contextlib import closing

import pytest

from girginosvm.core.errors import InUse
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.network.network.commands import RemoveNetwork
from girginosvm.features.storage.image.commands import RemoveImage
from girginosvm.features.storage.pool.commands import AddPool, RemovePool
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportLeftover, ReportTargetReady
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, Engine
from tests.support.member_records import FIRST, SECOND, add_member
from tests.support.node_records import add_pool, create_cluster, create_vm, find_pool


@pytest.fixture
def vm(engine):
    create_cluster(engine)
    add_member(engine, FIRST, "m1")
    add_member(engine, SECOND, "m2")
    add_pool(engine, SECOND)
    return running_vm(engine)


def running_vm(engine):
    vm = create_vm(engine, "web", node=NODE)["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    return vm


def begin_migration(engine, vm):
    operation = engine.run(MigrateVm(vm=vm, target=SECOND))["operation"]
    engine.run(ReportTargetReady(vm=vm, node=SECOND, generation=1, port=49152), node=SECOND)
    return operation


def move_into_new_pool(engine, vm):
    engine.run(AddPool(name="new", path="/srv/new"))
    add_pool(engine, NODE, pool="new")
    pool = find_pool(engine, "new")
    engine.run(MigrateVm(vm=vm, pool=pool))
    return pool


def test_pool_cannot_be_removed_while_disks_move_into_it(engine, vm):
    pool = move_into_new_pool(engine, vm)
    with pytest.raises(InUse):
        engine.run(RemovePool(pool=pool))


def test_node_cannot_be_removed_while_a_vm_moves_to_it(engine, vm):
    begin_migration(engine, vm)
    with pytest.raises(InUse):
        engine.run(RemoveMember(member=SECOND))


def test_migration_fails_when_its_target_is_removed_as_lost(engine, vm):
    operation = begin_migration(engine, vm)
    engine.run(RemoveMember(member=SECOND, lost=True))
    assert engine.rows("SELECT state FROM operation WHERE id = ?", operation) == [{"state": "failed"}]
    assert engine.rows("SELECT node FROM vm") == [{"node": NODE}]


def test_migration_fails_when_its_target_is_lost_with_the_vm_that_has_just_arrived(engine, vm):
    operation = begin_migration(engine, vm)
    engine.run(CompleteMigration(vm=vm, node=NODE, generation=1))
    engine.run(RemoveMember(member=SECOND, lost=True))
    assert engine.rows("SELECT state FROM operation WHERE id = ?", operation) == [{"state": "failed"}]


def test_source_cannot_be_removed_until_it_has_deleted_the_old_disks(engine):
    create_cluster(engine)
    for member, name in ((FIRST, "m1"), (SECOND, "m2")):
        add_member(engine, member, name)
        add_pool(engine, member)
    vm = create_vm(engine, "web", node=FIRST)["vm"]
    engine.run(ReportVm(vm=vm, node=FIRST, state="running", observed_generation=1), node=FIRST)
    begin_migration(engine, vm)
    engine.run(CompleteMigration(vm=vm, node=FIRST, generation=1), node=FIRST)
    with pytest.raises(InUse, match="it has not deleted the old disks of these moved VMs yet: web"):
        engine.run(RemoveMember(member=FIRST))
    engine.run(ReportLeftover(vm=vm, node=FIRST, generation=1), node=FIRST)
    engine.run(RemoveMember(member=FIRST))


def test_hint_of_a_network_in_use_has_its_name(engine, vm):
    with pytest.raises(InUse) as refused:
        engine.run(RemoveNetwork(network=engine.rows("SELECT id FROM network")[0]["id"]))
    assert refused.value.hint == "girginosvm vm list --filter network=default shows all of them"


def test_pool_can_be_removed_during_a_move_at_level_2():
    """Nodes of release 0.2.0 accept it, and all nodes of a cluster must agree."""
    with closing(Engine(level=2)) as engine:
        create_cluster(engine)
        pool = move_into_new_pool(engine, running_vm(engine))
        assert engine.run(RemovePool(pool=pool)) == {"pool": pool}


def test_pool_cannot_be_removed_while_it_has_the_old_disks_of_a_vm(engine, vm):
    move_into_new_pool(engine, vm)
    engine.run(ReportTargetReady(vm=vm, node=NODE, generation=1, port=49152))
    engine.run(CompleteMigration(vm=vm, node=NODE, generation=1))
    with pytest.raises(InUse, match="the old disks of these moved VMs still need it: web"):
        engine.run(RemovePool(pool=find_pool(engine)))
    engine.run(ReportLeftover(vm=vm, node=NODE, generation=1))
    engine.run(RemovePool(pool=find_pool(engine)))


def test_image_cannot_be_deleted_until_a_full_copy_of_it_is_made(engine):
    image = create_cluster(engine)
    vm = create_vm(engine, "web", full_copy=True)["vm"]
    with pytest.raises(InUse, match="these VMs are still being created from it: web"):
        engine.run(RemoveImage(image=image))
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    engine.run(RemoveImage(image=image))

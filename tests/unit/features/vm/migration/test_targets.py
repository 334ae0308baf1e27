"""The list of the nodes to which a VM could migrate agrees with what its migration does."""

import pytest

from girginosvm.core.errors import Conflict, Problem
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.previews.targets import ListMigrationTargets
from tests.support.node_records import add_node, add_pool, create_cluster, find_pool
from tests.support.replica_records import create_members, replicate, run_vm


def targets(engine, vm, **options):
    return [(node.name, node.code) for node in ListMigrationTargets(vm=vm, **options).fetch(engine.reader).items]


def test_suitable_nodes_come_first_and_others_have_the_code_of_a_migration(engine):
    create_cluster(engine, "n2", "n4")
    add_node(engine, "n3", memory_gb=4)
    add_pool(engine, "n3")
    run_vm(engine, "other", node="n2", memory_mb=2048)
    vm = run_vm(engine, "web", node="n1", memory_mb=8192)
    assert targets(engine, vm) == [("n4", ""), ("n2", ""), ("n3", "memory-short")]
    with pytest.raises(Problem) as refused:
        engine.run(MigrateVm(vm=vm, target="n3"))
    assert refused.value.code == "memory-short"
    assert engine.run(MigrateVm(vm=vm))["node"] == "n4"


def test_space_is_looked_for_in_the_target_pool(engine):
    create_cluster(engine, "n2", "n3")
    engine.run(AddPool(name="fast", path="/srv/fast"))
    add_pool(engine, "n2", pool="fast", free_gb=5)
    add_pool(engine, "n3", pool="fast")
    vm = run_vm(engine, "web", node="n1", disk_gb=20)
    assert targets(engine, vm) == [("n2", ""), ("n3", "")]
    assert targets(engine, vm, pool=find_pool(engine, "fast")) == [("n3", ""), ("n2", "pool-full")]


def test_replicated_vm_fits_only_on_its_standby_node_and_keeps_its_pool(engine):
    create_members(engine)
    vm = run_vm(engine, "web")
    replicate(engine, vm)
    assert dict(targets(engine, vm)) == {"second": "", "third": "elsewhere", "h1": "elsewhere"}
    with pytest.raises(Conflict) as refused:
        targets(engine, vm, pool=find_pool(engine))
    assert refused.value.code == "replica-elsewhere"

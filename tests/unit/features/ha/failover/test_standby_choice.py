"""Which of the suitable nodes becomes the standby node."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node.commands import CordonNode, SetFailureDomain
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.ha.failover.facts import load_vm
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.migration.commands import MigrateVm
from tests.support.feature_engine import NODE
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.node_records import add_node, create_vm
from tests.support.replica_records import create_members, replicate, run_vm


@pytest.fixture(autouse=True)
def three_nodes(engine):
    create_members(engine)
    engine.run(CordonNode(node=NODE))


def choose(engine, name, **fields):
    vm = run_vm(engine, name, **fields)
    engine.run(CreateReplicas(vm=vm, secret="sealed:1:x"))
    return load_vm(engine.reader, vm).standby


def test_standby_nodes_of_one_host_are_spread(engine):
    assert [choose(engine, name) for name in "abcd"] == [SECOND, THIRD, SECOND, THIRD]


def test_own_failure_domain_is_chosen_only_if_the_vm_would_not_fit_elsewhere(engine):
    for node, domain in ((FIRST, "rack1"), (SECOND, "rack1"), (THIRD, "rack2")):
        engine.run(SetFailureDomain(node=node, domain=domain))
    create_vm(engine, "large", node=THIRD, memory_mb=7168)
    assert [choose(engine, name, memory_mb=4096) for name in "abc"] == [THIRD, THIRD, SECOND]


def test_copies_of_a_group_go_to_different_nodes(engine):
    create_vm(engine, "large", node=THIRD, memory_mb=8192)
    group = {"anti_affinity": "lb", "anti_affinity_soft": True}
    assert [choose(engine, name, **group) for name in "ab"] == [SECOND, THIRD]


def test_vm_of_a_strict_group_does_not_migrate_to_the_standby_node_of_another(engine):
    replicate(engine, run_vm(engine, "db1", anti_affinity="db"))
    other = run_vm(engine, "db2", anti_affinity="db", node=THIRD)
    with pytest.raises(Problem, match="is the standby node of db1"):
        engine.run(MigrateVm(vm=other, target=SECOND))


def test_vm_migrates_to_the_standby_node_that_it_shares_with_another_of_its_group(engine):
    vms = [run_vm(engine, name, anti_affinity="db", node=node) for name, node in (("db1", FIRST), ("db2", THIRD))]
    for vm in vms:
        replicate(engine, vm)
    assert engine.run(MigrateVm(vm=vms[0]))["node"] == SECOND
    with pytest.raises(Problem, match="already has db1"):  # which is still on its way
        engine.run(MigrateVm(vm=vms[1]))


def test_firmware_that_the_standby_node_lacks_is_refused(engine):
    vm = run_vm(engine, "web")
    replicate(engine, vm)
    add_node(engine, SECOND, firmwares=("bios",))
    with pytest.raises(Problem, match=f"node {SECOND} has no UEFI firmware"):
        engine.run(ChangeVm(vm=vm, firmware="uefi"))


def test_standby_nodes_are_spread_also_if_one_has_much_more_memory(engine):
    add_node(engine, THIRD, memory_gb=256)
    assert [choose(engine, name) for name in "abcd"] == [THIRD, SECOND, THIRD, SECOND]

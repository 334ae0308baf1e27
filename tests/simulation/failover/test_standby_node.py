"""Which node gets the second copy of a VM's disks, what is booked there, and whether it can still run the VM later."""

from __future__ import annotations

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node.commands import SetFailureDomain
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.ha.failover.queries import DrillFailover
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import AddDisk
from girginosvm.features.vm.migration.commands import MigrateVm
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.feature_engine import NODE
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.node_records import add_node, add_pool, create_vm, find_pool


def drill(cluster, vm):
    return DrillFailover(vm=vm).fetch(cluster.engine.reader)


def standby_nodes(cluster):
    return {row["node"] for row in cluster.engine.rows("SELECT node FROM replica WHERE node <> ?", FIRST)}


def test_second_copy_goes_to_another_failure_domain():
    async def scenario(cluster):
        for node, domain in ((NODE, "rack1"), (FIRST, "rack1"), (SECOND, "rack1"), (THIRD, "rack2")):
            cluster.run(SetFailureDomain(node=node, domain=domain))
        vm = await cluster.create_vm(replicated=False)
        cluster.run(CreateReplicas(vm=vm, secret="secret"))
        assert standby_nodes(cluster) == {THIRD}

    simulate(scenario)


def test_vms_that_fit_on_no_single_node_get_different_standby_nodes():
    """Three VMs need 12 GiB. Of the other nodes, one has 11 GiB free, one 10 GiB, and one is full."""

    async def scenario(cluster):
        for node, memory_mb in ((SECOND, 5120), (THIRD, 6144), (NODE, 15360)):
            create_vm(cluster.engine, f"on-{node[0]}", node=node, memory_mb=memory_mb)
        cluster.is_idle = lambda: True  # two of these nodes have no agent, so their operations never end
        vms = [await cluster.create_vm(name, replicated=False, memory_mb=4096) for name in "abc"]
        await cluster.run_for(3)
        for vm in vms:
            cluster.run(CreateReplicas(vm=vm, secret="secret"))
        assert standby_nodes(cluster) == {SECOND, THIRD}

    simulate(scenario)


def test_failover_keeps_strict_group_apart_unless_the_drill_warns():
    async def scenario(cluster):
        vm = await cluster.create_vm("db1", anti_affinity="db")
        try:
            create_vm(cluster.engine, "db2", node=SECOND, anti_affinity="db")
        except Problem:
            return  # the refusal keeps them apart
        is_announced = bool(drill(cluster, vm).obstacles)
        cluster.first.lose_power()
        await cluster.run_for(40)
        assert is_announced or cluster.value("SELECT count(*) FROM vm WHERE node = ?", SECOND) == 1

    simulate(scenario)


def test_drill_promises_no_failover_to_node_that_lacks_the_firmware():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        add_node(cluster.engine, SECOND, firmwares=("bios",))
        try:
            cluster.run(ChangeVm(vm=vm, firmware="uefi"))
        except Problem:
            return  # the refusal keeps the promise true
        await cluster.run_for(5)
        assert not drill(cluster, vm).would_fail_over

    simulate(scenario)


def test_migration_to_standby_node_needs_no_more_space():
    """Fails if the migration is refused, or does not bring the VM to its standby node within 60 s, when the pool there
    has no room for a second copy of the disk."""

    async def scenario(cluster):
        vm = await cluster.create_vm(disk_gb=90)  # each pool has 190 GiB for VMs
        create_vm(cluster.engine, "other", node=SECOND, disk_gb=20, start=False)
        cluster.run(MigrateVm(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 60)

    simulate(scenario)


def test_replicated_disk_in_second_pool_stays_booked_there():
    async def scenario(cluster):
        vm = await cluster.create_vm(replicated=False)
        cluster.acknowledged.clear()  # the simulator does not copy the counter to new disks
        cluster.run(AddPool(name="fast", path="/srv/fast"))
        for node in (FIRST, SECOND):
            add_pool(cluster.engine, node, pool="fast")
        fast = find_pool(cluster.engine, "fast")
        cluster.run(AddDisk(vm=vm, size_gb=80, pool=fast))
        await cluster.run_for(5)
        cluster.run(CreateReplicas(vm=vm, target=SECOND, secret="secret"))
        await cluster.run_for(30)
        assert cluster.value("SELECT backing FROM replica_disk WHERE n = 1").startswith("/srv/fast/")
        assert cluster.value("SELECT booked_bytes >> 30 FROM pool_load WHERE pool = ? AND node = ?", fast, FIRST) == 80

    simulate(scenario)


def test_standby_node_that_has_lost_kvm_takes_the_vm_over_only_when_kvm_is_back():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        add_node(cluster.engine, SECOND, has_lost_kvm=True)
        assert "has lost KVM" in str(drill(cluster, vm).obstacles)
        cluster.first.lose_power()
        await cluster.run_for(30)
        assert cluster.value("SELECT node FROM vm") == FIRST
        add_node(cluster.engine, SECOND)
        await cluster.wait_until(lambda: cluster.value("SELECT node FROM vm") == SECOND)

    simulate(scenario)

"""The UEFI variables, the machine type and the serial log of a VM that comes to another node."""

from __future__ import annotations

import msgspec
import pytest

from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.ha.failover.commands import CreateReplicas, PromoteReplica, UnprepareVm
from girginosvm.features.ha.failover.queries import DrillFailover, ListProtections
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.hypervisor.fake.guest_state import NEW_FILE
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.feature_engine import FACTS
from tests.support.member_records import FIRST, SECOND
from tests.support.numa_records import capabilities


def report_nodes(cluster):
    facts = msgspec.structs.replace(FACTS, firmwares=("bios", "uefi"))
    for node, name in ((FIRST, "first"), (SECOND, "second")):
        cluster.run(ReportNode(node=node, name=name, facts=facts, capabilities=capabilities()), node)


async def create_vm(cluster, **options):
    report_nodes(cluster)
    return await cluster.create_vm(firmware="uefi", **options)


def files(node):
    return node.state.section("uefi_variables")


def kept_files(node, vm):
    return {path.suffix: path.read_text() for path in node._root.glob(f"var/lib/girginosvm/takeovers/{vm}/*/*")}


def warnings(cluster, vm):
    (status,) = ListProtections().fetch(cluster.engine.reader).items
    assert DrillFailover(vm=vm).fetch(cluster.engine.reader).warnings == [each.text for each in status.warnings]
    assert all(each.text in status.detail for each in status.warnings)
    return [each.code for each in status.warnings]


async def write(cluster, node, vm, variables):
    files(node)[vm] = variables
    await cluster.run_for(3)


async def fail_over(cluster, vm, old):
    """The old host returns, and the VM is protected again."""
    old.lose_power()
    await cluster.wait_until(lambda: cluster.other(old).domain(vm))
    old.start()
    await cluster.wait_until(lambda: cluster.is_protected(vm) and cluster.is_idle())


async def run(cluster, command):
    report_nodes(cluster)
    cluster.run(command)
    await cluster.wait_until(cluster.is_idle)


def test_variables_follow_a_failover_and_the_next_one():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        for old, variables in ((cluster.first, "entry"), (cluster.second, "entry and key")):
            await write(cluster, old, vm, variables)
            assert warnings(cluster, vm) == []
            await fail_over(cluster, vm, old)
            assert (files(cluster.other(old)), files(old)) == ({vm: variables}, {})

    simulate(scenario)


def test_variables_from_before_the_replication_follow_a_migration_and_a_failover():
    async def scenario(cluster):
        vm = await create_vm(cluster, replicated=False)
        await write(cluster, cluster.first, vm, "entry")
        assert not cluster.value("SELECT 1 FROM vm_uefi")
        del cluster.acknowledged[vm]  # the simulator does not copy the counter to the replicated disk
        await run(cluster, CreateReplicas(vm=vm, target=SECOND, secret="secret"))
        await cluster.run_for(5)
        await run(cluster, MigrateVm(vm=vm))
        assert files(cluster.second) == {vm: "entry"}
        await write(cluster, cluster.second, vm, "later")
        cluster.second.lose_power()
        await cluster.run_for(30)
        cluster.run(PromoteReplica(vm=vm))
        await cluster.wait_until(lambda: cluster.first.domain(vm))
        assert files(cluster.first) == {vm: "later"}

    simulate(scenario)


def test_old_host_keeps_unreported_variables_and_the_serial_log_until_the_vm_is_deleted():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        await write(cluster, cluster.first, vm, "reported")
        files(cluster.first)[vm] = "written at the last moment"
        (cluster.first._root / f"var/lib/girginosvm/serial/{vm}.log").write_text("kernel panic")
        await fail_over(cluster, vm, cluster.first)
        assert files(cluster.second) == {vm: "reported"}
        assert kept_files(cluster.first, vm) == {".fd": "written at the last moment", ".log": "kernel panic"}
        del cluster.acknowledged[vm]
        await run(cluster, DestroyVm(vm=vm, force=True, purge=True))
        await cluster.wait_until(lambda: not kept_files(cluster.first, vm))
        assert not cluster.value("SELECT 1 FROM vm_uefi")

    simulate(scenario)


def test_status_warns_while_the_variables_cannot_be_read():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        await write(cluster, cluster.first, vm, "entry")
        cluster.first.state.broken = ("firmware.read_variables",)
        await write(cluster, cluster.first, vm, "unreadable")
        assert warnings(cluster, vm) == ["ha.uefi-outdated"]
        await fail_over(cluster, vm, cluster.first)
        assert files(cluster.second) == {vm: "entry"}
        assert warnings(cluster, vm) == []

    simulate(scenario)


def test_guest_that_keeps_changing_its_variables_cannot_fill_the_log():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        for number in range(100):
            await write(cluster, cluster.first, vm, str(number))
        assert sum(step.endswith("ReportUefiVariables") for step in cluster.steps) < 25
        await write(cluster, cluster.first, vm, "last")
        assert warnings(cluster, vm) == ["ha.uefi-postponed"]
        await cluster.wait_until(lambda: not warnings(cluster, vm), 65)
        await fail_over(cluster, vm, cluster.first)
        assert files(cluster.second) == {vm: "last"}

    simulate(scenario)


def test_vm_that_is_reported_as_off_has_its_last_variables_in_the_log():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        await cluster.run_for(3)
        files(cluster.first)[vm] = "written at the shutdown"
        await run(cluster, StopVm(vm=vm, force=True))
        cluster.first.lose_power()
        await cluster.run_for(30)
        cluster.run(PromoteReplica(vm=vm))
        await cluster.wait_until(lambda: files(cluster.second))
        assert files(cluster.second) == {vm: "written at the shutdown"}

    simulate(scenario)


def test_vm_that_is_off_moves_to_its_standby_node_and_back_with_its_last_variables():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        for old, variables in ((cluster.first, "entry"), (cluster.second, "entry and key")):
            await cluster.run_for(3)
            files(old)[vm] = variables
            await run(cluster, StopVm(vm=vm, force=True))
            await run(cluster, MigrateVm(vm=vm))
            await run(cluster, StartVm(vm=vm))
            assert (files(cluster.other(old)), files(old)) == ({vm: variables}, {})

    simulate(scenario)


def test_stopped_vm_that_is_taken_over_gets_its_variables_although_the_agent_ends_after_its_definition():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        await write(cluster, cluster.first, vm, "entry")
        await run(cluster, StopVm(vm=vm, force=True))
        cluster.first.lose_power()
        await cluster.run_for(30)
        cluster.on_step = lambda: cluster.steps[-1].endswith("domains.define") and cluster.second.kill("agent")
        cluster.run(PromoteReplica(vm=vm))
        await cluster.wait_until(lambda: cluster.second.agent is None)
        cluster.on_step = lambda: None
        cluster.second.start()
        await cluster.run_for(10)
        assert files(cluster.second) == {vm: "entry"}

    simulate(scenario)


def test_change_of_secure_boot_resets_the_variables_in_the_log():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        await write(cluster, cluster.first, vm, "without keys")
        await run(cluster, StopVm(vm=vm, force=True))
        await run(cluster, ChangeVm(vm=vm, secure_boot=True))
        await run(cluster, StartVm(vm=vm))
        assert files(cluster.first) == {vm: NEW_FILE}

    simulate(scenario)


def test_variables_leave_the_log_with_the_replication():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        await write(cluster, cluster.first, vm, "entry")
        del cluster.acknowledged[vm]
        await run(cluster, UnprepareVm(vm=vm))
        await cluster.wait_until(lambda: not cluster.value("SELECT 1 FROM vm_uefi"))
        assert files(cluster.first) == {vm: "entry"}

    simulate(scenario)


@pytest.mark.parametrize("replicated", [False, True])
def test_guest_that_is_lost_before_it_continues_on_its_target_keeps_its_variables(replicated):
    """QEMU writes the variables that it has received only when the guest continues."""

    async def scenario(cluster):
        vm = await create_vm(cluster, replicated=replicated)
        await write(cluster, cluster.first, vm, "entry")
        cluster.on_step = lambda: cluster.steps[-1].endswith("CompleteMigration") and cluster.second.domains.kill(vm)
        await run(cluster, MigrateVm(vm=vm, target=SECOND))
        await cluster.wait_until(lambda: cluster.second.domain(vm))
        assert cluster.second.domain(vm)["reason"] == "booted"
        assert files(cluster.second) == {vm: "entry"}

    simulate(scenario)


def test_standby_node_uses_the_machine_type_of_the_vm():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        machine_type = cluster.first.domain(vm)["live"]["processor"]["machine_type"]
        cluster.second.state.section("processor")["machine_types"] = ("pc-q35-11.0", machine_type)
        await fail_over(cluster, vm, cluster.first)
        assert cluster.second.domain(vm)["live"]["processor"]["machine_type"] == machine_type

    simulate(scenario)

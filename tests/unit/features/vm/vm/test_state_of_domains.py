"""A domain outlives the row of its VM at a join, a recovery or a restore. What it has counted must not mislead."""

import msgspec
import pytest

from girginosvm.features.administration.join import export
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.hypervisor.libvirt.domain_xml import DomainMetadata
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import create_cluster, create_vm

# Why each value that is stored with a domain still fits when the VM has got a new row.
METADATA = {
    "generation": "a join brings it along, and an adoption continues it",
    "reboots": "the node lowers it to the number of requests; see the test below",
    "epoch": "nothing compares it",
    "addresses": "an adoption leases them, and each definition replaces them",
    "ended": "the database has no counterpart",
}


def test_each_value_that_a_domain_keeps_has_been_considered():
    """For a new one, add what makes it fit, and let the test below show that."""
    assert {field.name for field in msgspec.structs.fields(DomainMetadata)} == METADATA.keys()


def running(harness):
    reconcilers = (NetworkReconciler, FirewallReconciler, VmReconciler)
    return harness.run_reconcilers(*(each(harness.context) for each in reconcilers))


async def carry_out(harness, command):
    operation = harness.run(command)["operation"]
    await harness.wait_for(
        lambda: harness.row("SELECT 1 FROM operation WHERE id = ? AND state = 'done'", operation), "done"
    )


async def by_join(old, new, vm):
    new.engine.run(*export.joining_vms(old.engine.reader, REGISTRY.holdings, NODE, str))
    new.trigger()
    await new.wait_for(lambda: new.host.state.section("domains")[vm]["defined"]["reboots"] == 0, "its first round")


async def by_adoption(old, new, vm):
    await new.wait_for(lambda: new.row("SELECT 1 FROM vm_foreign"), "the domain")
    await carry_out(new, AdoptVm(vm=vm, name="web"))


@pytest.mark.parametrize("is_stopped", [False, True])
@pytest.mark.parametrize("arrive", [by_join, by_adoption])
async def test_vm_with_a_new_row_reboots_once_for_each_request(tmp_path, arrive, is_stopped):
    old = ReconcilerHarness(Engine(), tmp_path)
    create_cluster(old.engine)
    vm = create_vm(old.engine, "web")["vm"]
    async with running(old):
        await old.wait_for(lambda: old.row("SELECT 1 FROM vm_found WHERE generation > 0"), "the VM")
        for command in (RebootVm(vm=vm), RebootVm(vm=vm), *([StopVm(vm=vm, force=True)] if is_stopped else ())):
            await carry_out(old, command)
    new = ReconcilerHarness(Engine(), tmp_path)
    create_cluster(new.engine)

    def boots():
        return new.context.serial_log_path(vm).read_text().count("login:")

    before = boots()
    async with running(new):
        await arrive(old, new, vm)
        assert boots() == before
        for count, command in enumerate(
            (*([StartVm(vm=vm)] if is_stopped else ()), RebootVm(vm=vm), RebootVm(vm=vm)), 1
        ):
            await carry_out(new, command)
            assert boots() == before + count
    old.engine.close()
    new.engine.close()

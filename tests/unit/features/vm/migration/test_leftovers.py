"""What the source of a migration keeps of a VM that has left it."""

import pytest

from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.storage.pool.queries import ListDisks
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reconciler import MigrationReconciler
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportTargetReady
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.member_records import FIRST, SECOND, add_member
from tests.support.node_records import add_pool, create_cluster, create_vm


def move_vm(engine, tmp_path):
    """Migrate a VM. Returns its source, which has not deleted anything yet, and its id."""
    create_cluster(engine)
    add_member(engine, FIRST, "m1")
    add_member(engine, SECOND, "m2")
    add_pool(engine, SECOND)
    vm = create_vm(engine, "web", node="n1")["vm"]
    engine.run(ReportVm(vm=vm, node="n1", state="running", observed_generation=1))
    engine.run(MigrateVm(vm=vm, target=SECOND))
    engine.run(ReportTargetReady(vm=vm, node=SECOND, generation=1, port=49152), node=SECOND)
    engine.run(CompleteMigration(vm=vm, node="n1", generation=1))
    harness = ReconcilerHarness(engine, tmp_path)
    left = ObservedDomain(id=vm, name="web", managed=True, generation=1, power=PowerState.STOPPED, reason="migrated")
    FakeDomains(harness.host.state).add_domain(left)
    for section in ("uefi_variables", "tpms"):
        with harness.host.state.edit(section) as files:
            files[vm] = "keys"
    return harness, vm


async def delete_leftover(harness):
    assert harness.row("SELECT 1 FROM vm_leftover")
    async with harness.run_reconcilers(MigrationReconciler(harness.context)):
        await harness.wait_for(lambda: not harness.row("SELECT 1 FROM vm_leftover"), "the end of the deletion")


@pytest.mark.parametrize("is_target_lost", [True, False])
async def test_tpm_and_uefi_variables_are_kept_together_with_the_disks(engine, tmp_path, is_target_lost):
    harness, vm = move_vm(engine, tmp_path)
    if is_target_lost:
        engine.run(RemoveMember(member=SECOND, lost=True))
    else:
        engine.run(ReportVm(vm=vm, node=SECOND, state="running", observed_generation=2), node=SECOND)

    await delete_leftover(harness)
    assert await harness.host.domains.observe() == ()
    assert bool(ListDisks().fetch(engine.reader).items) == is_target_lost
    assert [vm in harness.host.state.section(name) for name in ("uefi_variables", "tpms")] == [is_target_lost] * 2


async def test_slow_source_retains_no_disk_of_vm_that_has_run_on_the_target_and_was_purged(engine, tmp_path):
    harness, vm = move_vm(engine, tmp_path)
    engine.run(ReportVm(vm=vm, node=SECOND, state="running", observed_generation=2), node=SECOND)
    engine.run(DestroyVm(vm=vm, force=True, purge=True))
    engine.run(ReportVm(vm=vm, node=SECOND, state="gone", observed_generation=3), node=SECOND)
    await delete_leftover(harness)
    assert not ListDisks().fetch(engine.reader).items

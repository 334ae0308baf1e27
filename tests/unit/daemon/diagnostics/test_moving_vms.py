"""The doctor does not take the domains of a VM that changes its node for second copies."""

from __future__ import annotations

from collections.abc import Callable
from unittest.mock import Mock

import pytest

from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.daemon.diagnostics.doctor import Doctor
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.ha.failover.commands import CreateReplicas, PromoteReplica
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, EndMigration, ReportLeftover, ReportTargetReady
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, SECOND
from tests.support.node_records import create_cluster, create_vm
from tests.support.replica_records import create_members, replicate, report_copy, run_vm

RUNNING, PAUSED, STOPPED = PowerState.RUNNING, PowerState.PAUSED, PowerState.STOPPED


@pytest.fixture
def engine():
    engine = Engine()
    yield engine
    engine.close()


@pytest.fixture
def vm(engine: Engine) -> str:
    create_cluster(engine, "n2", "n3")
    vm = create_vm(engine, "web", node="n1")["vm"]
    engine.run(ReportVm(vm=vm, node="n1", state="running", observed_generation=1))
    return vm


def begin_migration(engine: Engine, vm: str) -> None:
    engine.run(MigrateVm(vm=vm, target="n2"))
    engine.run(ReportTargetReady(vm=vm, node="n2", generation=1, port=49152), node="n2")


def complete_migration(engine: Engine, vm: str) -> None:
    engine.run(CompleteMigration(vm=vm, node="n1", generation=1))


async def is_reported(
    engine: Engine, vm: str, node: str, power: PowerState, meanwhile: Callable[[], None] = lambda: None
) -> bool:
    """Whether the doctor of ``node`` reports the VM's domain. ``meanwhile`` happens while libvirt is asked."""

    async def read(fetch):
        return fetch(engine.reader)

    async def observe():
        meanwhile()
        return (ObservedDomain(id=vm, name="web", managed=True, generation=1, power=power),)

    context = Mock(node=node, read=read, **{"host.domains.observe": observe, "settings.witness": False})
    doctor = Doctor(context, Mock(), Mock(), tls_context=Mock(), reconciler_errors=list)
    orphans = await doctor._find_orphan_domains()
    assert orphans is not None
    return bool(orphans)


@pytest.mark.parametrize("power", [PAUSED, RUNNING, STOPPED])
async def test_target_of_migration_has_no_orphan_but_a_third_node_has(engine, vm, power):
    begin_migration(engine, vm)
    assert [await is_reported(engine, vm, node, power) for node in ("n1", "n2", "n3")] == [False, False, True]


@pytest.mark.parametrize("node", ["n1", "n2"])
async def test_migration_that_ends_during_the_check_leaves_no_orphan(engine, vm, node):
    begin_migration(engine, vm)
    assert not await is_reported(engine, vm, node, RUNNING, lambda: complete_migration(engine, vm))


async def test_source_has_an_orphan_only_if_it_runs_or_outlives_the_clean_up(engine, vm):
    begin_migration(engine, vm)
    complete_migration(engine, vm)
    assert [await is_reported(engine, vm, "n1", power) for power in (STOPPED, PAUSED, RUNNING)] == [False, False, True]
    engine.run(ReportLeftover(vm=vm, node="n1", generation=1))
    assert await is_reported(engine, vm, "n1", STOPPED)


async def test_target_of_failed_migration_has_no_orphan_until_it_has_cleaned_up(engine, vm):
    begin_migration(engine, vm)
    engine.run(EndMigration(vm=vm, node="n1", generation=1, problem_code="x", problem="x"))
    assert not await is_reported(engine, vm, "n2", PAUSED)


async def test_vm_whose_disks_become_replicated_is_expected_on_its_own_node_only(engine, vm):
    engine.run(CreateReplicas(vm=vm, secret="sealed:1:x"))
    assert [await is_reported(engine, vm, node, RUNNING) for node in ("n1", "n2", "n3")] == [False, True, True]


async def test_failed_node_has_an_orphan_only_while_its_old_guest_runs(engine):
    create_members(engine)
    vm = run_vm(engine, "web")
    replicate(engine, vm)
    engine.run(ReportReachability(node=FIRST, away=True))
    report_copy(engine, vm, SECOND, connection="connecting")
    engine.run(PromoteReplica(vm=vm))
    assert not await is_reported(engine, vm, SECOND, RUNNING)
    assert [await is_reported(engine, vm, FIRST, power) for power in (STOPPED, RUNNING)] == [False, True]

"""Which VMs of a node move, which stay and why, and which return."""

from __future__ import annotations

from typing import Any

import pytest

from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.cluster.node.commands import BeginMaintenance, EndMaintenance
from girginosvm.features.vm.migration.commands import CancelMigration, MigrateVm
from girginosvm.features.vm.migration.evacuation import MoveVmAway
from girginosvm.features.vm.migration.evacuation_status import Evacuation, ShowEvacuation
from girginosvm.features.vm.migration.reports import CompleteMigration, EndMigration, ReportLeftover, ReportTargetReady
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.automatic_moves import next_moves
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import add_node, create_cluster, create_vm


@pytest.fixture
def two(engine: Engine) -> Engine:
    create_cluster(engine, "n2")
    return engine


def running_vm(engine: Engine, name: str, **fields: Any) -> str:
    vm = str(create_vm(engine, name, node=NODE, **fields)["vm"])
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    return vm


def evacuation(engine: Engine, *, preview: bool = False) -> Evacuation:
    return ShowEvacuation(node=NODE, preview=preview).fetch(engine.reader)


def states(status: Evacuation) -> dict[str, tuple[str, str]]:
    return {vm.name: (vm.state, vm.code) for vm in status.items}


def test_preview_counts_vms_that_fit_only_together_with_others(two: Engine) -> None:
    for name in ("a", "b", "c"):
        running_vm(two, name, memory_mb=5 * GIB // MIB)
    create_vm(two, "off", node=NODE, start=False)
    add_node(two, "n2", memory_gb=12)
    assert states(evacuation(two))["a"] == ("stays", "not-evacuated")
    status = evacuation(two, preview=True)
    assert sorted(states(status).values()) == [
        ("stays", "memory-short"),
        ("stays", "vm-off"),
        ("waiting", ""),
        ("waiting", ""),
    ]
    assert (status.active, status.remaining, status.running, status.minutes_left) == (False, 4, 3, None)
    (reason,) = next(vm for vm in status.items if vm.code == "memory-short").reasons
    assert (reason.node, reason.word) == ("n2", "memory")


def test_running_vms_are_counted_before_all_nodes_are_upgraded() -> None:
    engine = Engine(level=1)
    create_cluster(engine, "n2")
    running_vm(engine, "web")
    status = evacuation(engine, preview=True)
    assert (states(status), status.running) == ({"web": ("stays", "level-low")}, 1)
    engine.close()


def test_vm_is_shown_until_it_is_back(two: Engine) -> None:
    vm = running_vm(two, "web")
    two.run(BeginMaintenance(node=NODE))
    two.run(MoveVmAway(vm=vm, node=NODE))
    assert states(evacuation(two)) == {"web": ("moving", "")}
    two.run(ReportTargetReady(vm=vm, node="n2", generation=1, port=49152), node="n2")
    two.run(CompleteMigration(vm=vm, node=NODE, generation=1))
    two.run(ReportVm(vm=vm, node="n2", state="running", observed_generation=2), node="n2")
    status = evacuation(two)
    assert (status.running, status.remaining, status.minutes_left) == (0, 0, None)
    assert [(item.state, item.other_node, item.code) for item in status.items] == [("away", "n2", "")]
    two.run(EndMaintenance(node=NODE))
    assert evacuation(two).minutes_left == 1


def test_cancelled_migration_is_tried_again_later(two: Engine) -> None:
    vm = running_vm(two, "web")
    two.run(BeginMaintenance(node=NODE))
    two.run(MoveVmAway(vm=vm, node=NODE))
    two.run(CancelMigration(vm=vm))
    two.run(EndMigration(vm=vm, node=NODE, generation=1, problem_code="migration-cancelled", problem="cancelled"))
    (item,) = evacuation(two).items
    assert (item.state, item.code, item.retry_at is not None) == ("stays", "migration-cancelled", True)
    two.ahead_ms = 11 * 60 * 1000
    add_node(two, "n2")
    assert states(evacuation(two)) == {"web": ("waiting", "")}


def test_failure_before_a_successful_migration_does_not_delay_maintenance(two: Engine) -> None:
    vm = running_vm(two, "a")
    two.run(MigrateVm(vm=vm))
    two.run(EndMigration(vm=vm, node=NODE, generation=1, problem_code="migration-cancelled", problem="cancelled"))
    two.run(ReportLeftover(vm=vm, node="n2", generation=1), node="n2")
    two.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=2))
    two.run(MigrateVm(vm=vm))
    two.run(ReportTargetReady(vm=vm, node="n2", generation=2, port=49152), node="n2")
    two.run(CompleteMigration(vm=vm, node=NODE, generation=2))
    two.run(ReportVm(vm=vm, node="n2", state="running", observed_generation=3), node="n2")
    two.run(BeginMaintenance(node="n2"))
    assert next_moves(two.reader, "n2") == (MoveVmAway(vm=vm, node="n2"),)


def test_vms_that_cannot_move_do_not_hold_up_larger_ones(two: Engine) -> None:
    for group in ("dns", "ntp"):  # each pair has to stay apart
        running_vm(two, f"{group}1", memory_mb=64, anti_affinity=group)
        create_vm(two, f"{group}2", node="n2", memory_mb=64, anti_affinity=group)
    vm = running_vm(two, "db", memory_mb=256)
    two.run(BeginMaintenance(node=NODE))
    assert next_moves(two.reader, NODE)[0] == MoveVmAway(vm=vm, node=NODE)

"""A node reports the times in which it could not report, and nothing while it can."""

from __future__ import annotations

from pathlib import Path

import pytest

from girginosvm.daemon.diagnostics.own_host import OwnHost
from girginosvm.features.cluster.node.commands import ReportNode, ReportReachability
from girginosvm.features.tenants.availability import statements
from girginosvm.features.tenants.availability.gaps import ReportAbsence
from girginosvm.features.tenants.availability.queries import ShowVmAvailability
from girginosvm.features.tenants.availability.reconciler import NOTE, AbsenceReporter
from tests.support.feature_engine import FACTS, NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import create_cluster
from tests.support.replica_records import report_vm, run_vm


@pytest.fixture
def node(engine: Engine, tmp_path: Path) -> ReconcilerHarness:
    create_cluster(engine, "n2")
    return ReconcilerHarness(engine, tmp_path)


def wait(engine: Engine, seconds: int) -> None:
    engine.ahead_ms += seconds * 1000
    engine.run(ReportNode(node="n2", name="n2", facts=FACTS), node="n2")


def restart(node: ReconcilerHarness, root: Path) -> AbsenceReporter:
    return AbsenceReporter(ReconcilerHarness(node.engine, root).context)


def gaps(engine: Engine) -> list[tuple[str, int]]:
    rows = engine.rows("SELECT reason, until_ms - from_ms AS ms FROM availability_gap ORDER BY until_ms")
    return [(row["reason"], round(row["ms"], -4) // 1000) for row in rows]


async def test_idle_node_and_quick_restart_of_its_agent_add_no_entry(node: ReconcilerHarness, tmp_path: Path) -> None:
    reporter = AbsenceReporter(node.context)
    for _ in range(10):
        await run_round(reporter)
        wait(node.engine, 5)
    entries = len(node.engine.log)
    await run_round(restart(node, tmp_path))
    assert (len(node.engine.log), gaps(node.engine)) == (entries, [])


async def test_time_without_a_leader_is_reported_once(node: ReconcilerHarness) -> None:
    async def has_leader() -> bool:
        return answers.pop(0)

    answers, reporter = [True, False, False, True, True], AbsenceReporter(node.context)
    node.context.has_leader = has_leader
    while answers:
        await run_round(reporter)
        wait(node.engine, 10)
    assert gaps(node.engine) == [("no-contact", 30)]


async def test_boot_is_reported_after_the_vms_that_it_has_ended(node: ReconcilerHarness, tmp_path: Path) -> None:
    vm = run_vm(node.engine, "web", node=NODE)
    await run_round(AbsenceReporter(node.context))
    node.context.settings.runtime_path(NOTE).unlink()
    wait(node.engine, 3600)
    reporter = restart(node, tmp_path)
    await run_round(reporter)
    assert gaps(node.engine) == []
    report_vm(node.engine, vm, "stopped")
    await run_round(reporter)
    wait(node.engine, 100)
    await run_round(restart(node, tmp_path))
    assert gaps(node.engine) == [("host-failed", 3600), ("no-contact", 100)]


async def test_node_ends_a_gap_that_only_the_leader_has_noticed(node: ReconcilerHarness) -> None:
    reporter = AbsenceReporter(node.context)
    for away in (True, False):
        await run_round(reporter)
        wait(node.engine, 5)
        node.engine.run(ReportReachability(node=NODE, away=away), node="n2")
    await run_round(reporter)
    assert gaps(node.engine) == [("no-contact", 10)]


async def unknown_s(node: ReconcilerHarness, vm: str) -> int:
    """Return the unknown time of a VM, as the node answers it when it has a leader."""

    async def is_cut_off() -> bool:
        return False

    reader = node.engine.reader
    reader.viewpoint = await OwnHost(node.context, is_cut_off).viewpoint()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(statements, "present_time_ms", lambda reader: reader.log_time_ms)
        return int(round(ShowVmAvailability(vm=vm).fetch(reader).unknown_s, -1))


@pytest.mark.parametrize("is_restarted", [False, True])
@pytest.mark.parametrize("was_other_absent", [False, True])
async def test_time_without_a_quorum_is_unknown_until_the_node_of_the_vm_has_reported(
    node: ReconcilerHarness, tmp_path: Path, is_restarted: bool, was_other_absent: bool
) -> None:
    engine, vm, reporter = node.engine, run_vm(node.engine, "web", node="n2"), AbsenceReporter(node.context)
    await run_round(reporter)
    since_ms = engine.now_ms
    assert await unknown_s(node, vm) == 0
    wait(engine, 40)
    if is_restarted:
        node = ReconcilerHarness(engine, tmp_path)
        reporter = AbsenceReporter(node.context)
    assert await unknown_s(node, vm) == 40
    await run_round(reporter)
    wait(engine, 10)
    assert await unknown_s(node, vm) == 50
    if was_other_absent:
        engine.run(ReportAbsence(node="n2", since_ms=since_ms), node="n2")
    for _ in range(1 if was_other_absent else 6):
        await run_round(reporter)
        wait(engine, 10)
    assert await unknown_s(node, vm) == (50 if was_other_absent else 0)

"""Requests for a VM on an unreachable node: shown, withdrawn, and not carried out when they are too old."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.errors import Conflict
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.desired_state import REQUEST_TIMEOUT_MS
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.features.vm.vm.queries import ListVms, ShowVm
from girginosvm.features.vm.vm.reports import ExpireRequest, ReportVm
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import create_cluster, create_vm


@pytest.fixture
def vm(engine: Engine) -> str:
    """One that runs on n2, which is unreachable."""
    create_cluster(engine, "n2")
    web = str(create_vm(engine, "web", node="n2")["vm"])
    engine.run(ReportVm(vm=web, node="n2", state="running", observed_generation=1), node="n2")
    engine.run(ReportReachability(node="n2", away=True))
    return web


def get_vm(engine: Engine, vm: str) -> Any:
    web = ShowVm(vm=vm).fetch(engine.reader)
    (listed,) = ListVms(filter="state=running").fetch(engine.reader).items
    assert (listed.state, listed.pending) == (web.state, web.pending)
    return web


def test_pending_request_keeps_last_known_state(engine: Engine, vm: str) -> None:
    assert get_vm(engine, vm).pending is None
    for command, request, expires in (
        (StopVm(vm=vm), "shutdown", True),
        (RebootVm(vm=vm), "reboot", True),
        (StopVm(vm=vm, force=True), "power-off", False),
    ):
        answer = engine.run(command)
        assert answer["waits_for"] == "n2"
        web = get_vm(engine, vm)
        assert (web.state, web.heard) == ("running", False)
        assert (web.pending.request, web.pending.waits_for) == (request, "n2")
        assert bool(web.pending.expires_at) == expires
        assert web.operations[0].step == "waiting: node n2 is unreachable"
        engine.run(StartVm(vm=vm))
        assert engine.rows(
            "SELECT v.power, v.reboots = f.reboots AS same FROM vm v JOIN vm_found f ON f.vm = v.id"
        ) == [{"power": "on", "same": 1}]


@pytest.mark.parametrize(("command", "power"), [(StartVm, "on"), (StopVm, "off")])
def test_waiting_deletion_can_be_cancelled(engine: Engine, vm: str, command: Any, power: str) -> None:
    deletion = engine.run(DestroyVm(vm=vm, force=True, purge=True))["operation"]
    assert get_vm(engine, vm).pending.request == "destroy"
    engine.run(command(vm=vm))
    assert engine.rows("SELECT power, doomed FROM vm") == [{"power": power, "doomed": ""}]
    (operation,) = [row for row in get_vm(engine, vm).operations if row.id == deletion]
    assert (operation.state, operation.problem.code) == ("failed", "overtaken")


def test_deletion_that_the_node_may_have_begun_is_not_cancelled(engine: Engine, vm: str) -> None:
    engine.run(ReportReachability(node="n2", away=False))
    engine.run(DestroyVm(vm=vm, force=True, purge=True))
    engine.run(ReportReachability(node="n2", away=True))
    engine.run(DestroyVm(vm=vm, force=True, purge=True))
    for command in (StartVm(vm=vm), StopVm(vm=vm)):
        with pytest.raises(Conflict, match="is being deleted"):
            engine.run(command)


def test_refused_deletion_names_unreachable_node(engine: Engine, vm: str) -> None:
    with pytest.raises(Conflict, match="its node n2 is unreachable, last known state: running") as refusal:
        engine.run(DestroyVm(vm=vm))
    assert refusal.value.code == "vm-running"
    assert "cluster remove n2 --lost" in refusal.value.hint


def test_request_for_reachable_node_does_not_wait(engine: Engine, vm: str) -> None:
    engine.run(ReportReachability(node="n2", away=False))
    assert "waits_for" not in engine.run(StopVm(vm=vm))
    web = ShowVm(vm=vm).fetch(engine.reader)
    assert (web.state, web.pending.request, web.pending.waits_for) == ("stopping", "shutdown", "")


def test_log_time_decides_whether_request_expires(engine: Engine, vm: str) -> None:
    operation = engine.run(StopVm(vm=vm))["operation"]
    expire = ExpireRequest(vm=vm, node="n2", generation=2)
    engine.ahead_ms += REQUEST_TIMEOUT_MS - 1000
    assert engine.run(expire, node="n2") == {"expired": False}
    engine.ahead_ms += 2000
    assert engine.run(expire, node="n2") == {"expired": True}
    assert engine.run(expire, node="n2") == {"expired": False}
    assert engine.rows("SELECT power, generation FROM vm") == [{"power": "on", "generation": 3}]
    assert engine.rows("SELECT state, problem_code FROM operation WHERE id = ?", operation) == [
        {"state": "failed", "problem_code": "request-expired"}
    ]


@pytest.mark.parametrize(
    ("command", "carried_out"),
    [
        (StopVm(vm=""), False),
        (RebootVm(vm=""), False),
        (StopVm(vm="", force=True), True),
        (StopVm(vm="", force=True, after_s=60), True),
    ],
    ids=["shutdown", "reboot", "power-off", "with a limit"],
)
async def test_returning_node_handles_old_requests(
    engine: Engine, tmp_path: Path, command: Any, carried_out: bool
) -> None:
    engine.furnish()
    harness = ReconcilerHarness(engine, tmp_path)
    async with harness.run_reconcilers(
        NetworkReconciler(harness.context), FirewallReconciler(harness.context), VmReconciler(harness.context)
    ):
        web = create_vm(engine, "web")["vm"]
        harness.trigger()
        await harness.wait_for(
            lambda: harness.row("SELECT 1 FROM vm_found WHERE state = 'running' AND generation = 1"), "runs"
        )
    fields = {name: getattr(command, name) for name in command.__struct_fields__} | {"vm": web}
    operation = engine.run(type(command)(**fields))["operation"]
    engine.ahead_ms += REQUEST_TIMEOUT_MS + 1000
    engine.now_ms += REQUEST_TIMEOUT_MS + 1000
    async with harness.run_reconcilers(VmReconciler(harness.context)):
        finished_operation = "SELECT state FROM operation WHERE id = ? AND state <> 'running'"
        row = await harness.wait_for(lambda: harness.row(finished_operation, operation), "its end")
        assert row["state"] == ("done" if carried_out else "failed")
        await harness.wait_for(
            lambda: harness.row("SELECT 1 FROM vm v JOIN vm_found f ON f.generation = v.generation"), "quiet"
        )
    events = [what for _, who, what in harness.host.state.section("happened")["events"] if who == web]
    assert [what for what in events if what != "defined"][-1] == ("stopped" if carried_out else "started")
    assert "rebooted" not in events
    assert ("stopped" in events) == carried_out
    assert engine.rows("SELECT node FROM vm") == [{"node": NODE}]

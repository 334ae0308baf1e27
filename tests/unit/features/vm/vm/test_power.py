"""Requests to start and stop VMs, as they enter the log."""

import pytest

from girginosvm.core.errors import ErrorInfo, Invalid
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation.queries import ListOperations
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import create_vm


def test_stop_deadline_without_force_is_refused(engine: Engine) -> None:
    engine.furnish()
    vm = create_vm(engine, "web")["vm"]
    stop = StopVm(vm=vm, after_s=30)
    for attempt in (stop.validate, lambda: engine.run(stop)):
        with pytest.raises(Invalid, match="no effect without --force"):
            attempt()
    assert engine.rows("SELECT power, generation FROM vm") == [{"power": "on", "generation": 1}]
    engine.run(StopVm(vm=vm, after_s=30, force=True))
    assert engine.rows("SELECT stop_by_ms - ? AS ms FROM vm", engine.now_ms) == [{"ms": 30_000}]


def test_repeated_or_early_power_requests_succeed(engine: Engine) -> None:
    """Each of these waits for its operation, and would report a failure."""
    engine.furnish()
    vm = create_vm(engine, "web")["vm"]
    for command in (StartVm(vm=vm), StopVm(vm=vm), StopVm(vm=vm, force=True)):
        engine.run(command)
    operations = "SELECT kind, state, problem_code FROM operation ORDER BY created_index"
    assert [tuple(row.values()) for row in engine.rows(operations)] == [
        ("vm.create", "running", ""),
        ("vm.start", "failed", "overtaken"),
        ("vm.stop", "running", ""),
        ("vm.stop", "running", ""),
    ]
    engine.run(ReportVm(vm=vm, node=NODE, state="stopped", observed_generation=4))
    assert [row["state"] for row in engine.rows(operations)] == ["done", "failed", "done", "done"]


def test_replaced_operation_names_the_newer_request(engine: Engine) -> None:
    engine.furnish()
    vm = create_vm(engine, "web")["vm"]
    engine.run(StartVm(vm=vm))
    engine.run(StopVm(vm=vm))
    (start,) = [item for item in ListOperations().fetch(engine.reader).items if item.kind == "vm.start"]
    said = phrase("replaced by a newer request: {kind}", kind="vm.stop")
    assert start.problem == ErrorInfo("overtaken", "replaced by a newer request: vm.stop", said)

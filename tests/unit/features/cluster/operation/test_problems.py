"""A failed operation keeps code and values of its problem, so that the panel can translate it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from girginosvm.core.errors import ErrorInfo, HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.event.queries import ListEvents
from girginosvm.features.cluster.operation.queries import ShowOperation
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE, Engine

PROBLEM = HostError("disk-full", phrase("cannot write {path}: {reason}", path="/a: b", reason="no space"))
REPORTED = {"problem_code": PROBLEM.code, "problem": PROBLEM.detail, "problem_message": PROBLEM.reported_message}


@pytest.fixture(params=[2, 3])
def engine(request: pytest.FixtureRequest) -> Iterator[Engine]:
    engine = Engine(level=request.param)
    engine.furnish()
    yield engine
    engine.close()


def create_vm(engine: Engine) -> Any:
    ids = {table: engine.rows(f"SELECT id FROM {table}")[0]["id"] for table in ("image", "pool", "network")}
    return engine.run(CreateVm(name="web", **ids))


def assert_failed_with_problem(engine: Engine, operation: str, event_kind: str) -> None:
    said = PROBLEM.detail_message if engine.machine.active_level >= 3 else None
    shown = ShowOperation(operation=operation).fetch(engine.reader)
    assert shown.problem == ErrorInfo("disk-full", "cannot write /a: b: no space", said)
    event = ListEvents(filter=f"kind={event_kind}").fetch(engine.reader).items[-1]
    assert event.text.endswith(PROBLEM.detail)
    assert event.text_said.values["why"] == ([said] if said else PROBLEM.detail)


def test_problem_of_vm_is_kept_with_operation_and_event(engine: Engine):
    created = create_vm(engine)
    engine.run(ReportVm(vm=created["vm"], node=NODE, state="stopped", failed_generation=1, **REPORTED))
    assert_failed_with_problem(engine, created["operation"], "vm.problem")


def test_problem_of_task_reaches_operation_of_clone(engine: Engine):
    vm = create_vm(engine)["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    operation = engine.run(CloneVm(vm=vm, name="copy"))["operation"]
    engine.run(ReportTask(vm=vm, node=NODE, task=engine.log[-1].index, **REPORTED))
    assert_failed_with_problem(engine, operation, "vm.task-failed")


@pytest.mark.parametrize("engine", [3], indirect=True)
def test_only_the_overtaken_operation_gets_that_message(engine: Engine):
    created = create_vm(engine)
    stop = engine.run(StopVm(vm=created["vm"]))["operation"]
    engine.run(StartVm(vm=created["vm"]))
    problem = ShowOperation(operation=stop).fetch(engine.reader).problem
    assert problem.detail == problem.detail_said.text == "replaced by a newer request: vm.start"
    assert engine.rows("SELECT id FROM operation WHERE problem_message <> ''") == [{"id": stop}]


def test_reported_values_are_short_enough_for_a_log_entry():
    problem = HostError("program-failed", phrase("{output}", output="x" * 1_000_000))
    assert problem.reported_message == phrase("{output}", output="x" * 1000)

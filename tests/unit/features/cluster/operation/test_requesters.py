"""Whose name the events of an operation get."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from girginosvm import __version__
from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.administration.event.queries import VerifyEvents, events_of_entry
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.cluster.operation.commands import FailOperation
from girginosvm.features.cluster.operation.queries import ShowOperation
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE, Engine

ADA = Actor("session", "ada", "ada@example.org", Role.ADMIN, "192.0.2.7")
BOB = Actor("session", "bob", "bob@example.org", Role.ADMIN, "192.0.2.9")
HOST = Actor("node", f"node:{NODE}", "h1", Role.ADMIN)
BY_ADA = (ADA.name, ADA.address, "ticket 6")
BY_HOST = ("h1", "", "")
SNAPSHOT = {"consistency": "frozen", "allocated_bytes": 1}


class Cluster:
    """One node with the running VM web. Its methods return the kind, actor, address and reason of the new events."""

    def __init__(self, level: int) -> None:
        self.engine = Engine(level=level)
        image = self.engine.furnish()
        pool = self.engine.rows("SELECT id FROM pool")[0]["id"]
        network = self.engine.rows("SELECT id FROM network")[0]["id"]
        self.vm = self.engine.run(CreateVm(name="web", image=image, pool=pool, network=network))["vm"]
        self.report("running")

    def run(self, command: Command, actor: Actor, reason: str = "") -> list[tuple[str, ...]]:
        self.engine.run(command, actor=actor, reason=reason)
        events = events_of_entry(self.engine.reader, self.engine.log[-1].index)
        return [(event.kind, event.actor, event.actor_address, event.why) for event in events]

    def report(self, state: str) -> list[tuple[str, ...]]:
        generation = self.engine.rows("SELECT generation FROM vm WHERE id = ?", self.vm)[0]["generation"]
        return self.run(ReportVm(vm=self.vm, node=NODE, state=state, observed_generation=generation), HOST)

    def end_task(self, **outcome: Any) -> list[tuple[str, ...]]:
        task = self.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", self.vm)[0]["created_index"]
        return self.run(ReportTask(vm=self.vm, node=NODE, task=task, **outcome), HOST)


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    cluster = Cluster(getattr(request, "param", 0))
    yield cluster
    cluster.engine.close()


def test_task_has_event_at_its_request_and_at_its_end(cluster: Cluster):
    assert cluster.run(CreateSnapshot(vm=cluster.vm), ADA, "ticket 6") == [("vm.snapshot-asked", *BY_ADA)]
    assert cluster.end_task(result=SNAPSHOT) == [("vm.snapshot-created", *BY_ADA)]


def test_failed_task_names_requester(cluster: Cluster):
    cluster.run(CreateSnapshot(vm=cluster.vm), ADA, "ticket 6")
    assert cluster.end_task(problem_code="disk-full", problem="no space") == [("vm.task-failed", *BY_ADA)]


def test_operation_shows_reason(cluster: Cluster):
    operation = cluster.engine.run(StopVm(vm=cluster.vm), reason="ticket 6")["operation"]
    assert ShowOperation(operation=operation).fetch(cluster.engine.reader).why == "ticket 6"


def test_clone_names_requester_at_source_and_clone(cluster: Cluster):
    events = cluster.run(CloneVm(vm=cluster.vm, name="copy"), ADA, "ticket 6")
    assert events == [("vm.copy-asked", *BY_ADA), ("vm.clone-asked", *BY_ADA)]
    assert cluster.end_task(result={}) == [("vm.cloned", *BY_ADA)]


def test_command_with_its_own_event_gets_no_second_one(cluster: Cluster):
    assert cluster.run(StopVm(vm=cluster.vm), ADA, "ticket 6") == [("vm.stop-asked", *BY_ADA)]


def test_change_after_the_end_of_an_operation_names_node(cluster: Cluster):
    cluster.run(StopVm(vm=cluster.vm), ADA, "ticket 6")
    assert cluster.report("stopped") == [("vm.stopped", *BY_ADA)]
    assert cluster.report("running") == [("vm.running", *BY_HOST)]


def test_report_that_ends_two_requests_names_the_newer_one(cluster: Cluster):
    cluster.run(StopVm(vm=cluster.vm), BOB)
    cluster.run(StopVm(vm=cluster.vm, force=True), ADA, "ticket 6")
    assert cluster.report("stopped") == [("vm.stopped", *BY_ADA)]


def test_user_who_ends_operation_of_another_keeps_own_name(cluster: Cluster):
    operation = cluster.engine.run(StopVm(vm=cluster.vm), actor=BOB)["operation"]
    assert cluster.run(FailOperation(operation=operation), ADA, "ticket 6") == [("operation.given-up", *BY_ADA)]


def test_work_that_node_starts_itself_names_node(cluster: Cluster):
    assert cluster.run(CreateSnapshot(vm=cluster.vm), HOST) == []
    assert cluster.end_task(result=SNAPSHOT) == [("vm.snapshot-created", *BY_HOST)]


@pytest.mark.parametrize("cluster", [2], indirect=True)
def test_events_of_level_2_stay_as_they_are_and_verify_with_later_ones(cluster: Cluster):
    engine = cluster.engine
    assert cluster.run(CreateSnapshot(vm=cluster.vm), ADA, "ticket 6") == []
    old_rows = engine.rows("SELECT * FROM event ORDER BY log_index, n")
    assert "created machine web from tiny" in [row["text"] for row in old_rows]

    engine.run(ReportRelease(node=NODE, release=__version__, level=3))
    steps = engine.machine.pending_schema_steps(3)
    engine.run(RaiseFeatureLevel(level=3, voters=(NODE,), reached=(NODE,), steps=steps))
    assert cluster.end_task(result=SNAPSHOT) == [("vm.snapshot-created", *BY_HOST)]  # its request was not stored
    assert cluster.run(StartVm(vm=cluster.vm), ADA, "ticket 6") == [("vm.start-asked", *BY_ADA)]

    rows = engine.rows("SELECT * FROM event ORDER BY log_index, n")
    assert rows[: len(old_rows)] == old_rows
    assert rows[-1]["text"] == '{"code":"event.vm.start-asked","values":{"name":"web"}}'
    assert engine.event_texts("vm.created") == ["VM web was created from image tiny"]
    result = VerifyEvents().fetch(engine.reader)
    assert (result.events, result.next) == (len(rows), "")

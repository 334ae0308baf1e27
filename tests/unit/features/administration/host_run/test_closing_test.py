"""An upgrade of hosts ends with the steps of the acceptance test that its packages concern."""

import contextlib

import pytest

from girginosvm.core.errors import Conflict
from girginosvm.core.host.package_types import Package
from girginosvm.features.administration.cluster_selftest import commands, reports
from girginosvm.features.administration.cluster_selftest.leftovers import deletions
from girginosvm.features.administration.cluster_selftest.records import Step, last_run
from girginosvm.features.administration.host_packages.choice_records import Choice, write_choice
from girginosvm.features.administration.host_run.commands import CancelHostRun, PauseHostRun, ResumeHostRun
from girginosvm.features.administration.host_run.coordinator import finish
from girginosvm.features.administration.host_run.handlers import _ends_with_test
from girginosvm.features.administration.host_run.queries import ShowHostRun
from girginosvm.features.administration.host_run.records import Needs, find_run
from girginosvm.features.administration.host_run.reports import StartHostRun
from girginosvm.features.storage.image.commands import ReportImage
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST
from tests.support.recorded_host_runs import decide, go_to, report
from tests.support.replica_records import create_members

BEGIN = commands.BeginClusterSelftest(sha256="5" * 64, size_bytes=1000)


@pytest.fixture
def engine():
    with contextlib.closing(Engine()) as engine:
        create_members(engine)
        assert not _ends_with_test(engine.reader, wish=None)
        engine.run(BEGIN)
        assert end_test(engine) == "passed"
        assert _ends_with_test(engine.reader, wish=None)
        yield engine


def end_test(engine, state="passed"):
    run = last_run(engine.reader).id
    for node in engine.reader.column("SELECT node FROM selftest_part"):
        step = Step(kind="create", state=state)
        engine.run(reports.ReportSelftestStep(run=run, node=node, number=0, step=step), node=node)
        engine.run(reports.EndSelftestPart(run=run, node=node), node=node)
    for command in deletions(engine.reader).values():
        engine.run(command)
    for row in engine.rows("SELECT id AS image, node FROM image_gone"):
        engine.run(ReportImage(**row, state="gone"), node=row["node"])
    engine.run(reports.AdvanceClusterSelftest())
    return last_run(engine.reader).state


def upgrade(engine, package, options='{"test": true}'):
    engine.run(StartHostRun(kind="upgrade", nodes=(FIRST,), options=options))
    go_to(engine, FIRST, "install")
    details = write_choice(Choice(packages=(Package(package, "2-1", "x86_64"),)))
    report(engine, FIRST, "done", needs=Needs(packages=1, details=details))
    while engine.reader.value("SELECT step FROM host_turn") != "done":
        decide(engine, "advance", FIRST)


def go_on(engine):
    """Send the leader's next command, and return the state of the run and of its test."""
    if command := finish(engine.reader, find_run(engine.reader)):
        engine.run(command)
    status = ShowHostRun().fetch(engine.reader)
    return status.state, status.test


@pytest.mark.parametrize(
    ("package", "steps"), [("drbd9x-utils", {"replication", "handover"}), ("swtpm", {"uefi"}), ("kernel-core", set())]
)
def test_run_is_done_when_the_steps_for_its_packages_have_passed(engine, package, steps):
    upgrade(engine, package)
    assert go_on(engine) == go_on(engine) == ("running", "running")
    assert set(last_run(engine.reader).setup.only_steps) - {"node", "create", "delete", "selinux"} == steps
    end_test(engine)
    assert go_on(engine) == ("done", "passed")


@pytest.mark.parametrize(("package", "options"), [("vim-minimal", '{"test": true}'), ("kernel-core", "{}")])
def test_run_ends_at_once_if_no_step_is_concerned_or_wanted(engine, package, options):
    upgrade(engine, package, options)
    assert go_on(engine) == ("done", None)


def test_failure_stops_the_run_and_resume_repeats_the_whole_test(engine):
    upgrade(engine, "swtpm")
    go_on(engine)
    end_test(engine, "failed")
    assert go_on(engine) == ("stopped", "failed")
    engine.run(ResumeHostRun())
    assert go_on(engine) == ("running", "running")
    assert last_run(engine.reader).setup.only_steps == ()


def test_cancelled_run_cancels_its_test_and_a_cancelled_test_ends_its_run(engine):
    upgrade(engine, "swtpm")
    go_on(engine)
    engine.run(CancelHostRun())
    assert end_test(engine) == "incomplete"
    upgrade(engine, "swtpm")
    go_on(engine)
    engine.run(commands.CancelClusterSelftest())
    end_test(engine)
    assert go_on(engine) == ("done", "incomplete")
    assert "has no result" in ShowHostRun().fetch(engine.reader).advice


def test_own_test_waits_for_that_of_a_user_and_for_the_end_of_a_pause(engine):
    upgrade(engine, "swtpm")
    engine.run(BEGIN)
    engine.run(PauseHostRun())
    assert go_on(engine) == ("paused", None)
    end_test(engine)
    assert go_on(engine) == ("paused", None)
    engine.run(ResumeHostRun())
    assert go_on(engine) == ("running", "running")


def test_cluster_of_level_4_has_no_test_after_an_upgrade():
    with contextlib.closing(Engine(level=4)) as engine:
        assert not _ends_with_test(engine.reader, wish=None)
        with pytest.raises(Conflict, match="has been updated on all nodes"):
            _ends_with_test(engine.reader, wish=True)

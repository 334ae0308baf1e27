"""Imports meet restarts, faults and other requests. After each sequence the invariants of the walk hold, too."""

import asyncio
from unittest import mock

import pytest

from girginosvm.core.converter.settings import KeptSettings
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Limits
from girginosvm.features.transfer.vm_import.kept_credentials import import_credentials
from tests.simulation.walk.imports import IMPORT_COMMANDS, PASSWORD, SOURCE
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_backups import back_up, outcome, until, with_destination
from tests.simulation.walk.walk import walk


def state(run):
    (found,) = run.cluster.list("ListImports")
    return f"{found.state} {found.problem.code}" if found.problem else found.state


async def reach(run, expected, command, **fields):
    assert await run.do(command, name="db", **fields) == ""
    await until(lambda: state(run) == expected)


async def first_pass(run, node="h2"):
    """h1 takes the request."""
    run.world.source_host.is_running = True
    await reach(run, "waiting", "StartImport", node=node, **SOURCE)


def shut_source_down(run):
    source = run.world.source_host
    source.markers, source.is_running = ["changed/0", "changed/1"], False
    run.markers.note_import(run.find_vm("db").id, source.markers)


@with_destination
async def test_windows_gets_the_drivers_in_its_second_drive(run):
    await step(run, "upload_image", node="h1", name="virtio-win", iso=True)
    await step(run, "StartImport", name="db", node="h2", os="windows", **SOURCE)
    await step(run, "StartVm", vm="db")
    assert (run.find_vm("db").state, run.find_vm("db").second_iso) == ("running", "virtio-win")


@with_destination
async def test_vm_is_of_no_use_before_finish_and_an_ordinary_one_afterwards(run):
    await first_pass(run)
    for command in ("StartVm", "MigrateVm", "RunVmBackup", "PrepareVm", "ExportVm"):
        assert await run.do(command, vm="db") == "vm-busy", command
    assert await run.do("CloneVm", vm="db", name="copy") == "vm-busy"
    await reach(run, "waiting import-source-running", "FinishImport")
    await reach(run, "waiting", "ResumeImport")
    shut_source_down(run)
    await step(run, "FinishImport", name="db")
    assert (state(run), run.find_vm("db").state) == ("done", "stopped")
    assert await run.do("CancelImport", name="db") == "import-ended"
    await back_up(run, "db")
    for command in ("StartVm", "MigrateVm", "PrepareVm"):
        await step(run, command, vm="db")


@with_destination
async def test_chosen_disks_and_kept_settings_survive_a_restart(run):
    source = run.world.source_host
    source.kept = KeptSettings(tags=("prod",), notes="Şube", delete_protection=True, limits=Limits(disk_iops=500))
    source.is_running = True
    assert await run.do("StartImport", name="db", skipped_disks=["scsi7"], **SOURCE) == "body-invalid"
    await reach(run, "waiting", "StartImport", node="h2", skipped_disks=["scsi0"], **SOURCE)
    assert not run.find_vm("db").delete_protection
    await run.do("crash_agent", node="h2")
    source.is_running = False
    await step(run, "FinishImport", name="db")
    vm = run.find_vm("db")
    assert (len(vm.disks), list(vm.tags), vm.notes, vm.delete_protection) == (1, ["prod"], "Şube", True)
    assert vm.limits.disk_iops == 500
    said = " ".join(remark.says for remark in run.cluster.list("ListImports")[0].remarks)
    assert ("left out: scsi0;" in said, "SMBIOS UUID" in said) == (True, True)


@with_destination
async def test_finish_during_the_first_pass_is_followed_by_another(run):
    run.world.source_host.is_running = True
    await reach(run, "copying", "StartImport", **SOURCE)
    await until(lambda: "copying" in run.cluster.list("ListOperations", filter="kind=vm.import")[0].step)
    await asyncio.sleep(3)
    shut_source_down(run)
    await step(run, "FinishImport", name="db")
    assert state(run) == "done"


@with_destination
async def test_credentials_are_only_in_memory_and_only_while_needed(run):
    await first_pass(run)
    await run.do("crash_agent", node="h2")
    await reach(run, "waiting", "ResumeImport")
    for node in ("h1", "h2"):
        await run.do("crash_agent", node=node)
    await asyncio.sleep(5)
    shut_source_down(run)
    await reach(run, "paused import-credentials-needed", "FinishImport")
    await reach(run, "paused ssh-denied", "ResumeImport", password="wrong")
    assert await run.do("ResumeImport", name="db", host_key="SHA256:" + "b" * 43) == "body-invalid"
    await reach(run, "done", "ResumeImport", password=PASSWORD)
    assert SOURCE["source"] in repr(run.cluster.engine.log)
    assert PASSWORD not in repr(run.cluster.engine.log) + run.world.output.getvalue()
    ticket = run.cluster.engine.rows("SELECT task ->> '$.origin.ticket' AS ticket FROM ended_import")[0]["ticket"]
    assert all(ticket in import_credentials(node.context) for node in run.cluster.nodes)
    await until(lambda: not any(ticket in import_credentials(node.context) for node in run.cluster.nodes))


@pytest.mark.parametrize(("outage_s", "expected"), [(30, "done"), (600, "paused ssh-unreachable")])
@with_destination
async def test_lost_connection_is_tried_again_for_some_minutes(run, outage_s, expected):
    """Fails if the import is not done after an outage of 30 s, or not paused with `ssh-unreachable` after one of 600
    s."""
    run.world.source_host.fault = "ssh-unreachable"
    await reach(run, "copying", "StartImport", **SOURCE)
    await asyncio.sleep(outage_s)
    run.world.source_host.fault = ""
    await until(lambda: state(run) == expected)


@pytest.mark.parametrize(
    ("command", "code"),
    [("CancelImport", "cancelled"), ("DestroyVm", "cancelled"), ("ResumeImport", "import-source-changed")],
)
@with_destination
async def test_import_that_ends_early_leaves_nothing(run, command, code):
    await first_pass(run)
    run.world.source_host.fault = code
    await step(run, command, **{"vm" if command == "DestroyVm" else "name": "db"})
    await until(lambda: not run.find_vm("db"))
    assert outcome(run, "vm.import") == state(run).split()[1] == code
    assert (run.cluster.list("ListDisks"), run.cluster.node("h2").host.state.section("volumes")) == ([], {})


@pytest.mark.parametrize(("has_copy", "result"), [(False, "failed"), (True, "paused")])
@pytest.mark.parametrize("code", ["import-source-invalid", "import-source-missing", "import-unsupported"])
@with_destination
async def test_read_error_does_not_cost_a_complete_pass(run, has_copy, result, code):
    """Fails if a read error does not pause an import that has a complete pass and keep its VM, or does not end one
    without such a pass as failed and remove its VM."""
    if has_copy:
        await first_pass(run)
        shut_source_down(run)
    run.world.source_host.fault = code
    command, fields = ("FinishImport", {}) if has_copy else ("StartImport", SOURCE)
    await reach(run, f"{result} {code}", command, **fields)
    run.world.source_host.fault = ""
    await run.settle()
    await until(lambda: bool(run.find_vm("db")) == has_copy)


@with_destination
async def test_pool_that_does_not_answer_at_the_end_does_not_cost_the_copy(run):
    """Fails if the operation's step does not show the pool's error, or if the import is not done within 120 s after the
    pool answers again."""
    await first_pass(run)
    shut_source_down(run)
    failure = HostError("program-timeout", "lvs did not end")
    with mock.patch.object(run.cluster.node("h2").context.host.volumes, "observe", side_effect=failure):
        await run.do("FinishImport", name="db")
        await until(lambda: "lvs" in run.cluster.list("ListOperations", filter="kind=vm.import")[0].step)
    await until(lambda: state(run) == "done")


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 7))])
def test_invariants_hold_in_a_walk_with_imports(seed):
    assert "StartImport" in walk(seed, steps=25, extra=IMPORT_COMMANDS).world.succeeded


@with_destination
async def test_frequent_resumes_do_not_prolong_the_refusal_of_a_password(run):
    run.world.source_host.fault = "ssh-denied"
    await reach(run, "paused ssh-denied", "StartImport", **SOURCE)
    run.world.source_host.fault = ""
    for _ in range(6):
        await run.do("ResumeImport", name="db")
        await asyncio.sleep(5)
    assert state(run) == "done"

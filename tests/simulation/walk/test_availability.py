"""Statements of availability follow a VM through a revert, a join and a restore of the center."""

from unittest.mock import patch

import pytest

from girginosvm.features.tenants.availability import statements
from tests.simulation.walk.hosting_audit import ask
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_restored_center import back_up, bring_back, confirm, lose_cluster


@pytest.fixture(autouse=True)
def log_time():
    with patch.object(statements, "present_time_ms", lambda reader: reader.log_time_ms):
        yield


async def statement_later(run, name="web"):
    await run.do("wait", seconds=80)  # the log then has a later heartbeat
    return ask(run.cluster, "ShowVmAvailability", vm=run.find_vm(name).id)


def test_revert_and_rebuild_do_not_count_against_us():
    async def sequence(run):
        await step(run, "CreateSnapshot", vm="web", name="first")
        await step(run, "RevertSnapshot", vm="web", snapshot="first")
        await step(run, "RebuildVm", vm="web", purge=True, confirm=True)
        statement = await statement_later(run)
        assert {(each.cause, each.reason) for each in statement.interruptions} == {("user", "changed")}
        assert (statement.available_percent, statement.user_s < 10) == (100, True)

    run_sequence(sequence)


def test_vm_of_a_node_that_joins_counts_from_then_on():
    async def sequence(run):
        await run.do("set_up_host")
        await step(run, "upload_image", node="h3", name="other")
        await step(run, "CreateVm", name="brought", image="other", memory_mb=1024, disk_gb=10)
        await run.do("wait", seconds=100)
        joined_s = run.world.now_s
        await step(run, "join_host")
        statement = await statement_later(run, "brought")
        assert statement.interruptions == []
        assert 0 < statement.up_s <= run.world.now_s - joined_s

    run_sequence(sequence)


def test_vm_is_unknown_to_a_restored_center_until_its_host_is_back():
    async def sequence(run):
        backup, hosts = back_up(run), lose_cluster(run)
        await run.do("wait", seconds=600)
        restored_s = run.world.now_s
        await bring_back(run, backup, hosts, "h2", "h1")
        await confirm(run)
        statement = await statement_later(run)
        (lost,) = statement.interruptions
        assert (lost.cause, lost.reason, lost.duration_s > 600) == ("unknown", "restore", True)
        assert 0 < statement.up_s <= run.world.now_s - restored_s

    run_sequence(sequence)

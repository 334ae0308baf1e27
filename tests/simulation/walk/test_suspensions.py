"""A suspension meets work in progress, failures of hosts, schedules and restores. Its VM stays off, with its data."""

import pytest

from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up
from tests.simulation.walk.test_restored_center import back_up as back_up_center
from tests.simulation.walk.test_restored_center import bring_back, confirm, guests, lose_cluster
from tests.simulation.walk.work_in_progress import WORK

_ALWAYS = ("restore in place", "migration that copies", "replicated migration")


async def give_to_customer(run):
    assert await run.do("CreateCustomer", name="acme", email="ops@acme.io") == ""
    await step(run, "ChangeVm", vm="web", project="acme")


def hosts_of_web(run):
    return guests(run, run.find_vm("web").id)


@pytest.mark.parametrize(
    "work", [pytest.param(name, marks=() if name in _ALWAYS else pytest.mark.soak) for name in WORK]
)
def test_suspension_is_not_refused_because_of_work_in_progress(work):
    async def sequence(run):
        await WORK[work].begin(run)
        for vm in run.cluster.vms():
            assert await run.do("SuspendVm", vm=vm.name) == ""
        await run.do("wait", seconds=150)
        assert [node.host.running_vms() for node in run.world.nodes] == [[], []]

    run_sequence(sequence)


def test_suspended_vm_is_neither_taken_over_nor_started_with_its_host():
    async def sequence(run):
        await give_to_customer(run)
        await step(run, "PrepareVm", vm="web")
        assert await run.do("ArmHa") == ""
        await run.do("wait", seconds=30)
        assert await run.do("SuspendCustomer", customer="acme") == ""
        await run.do("cut_power", node="h1", seconds=150)
        assert hosts_of_web(run) == []
        await run.settle()
        assert hosts_of_web(run) == []
        await step(run, "UnsuspendCustomer", customer="acme")
        assert len(hosts_of_web(run)) == 1

    run_sequence(sequence)


def test_suspended_vm_stays_off_under_a_schedule_a_revert_a_move_and_a_restore():
    async def sequence(run):
        await step(run, "add_destination", name="disk", shared=True)
        saved = await back_up(run)
        await step(run, "CreateSnapshot", vm="web", name="first")
        await step(run, "SuspendVm", vm="web")
        assert await run.do("AddSchedule", vm="web", action="start", cron="* * * * *") == ""
        await run.do("wait", seconds=90)
        (schedule,) = run.cluster.list("ListSchedules", vm=run.find_vm("web").id)
        assert schedule.last_result == "refused"
        for command, fields in (
            ("RevertSnapshot", {"vm": "web", "snapshot": "first"}),
            ("DeleteSnapshot", {"vm": "web", "snapshot": "first"}),
            ("RestoreBackup", {"backup": saved.backup, "replace": True, "start": True}),
        ):
            await step(run, command, **fields)
            assert hosts_of_web(run) == [], command
        await step(run, "MigrateVm", vm="web", target="h2")
        assert hosts_of_web(run) == []
        await step(run, "UnsuspendVm", vm="web")
        assert hosts_of_web(run) == ["h2"]

    run_sequence(sequence)


def test_suspension_does_not_prevent_the_confirmation_of_a_restored_center():
    async def sequence(run):
        await give_to_customer(run)
        backup, hosts = back_up_center(run), lose_cluster(run)
        hosts["h1"][0].lose_power()
        await bring_back(run, backup, hosts, "h1", "h2")
        assert await run.do("SuspendCustomer", customer="acme") == ""
        await confirm(run)
        assert hosts_of_web(run) == []
        await step(run, "UnsuspendCustomer", customer="acme")
        assert hosts_of_web(run) == ["h1"]

    run_sequence(sequence)

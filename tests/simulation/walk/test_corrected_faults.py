"""The shortest sequences of faults that the walk has found, and that are corrected."""

from tests.simulation.walk.sequences import run_sequence, step


def test_join_brings_schedule():
    async def sequence(run):
        await run.do("set_up_host")
        await step(run, "upload_image", node="h3", name="other")
        await step(run, "CreateVm", name="db", image="other")
        await step(run, "AddSchedule", vm="db", action="reboot", cron="0 3 * * *")
        await step(run, "join_host")
        schedules = run.cluster.list("ListSchedules", vm=run.find_vm("db").id)
        assert [(schedule.action, schedule.cron) for schedule in schedules] == [("reboot", "0 3 * * *")]

    run_sequence(sequence)

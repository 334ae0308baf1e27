"""The shortest sequences of faults that the walk has found, and that are corrected."""

import pytest

from girginosvm.core.errors import HostError
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_drills import results
from tests.simulation.walk.test_replicated_disks import prepare
from tests.simulation.walk.test_routine_moves import until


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


@pytest.mark.parametrize("call", range(1, 7))
def test_rebuild_leaves_no_volume_whichever_call_fails(call):
    async def sequence(run):
        await run.do("fail_driver", node="h1", call=call)
        assert await run.do("RebuildVm", vm="web", confirm=True) == ""
        await run.do("wait", seconds=3)

    run_sequence(sequence)


@pytest.mark.parametrize("call", range(1, 7))
def test_clone_leaves_no_snapshot_whichever_call_fails(call):
    async def sequence(run):
        await run.do("fail_driver", node="h1", call=call)
        assert await run.do("CloneVm", vm="web", name="copy") == ""
        await run.do("wait", seconds=6)

    run_sequence(sequence)


def test_memory_that_a_guest_still_has_stays_booked_on_its_way_through_the_cluster():
    def used_mb(run):
        return [node.memory_used_mb for node in sorted(run.cluster.list("ListNodes"), key=lambda node: node.name)]

    async def sequence(run):
        await step(run, "ChangeVm", vm="web", memory_mb=512)
        assert await run.do("MigrateVm", vm="web") == ""
        assert used_mb(run) == [1024, 1024]
        await step(run, "wait", seconds=1)
        assert used_mb(run) == [0, 1024]
        await step(run, "RebootVm", vm="web", force=True)
        assert used_mb(run) == [0, 512]

    run_sequence(sequence)


def test_deletion_that_succeeds_at_the_second_attempt_names_its_user(monkeypatch):
    async def fail_once(path):
        monkeypatch.undo()
        raise HostError("program-failed", f"{path} is busy")

    async def sequence(run):
        monkeypatch.setattr(run.cluster.node("h1").host.volumes, "remove", fail_once)
        await run.do("DestroyVm", vm="web", force=True, purge=True)
        await step(run, "wait", seconds=3)
        (operation,) = run.cluster.list("ListOperations", filter="kind=vm.destroy")
        (event,) = run.cluster.list("ListEvents", filter="kind=vm.destroyed")
        assert (operation.state, event.actor) == ("failed", operation.actor)

    run_sequence(sequence)


def test_retained_disk_is_forgotten_before_its_node_has_reported_after_a_join():
    async def sequence(run):
        await run.do("set_up_host")
        await step(run, "upload_image", node="h3", name="other")
        await step(run, "CreateVm", name="db", image="other")
        await step(run, "DestroyVm", vm="db", force=True)
        await run.do("join_host")
        (disk,) = run.cluster.list("ListDisks")
        await step(run, "ForgetDisk", disk=disk.id)
        assert run.cluster.list("ListDisks") == []

    run_sequence(sequence)


def test_start_of_a_clone_fails_if_the_clone_is_cancelled():
    async def sequence(run):
        await run.do("CloneVm", vm="web", name="copy", start=False)
        (clone,) = run.cluster.list("ListOperations", filter="kind=vm.clone")
        assert await run.do("StartVm", vm="copy") == ""
        await step(run, "CancelOperation", operation=clone.id)
        (start,) = run.cluster.list("ListOperations", filter="kind=vm.start")
        (event,) = run.cluster.list("ListEvents", filter="kind=vm.destroyed")
        assert (start.state, event.actor) == ("failed", "h1")

    run_sequence(sequence)


def test_clone_of_a_stopped_replicated_vm_has_its_last_write():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await step(run, "guests_write")
        await step(run, "StopVm", vm="web", force=True)
        await step(run, "CloneVm", vm="web", name="copy", start=False)
        assert run.cluster.node("h1").host.read(run.find_vm("copy").disks[0].path).startswith("web/0")

    run_sequence(sequence)


def test_refusal_names_the_way_out_when_the_only_current_copy_fails_after_a_failover():
    async def sequence(run):
        await prepare(run)
        await step(run, "CreateSnapshot", vm="web", name="before", memory=False)
        await run.do("cause_failover", vm="web")
        await run.do("break_disks", node="h2")
        assert await run.do("RevertSnapshot", vm="web", snapshot="before") == ""
        await step(run, "wait", seconds=1)
        assert "girginosvm ha repair web --discard h1 --force" in run.last_hint
        await step(run, "StartVm", vm="web")
        assert (run.find_vm("web").node, run.find_vm("web").state) == ("h2", "running")

    run_sequence(sequence)


def test_refusal_does_not_recommend_force_while_the_vm_runs_from_the_other_copy():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await run.do("break_disks", node="h1")
        await run.do("wait", seconds=3)
        assert await run.do("RecoverReplicas", vm="web", discard="h2") == "replica-needed"
        assert "--force" not in run.last_hint

    run_sequence(sequence)


async def join_with_same_address(run):
    """Let h3 join with the VM "db", which has the address of "web"."""
    await run.do("set_up_host")
    await step(run, "upload_image", node="h3", name="other")
    await step(run, "CreateVm", name="db", image="other")
    await step(run, "join_host")
    assert run.find_vm("db").nics[0].address == run.find_vm("web").nics[0].address


def test_vms_with_the_same_address_do_not_migrate_to_one_node_at_once():
    async def sequence(run):
        await join_with_same_address(run)
        assert await run.do("MigrateVm", vm="web", target="h2") == ""
        assert await run.do("MigrateVm", vm="db", target="h2") == "address-taken"
        assert await run.do("MigrateVm", vm="db") == "network-unavailable"

    run_sequence(sequence)


def test_drill_fails_soon_if_its_way_back_is_refused_and_the_vm_returns_later():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await join_with_same_address(run)
        assert await run.do("StartDrill", vm="web", depth="switch") == ""
        await until(lambda: run.find_vm("web").node == "h2")
        await step(run, "MigrateVm", vm="db", target="h1")
        assert results(run) == {"switch": "the VM has not returned; girginosvm node maintenance status h1 says why"}
        await step(run, "DestroyVm", vm="db", force=True)
        await step(run, "wait", seconds=65)
        assert run.find_vm("web").node == "h1"

    run_sequence(sequence)


def test_standby_node_is_not_removed_right_after_the_own_copy_has_failed():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web", target="h2")
        await run.do("break_disks", node="h1")
        assert await run.do("RemoveMember", member="h2") == "node-has-machines"
        await run.settle()
        await step(run, "RemoveMember", member="h2")

    run_sequence(sequence, node_count=3)


def test_network_reset_in_an_unmounted_pool_lists_no_snapshot():
    async def sequence(run):
        await step(run, "StopVm", vm="web", force=True)
        assert await run.do("ResetNetwork", vm="web", snapshot=True) == ""
        await step(run, "unmount_pool", node="h1", pool="default", seconds=20)
        assert run.cluster.list("ListSnapshots", vm=run.find_vm("web").id) == []

    run_sequence(sequence)

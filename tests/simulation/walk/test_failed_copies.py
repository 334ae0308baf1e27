"""Copies of replicated disks fail while commands change their VM. The markers show that no write is lost."""

import contextlib

import pytest

from girginosvm.core.errors import HostError
from tests.simulation.walk.run import BrokenInvariant
from tests.simulation.walk.sequences import run_sequence, step


@pytest.mark.parametrize("seconds", [0, 3])
@pytest.mark.parametrize("node", ["h1", "h2"])
@pytest.mark.parametrize(
    ("command", "fields"), [("DestroyVm", {"force": True}), ("UnprepareVm", {}), ("MigrateVm", {})]
)
def test_command_loses_no_write_whether_or_not_a_failed_copy_is_reported_yet(command, fields, node, seconds):
    """The command may be refused. Fails if afterwards an operation does not end, the cluster's lists or bookings differ
    from the hosts, or a disk loses its last write."""

    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await run.do("break_disks", node=node)
        await run.do("wait", seconds=seconds)
        await run.do(command, vm="web", **fields)
        await run.do("wait", seconds=5)

    run_sequence(sequence)


def test_vm_keeps_its_old_disk_if_both_new_copies_fail_during_ha_prepare():
    async def sequence(run):
        await run.do("PrepareVm", vm="web")
        for node in ("h2", "h1"):  # both copies exist after 0.3 s, and the VM would switch to them after 0.9 s
            await run.do("wait", seconds=0.3)
            await run.do("break_disks", node=node)
        await run.do("wait", seconds=3)
        assert run.find_vm("web").disks[0].path.endswith(".qcow2")

    run_sequence(sequence)


def test_stopped_vm_whose_own_copy_has_failed_moves_to_the_other_one():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await run.do("break_disks", node="h1")
        await run.do("StopVm", vm="web", force=True)
        await run.do("wait", seconds=5)
        assert await run.do("MigrateVm", vm="web") == ""
        await run.do("wait", seconds=30)
        assert run.find_vm("web").node == "h2"

    run_sequence(sequence)


def test_protected_vm_stays_on_its_node_after_a_power_failure_of_all_hosts():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await step(run, "ArmHa")
        await run.do("wait", seconds=10)
        assert [each.state for each in run.cluster.list("ListProtections")] == ["protected"]
        await step(run, "cut_all_power", first="h2", seconds=60)
        assert run.find_vm("web").node == "h1"

    run_sequence(sequence)


@pytest.mark.parametrize("seconds", [1, 2])
def test_stopped_vm_keeps_its_last_write_if_all_hosts_lose_power_after_its_move(seconds):
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await step(run, "ArmHa")
        await step(run, "wait", seconds=10)
        await run.do("end_guest", vm="web", reason="shutdown")
        await run.do("wait", seconds=0.4)
        assert await run.do("MigrateVm", vm="web") == ""
        await run.do("wait", seconds=seconds)
        await step(run, "cut_all_power", first="h2", seconds=5)
        assert run.find_vm("web").node == "h2"

    run_sequence(sequence)


def copy_on(run, node):
    return next(each for each in run.cluster.list("ListReplicas") if each.node == node)


def test_vm_waits_for_the_other_copy_if_all_hosts_lose_power_before_a_failed_copy_is_reported():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await run.do("break_disks", node="h1")
        await run.do("cut_all_power", first="h1", seconds=45)
        assert run.find_vm("web").state == "starting"
        assert "girginosvm ha repair web --force" in copy_on(run, "h1").problem

    run_sequence(sequence)


@pytest.mark.parametrize(("is_forced", "seconds"), [(False, 90), (True, 5)])
def test_wait_for_the_other_copy_ends_by_itself_or_with_force(is_forced, seconds):
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await step(run, "SetSafeguard", safeguard="last-write", enabled=is_forced)
        await run.do("cut_all_power", first="h1", seconds=45)
        assert run.find_vm("web").state == "starting"
        if is_forced:
            assert await run.do("RecoverReplicas", vm="web", force=True) == ""
        await run.do("wait", seconds=seconds)
        assert (run.find_vm("web").state, copy_on(run, "h1").problem) == ("running", "")

    run_sequence(sequence)


def test_wait_for_the_other_copy_is_no_failed_start():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await step(run, "ArmHa")
        await run.do("cut_all_power", first="h1", seconds=45)
        for _ in range(2):  # the other node is back, and its copy connects a moment later
            with run.world.links[run.find_vm("web").id].edit() as resource:
                resource.cut = not resource.cut
            if not run.cluster.node("h2").is_on:
                run.cluster.node("h2").start()
            await run.do("wait", seconds=10)
        assert run.cluster.list("ListEvents", filter="kind=vm.start-failed") == []

    run_sequence(sequence)


def test_vm_waits_for_the_other_copy_also_after_a_migration_that_has_ended():
    """Its end lets the target's copy be overwritten in a conflict, so a start from the old copy would lose writes."""

    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await run.do("MigrateVm", vm="web")
        await run.do("wait", seconds=0.3)
        await run.do("break_disks", node="h1")
        await run.do("cut_all_power", first="h1", seconds=45)
        assert run.cluster.node("h1").host.running_vms() == []

    run_sequence(sequence)


def test_vm_does_not_wait_for_a_copy_that_was_away_before_the_boot():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await run.do("cut_power", node="h2", seconds=20)
        await run.do("cut_power", node="h1", seconds=1)
        run.cluster.node("h1").start()
        await run.do("wait", seconds=10)
        assert run.find_vm("web").state == "running"

    run_sequence(sequence)


@pytest.mark.parametrize("error", [HostError("program-failed", "no answer"), OSError("no answer")])
@pytest.mark.parametrize("method", ["observe", "ensure"])
def test_prepare_fails_with_the_error_of_the_standby_node(monkeypatch, method, error):
    async def fail(*_):
        raise error

    async def sequence(run):
        with monkeypatch.context() as patch:
            patch.setattr(run.cluster.node("h2").host.replicas, method, fail)
            assert await run.do("PrepareVm", vm="web") == ""
            await run.do("wait", seconds=20)
            operation = run.cluster.list("ListOperations", sort="-created_at")[0]
            assert operation.state == "failed"
            assert "no answer" in operation.problem.detail

    is_bug = isinstance(error, OSError)  # drivers may raise only HostError, so the walk reports any other one
    with pytest.raises(BrokenInvariant, match=r"^errors: ") if is_bug else contextlib.nullcontext():
        run_sequence(sequence)

"""A new copy that makes no progress says what it waits for, and is given up. The VM then has its old copy again."""

import pytest

from girginosvm.features.ha.reprotection import stalled_copies
from girginosvm.features.replication.replica import readiness
from girginosvm.features.vm.vm.on_host import plan
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_reprotection import protect_with_third_host, roles, set_sync_percent, state_of, volumes

OLD_PAIR = {"h1": "primary", "h2": "secondary"}


@pytest.fixture(autouse=True)
def _short_limits(monkeypatch):
    """Each simulated minute takes time. test_lasting_faults.py has the real limits."""
    monkeypatch.setattr(stalled_copies, "LIMIT_MIN", 2)
    monkeypatch.setattr(stalled_copies, "CREATION_LIMIT_MIN", 3)
    monkeypatch.setattr(readiness, "_CONNECT_TIMEOUT_MIN", 1)
    monkeypatch.setattr(plan, "WAIT_LIMIT_MS", 60_000)


def running(run):
    (operation,) = run.cluster.list("ListOperations", filter="state=running")
    return operation


def result(run, operation):
    return run.cluster.query("ShowOperation", operation=operation.id)


async def protect_after_a_resync(run, **options):
    """DRBD 9 recognizes the very first generation of the data in any case, so the copies need a later one."""
    await protect_with_third_host(run, **options)
    await run.do("block_replication", node="h2")
    await step(run, "wait", seconds=5)
    await step(run, "wait", seconds=5)
    assert state_of(run) == "protected"


@pytest.mark.parametrize(
    ("fault", "fields", "text"),
    [
        ("block_replication", {"node": "h3"}, "waiting for a connection between h1 and h3 on TCP port 7790"),
        pytest.param("stall_resyncs", {}, "copying the disks to h3: 40 %", marks=pytest.mark.soak),
        pytest.param("stop_agent", {}, "node h3 is creating the new copy", marks=pytest.mark.soak),
    ],
)
def test_new_copy_without_progress_says_why_and_ends(fault, fields, text):
    async def sequence(run):
        await protect_after_a_resync(run)
        if fault == "stop_agent":
            run.cluster.node("h3").stop_agent()
        else:
            await run.do(fault, **fields)
        assert await run.do("PrepareVm", vm="web", target="h3") == ""
        await run.do("wait", seconds=60)
        await run.do("guests_write")
        operation = running(run)
        assert operation.step == text
        await run.outlast()
        assert result(run, operation).problem.code == "replica-not-ready"
        set_sync_percent(run, 100)
        await run.do("wait", seconds=20)
        assert (state_of(run), roles(run)["h2"]) == ("protected", "secondary")
        run.cluster.node("h3").start()
        await step(run, "wait", seconds=5)
        assert (roles(run), volumes(run, "h3")) == (OLD_PAIR, [])
        await step(run, "cause_failover", vm="web")
        assert run.find_vm("web").node == "h2"

    run_sequence(sequence)


def test_first_copy_that_cannot_connect_says_why_and_ends():
    async def sequence(run):
        await run.do("block_replication", node="h2")
        assert await run.do("PrepareVm", vm="web") == ""
        await run.do("wait", seconds=20)
        operation = running(run)
        assert operation.step == "waiting for a connection between h1 and h2 on TCP port 7789"
        await run.do("wait", seconds=60)
        assert (result(run, operation).problem.code, roles(run)) == ("replica-not-ready", {})

    run_sequence(sequence)


def test_revert_ends_if_its_node_may_never_write():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await step(run, "CreateSnapshot", vm="web", name="before")
        await run.do("break_disks", node="h1")
        await run.do("wait", seconds=5)
        await run.do("block_replication", node="h2")
        await run.do("cut_power", node="h1", seconds=0)
        assert await run.do("RevertSnapshot", vm="web", snapshot="before") == ""
        operation = running(run)
        run.cluster.node("h1").start()
        await run.do("wait", seconds=90)
        assert result(run, operation).problem.code == "wait-timeout"

    run_sequence(sequence)


@pytest.mark.soak
def test_slow_copy_is_not_given_up():
    async def sequence(run):
        await protect_with_third_host(run)
        set_sync_percent(run, 1)
        assert await run.do("PrepareVm", vm="web", target="h3") == ""
        for percent in (2, 3, 4, 100):  # less than a node reports
            await run.do("wait", seconds=70)
            set_sync_percent(run, percent)
        await step(run, "wait", seconds=5)
        assert roles(run) == {"h1": "primary", "h3": "secondary"}

    run_sequence(sequence)


@pytest.mark.parametrize("seconds", [0, 10])
def test_cancelled_new_copy_is_deleted_and_the_old_one_is_used_again(seconds):
    async def sequence(run):
        await protect_after_a_resync(run)
        await run.do("block_replication", node="h3")
        assert await run.do("PrepareVm", vm="web", target="h3") == ""
        if seconds:
            await run.do("wait", seconds=seconds)
            await run.do("guests_write")
        operation = running(run)
        assert await run.do("CancelOperation", operation=operation.id) == ""
        assert result(run, operation).problem.code == "cancelled"
        await run.do("wait", seconds=20)
        assert (state_of(run), roles(run), volumes(run, "h3")) == ("protected", OLD_PAIR, [])
        assert run.cluster.engine.rows("SELECT discards, wrote_alone FROM replica_set") == [
            {"discards": "", "wrote_alone": 0}
        ]

    run_sequence(sequence)


def test_vm_without_an_old_copy_keeps_only_its_own_one():
    async def sequence(run):
        await protect_with_third_host(run, replace_after="off")
        await run.do("cut_power", node="h2", seconds=30)
        assert await run.do("RemoveMember", member="h2", lost=True) == ""
        await run.do("wait", seconds=10)
        await run.do("block_replication", node="h3")
        assert await run.do("PrepareVm", vm="web") == ""
        await run.outlast()
        await run.do("wait", seconds=10)
        assert (roles(run), volumes(run, "h3")) == ({"h1": "primary"}, [])

    run_sequence(sequence)


def test_complete_copy_ends_the_operation_although_the_agent_of_its_node_is_down():
    async def sequence(run):
        await protect_with_third_host(run)
        await run.do("stall_resyncs")
        assert await run.do("PrepareVm", vm="web", target="h3") == ""
        await run.do("wait", seconds=10)
        operation = running(run)
        run.cluster.node("h3").stop_agent()
        set_sync_percent(run, 100)
        await run.do("wait", seconds=10)
        assert result(run, operation).state == "done"
        run.cluster.node("h3").start()

    run_sequence(sequence)


def test_automatic_replacement_tries_another_node():
    async def sequence(run):
        await protect_with_third_host(run)
        await run.do("set_up_host")
        await step(run, "join_host")
        for node in ("h3", "h4"):
            await run.do("block_replication", node=node)
        await run.do("cut_power", node="h2", seconds=100)
        failed = running(run).node
        (other,) = {"h3", "h4"} - {failed}
        run.world.blocked.remove(run.cluster.node(other).id)
        await run.do("wait", seconds=200)
        assert roles(run) == {"h1": "primary", "h2": "removing", other: "secondary"}
        assert volumes(run, failed) == []

    run_sequence(sequence)

"""Copies of replicated disks are removed: while a new one is made, and just after the VM's own one has failed."""

import asyncio

import pytest

from girginosvm.core.errors import HostError, NotFound
from girginosvm.daemon.cluster.removal_preview import RemovalPreviewer
from girginosvm.features.cluster.membership.requests import PreviewRemoval
from girginosvm.features.replication.replica.reconciler import ReplicaReconciler
from tests.simulation.walk.sequences import run_sequence, step
from tests.support.cluster_status import FOLLOWER, snapshot


async def begin_new_copy(run):
    await step(run, "PrepareVm", vm="web")
    await run.do("set_up_host")
    await step(run, "join_host")
    await run.do("cut_power", node="h2", seconds=20)
    await step(run, "RemoveMember", member="h2", lost=True)
    assert await run.do("PrepareVm", vm="web") == ""


@pytest.mark.parametrize(
    ("action", "fields"),
    [
        ("UnprepareVm", {"vm": "web"}),
        ("DestroyVm", {"vm": "web", "force": True, "purge": True}),
        ("RemoveMember", {"member": "h3", "lost": True}),
    ],
)
def test_operation_of_a_new_copy_ends_with_the_copy(action, fields):
    async def sequence(run):
        await begin_new_copy(run)
        await run.do("cut_power", node="h3", seconds=0)
        assert await run.do(action, **fields) == ""
        await run.do("wait", seconds=20)
        assert run.cluster.list("ListOperations", filter="state=running") == []

    run_sequence(sequence)


async def dry_run(run, *, on, lost=False):
    """Return why the node ``on`` would refuse the removal of h2."""

    async def get_snapshot():
        return snapshot(FOLLOWER)

    context = run.cluster.node(on).context
    previewer = RemovalPreviewer(query_database=context.read, get_snapshot=get_snapshot, get_context=lambda: context)
    return (await previewer.preview_removal(PreviewRemoval(member=run.cluster.node("h2").id, lost=lost))).refused


@pytest.mark.parametrize("lost", [False, True])
@pytest.mark.parametrize("is_online", [False, True])
def test_standby_node_of_a_healthy_vm_is_removed(is_online, lost):
    async def sequence(run):
        await step(run, "PrepareVm", vm="web", target="h2")
        if not is_online:
            await run.do("cut_power", node="h2", seconds=20)
        assert await dry_run(run, on="h3", lost=lost) == ""
        assert await run.do("RemoveMember", member="h2", lost=lost) == ""

    run_sequence(sequence, node_count=3)


@pytest.mark.parametrize(("lost", "code"), [(False, "node-has-machines"), (True, "replica-needed")])
def test_standby_node_is_not_removed_although_no_node_has_reported_the_error_of_the_own_copy(monkeypatch, lost, code):
    async def sequence(run):
        await step(run, "PrepareVm", vm="web", target="h2")
        with monkeypatch.context() as patch:
            patch.setattr(ReplicaReconciler, "_report_if_changed", lambda *_, **__: None)
            await run.do("break_disks", node="h1")
            for node in ("h1", "h3"):
                assert f"on its node h1 is not up to date ({code})" in await dry_run(run, on=node, lost=lost)
            assert await run.do("RemoveMember", member="h2", lost=lost) == code
        await run.do("wait", seconds=5)
        assert await run.do("RemoveMember", member="h2", lost=lost) == code
        await run.settle()
        await step(run, "RemoveMember", member="h2", lost=lost)

    run_sequence(sequence, node_count=3)


@pytest.mark.parametrize(("delay_s", "reason"), [(0, "drbdsetup failed"), (30, "node h1 did not answer within 5 s")])
def test_without_an_answer_only_an_unreachable_standby_node_is_removed_as_lost(monkeypatch, delay_s, reason):
    async def observe():
        await asyncio.sleep(delay_s)
        raise HostError("host-error", "drbdsetup failed")

    async def sequence(run):
        await step(run, "PrepareVm", vm="web", target="h2")
        monkeypatch.setattr(run.cluster.node("h1").host.replicas, "observe", observe)
        for node in ("h1", "h3"):
            assert f"on h1 cannot be checked: {reason}" in await dry_run(run, on=node)
        assert await run.do("RemoveMember", member="h2", lost=True) == "node-has-copies"
        await run.do("cut_power", node="h2", seconds=20)
        assert await run.do("RemoveMember", member="h2") == "node-has-copies"
        assert "add --lost" in run.last_hint
        assert await run.do("RemoveMember", member="h2", lost=True) == ""

    run_sequence(sequence, settles=False, node_count=3)


def test_node_with_an_older_release_is_asked_once_and_then_its_reports_decide(monkeypatch):
    asked = []

    def forward(node, request):
        asked.append(node)
        raise NotFound("route-missing", "the URL does not exist")

    async def sequence(run):
        await step(run, "CreateVm", name="db", image="linux", node="h1", memory_mb=1024, disk_gb=10)
        for vm in ("web", "db"):
            await step(run, "PrepareVm", vm=vm, target="h2")
        monkeypatch.setattr(run.cluster.node("h3"), "forward", forward)
        assert (await dry_run(run, on="h3"), asked) == ("", [run.cluster.node("h1").id])
        await run.do("break_disks", node="h1")
        await run.do("wait", seconds=5)
        assert "the only up-to-date copy" in await dry_run(run, on="h3")

    run_sequence(sequence, node_count=3)


def retained_markers(run):
    return [(disk.node, run.cluster.host_with(disk).read(disk.path)) for disk in run.cluster.list("ListDisks")]


def last_marker(run):
    return run.cluster.node("h1").host.read(run.find_vm("web").disks[0].path)


@pytest.mark.parametrize("fails", ["before the request", "after the request", "never"])
def test_unprepare_retains_the_standby_copy_only_if_the_own_one_has_failed(fails):
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        if fails == "before the request":
            await run.do("break_disks", node="h1")
        assert await run.do("UnprepareVm", vm="web") == ""
        if fails == "after the request":
            await run.do("break_disks", node="h1")
        expected = [] if fails == "never" else [("h2", last_marker(run))]
        await run.do("wait", seconds=20)
        assert (run.cluster.list("ListReplicas"), retained_markers(run)) == ([], expected)
        assert len(run.cluster.list("ListEvents", filter="kind=vm.standby-copy-retained")) == len(expected)

    run_sequence(sequence)


def test_standby_copy_is_retained_if_the_host_is_lost_at_the_end_of_unprepare():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        marker = last_marker(run)
        assert await run.do("UnprepareVm", vm="web") == ""
        async with asyncio.timeout(20):
            while run.cluster.engine.rows("SELECT 1 FROM vm_migration"):  # noqa: ASYNC110 - the time is virtual
                await asyncio.sleep(0.001)
        await run.do("cut_power", node="h1", seconds=20)
        await step(run, "RemoveMember", member="h1", lost=True)
        assert retained_markers(run) == [("h2", marker)]

    run_sequence(sequence)

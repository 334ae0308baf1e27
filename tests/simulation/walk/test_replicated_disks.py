"""The disks and the ISO image of a replicated VM change. The walk checks markers, volumes and bookings."""

import asyncio
from itertools import product
from unittest.mock import patch

import pytest

from tests.simulation.branches import Branches
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_reprotection import protect_with_third_host, roles, set_sync_percent, state_of, volumes
from tests.support.seeds import with_branches

CHANGES = {
    "AddDisk": {"size_gb": 2},
    "GrowDisk": {"size_gb": 15},
    "DetachDisk": {"number": 1},
    "RebuildVm": {"image": "linux", "confirm": True},
}


async def succeed(run, action, /, **fields):
    await step(run, action, vm="web", **fields)
    assert [each.problem for each in run.cluster.list("ListOperations", filter="state=failed")] == []


async def prepare(run):
    await succeed(run, "AddDisk", size_gb=1)
    await succeed(run, "PrepareVm")
    await step(run, "ArmHa")
    await run.do("wait", seconds=10)
    await step(run, "guests_write")


def sizes(run):
    return [disk.size_gb for disk in run.find_vm("web").disks]


def retained(run):
    return [(run.cluster.node(disk.node).name, disk.size_gb) for disk in run.cluster.list("ListDisks")]


@pytest.mark.parametrize("is_running", [True, False])
def test_changed_disks_survive_a_move_and_the_end_of_the_replication(is_running):
    async def sequence(run):
        await prepare(run)
        if not is_running:
            await succeed(run, "StopVm", force=True)
        for command, fields in CHANGES.items():
            await succeed(run, command, **fields)
            await step(run, "guests_write")
        assert sizes(run) == [15, 2]
        assert retained(run) == [("h1", 1), ("h1", 15)]
        await succeed(run, "MigrateVm")
        await succeed(run, "RebuildVm", image="linux", confirm=True, purge=True)
        await succeed(run, "GrowDisk", number=2, size_gb=3)
        await succeed(run, "UnprepareVm")
        assert (run.find_vm("web").node, sizes(run), len(retained(run))) == ("h2", [15, 3], 2)

    run_sequence(sequence)


def test_disks_on_lvm_are_added_enlarged_rebuilt_and_removed():
    async def sequence(run):
        await step(run, "AddPool", name="vg", volume_group="vg0")
        await succeed(run, "MigrateVm", pool="vg")
        await prepare(run)
        for command, fields in CHANGES.items():
            await succeed(run, command, **fields)
        assert sizes(run) == [15, 2]

    run_sequence(sequence)


@pytest.mark.parametrize("command", ["AddDisk", "GrowDisk"])
def test_change_needs_space_on_the_standby_node(command):
    async def sequence(run):
        await prepare(run)
        await step(run, "CreateVm", name="large", image="linux", node="h2", memory_mb=512, disk_gb=700)
        assert await run.do(command, vm="web", size_gb=400) == "pool-full"
        await step(run, "DestroyVm", vm="large", force=True, purge=True)
        await succeed(run, command, size_gb=400)

    run_sequence(sequence)


INTERRUPTIONS = {
    "deletion": ("DestroyVm", {"vm": "web", "force": True}),
    "purge": ("DestroyVm", {"vm": "web", "force": True, "purge": True}),
    "power": ("cut_power", {"node": "h2", "seconds": 30}),
    "failover": ("cause_failover", {"vm": "web"}),
    "driver": ("fail_driver", {"node": "h2", "call": 1}),
}
_AT_ONCE, _LATER = list(product(INTERRUPTIONS, [0])), list(product(INTERRUPTIONS, (0.3, 1, 1.5, 2.5)))


@pytest.mark.parametrize(
    ("command", "cases"), [case for command in CHANGES for case in with_branches(command, _AT_ONCE + _LATER, _AT_ONCE)]
)
def test_interrupted_change_leaves_nothing_behind(command, cases):
    branches = Branches(cases)

    async def sequence(run):
        await prepare(run)
        assert await run.do(command, vm="web", **CHANGES[command]) == ""
        interruption, seconds = branches.split(run.world.directory)
        action, fields = INTERRUPTIONS[interruption]
        await run.do("wait", seconds=seconds + 0.2)
        await run.do(action, **fields)

    with branches:
        run_sequence(sequence)


@pytest.mark.parametrize("is_replicated", [False, pytest.param(True, marks=pytest.mark.soak)])
def test_disk_that_was_retained_before_its_file_had_grown_can_be_attached(is_replicated):
    async def sequence(run):
        await prepare(run)
        host = run.cluster.node("h1").host

        async def never_returns(*_):
            await asyncio.Event().wait()

        with patch.object(host.replicas, "grow", never_returns):
            assert await run.do("GrowDisk", vm="web", size_gb=15) == ""
            await run.do("wait", seconds=3)
            await step(run, "DestroyVm", vm="web", force=True)
        disk = max(run.cluster.list("ListDisks"), key=lambda each: each.size_gb)
        assert host.state.section("volumes")[host.path(disk.path)] < disk.size_gb << 30
        content = host.read(disk.path)
        await step(run, "CreateVm", name="web", image="linux", node="h1", start=False)
        if is_replicated:
            await step(run, "PrepareVm", vm="web")
        await step(run, "AttachDisk", vm="web", disk=disk.id)
        attached = run.find_vm("web").disks[1]
        assert (attached.size_gb, host.read(attached.path)) == (15, content)

    run_sequence(sequence)


@pytest.mark.parametrize("is_first", [True, False])
def test_vm_with_an_iso_image_fails_over(is_first):
    async def sequence(run):
        await step(run, "upload_image", node="h1", name="cd", iso=True)
        if is_first:
            await succeed(run, "ChangeVm", iso="cd")
            await succeed(run, "RebootVm", force=True)  # for its drive
        await prepare(run)
        if not is_first:
            await succeed(run, "ChangeVm", iso="cd")
        await run.do("cause_failover", vm="web")
        vm = run.find_vm("web")
        assert (vm.node, vm.state, vm.iso) == ("h2", "running", "cd")

    run_sequence(sequence)


def test_iso_image_is_not_inserted_if_the_standby_node_does_not_get_it():
    async def sequence(run):
        await step(run, "upload_image", node="h1", name="cd", iso=True)
        await prepare(run)
        await run.do("cut_power", node="h2", seconds=0)
        assert await run.do("ChangeVm", vm="web", iso="cd") == ""
        await run.do("wait", seconds=30)
        assert [each.problem.code for each in run.cluster.list("ListOperations", filter="state=failed")] == [
            "node-unreachable"
        ]
        assert not run.find_vm("web").iso
        assert await run.do("ChangeVm", vm="web", iso="cd") == "node-unheard"

    run_sequence(sequence)


@pytest.mark.parametrize(
    "command", [pytest.param(each, marks=() if each == "AddDisk" else pytest.mark.soak) for each in CHANGES]
)
def test_standby_node_that_fails_during_a_change_is_replaced_and_cleans_up_when_it_returns(command):
    async def sequence(run):
        await step(run, "upload_image", node="h1", name="cd", iso=True)
        await succeed(run, "AddDisk", size_gb=1)
        await succeed(run, "ChangeVm", iso="cd")
        await succeed(run, "RebootVm", force=True)
        await protect_with_third_host(run)
        assert await run.do(command, vm="web", **CHANGES[command]) == ""
        await run.do("wait", seconds=0.6)
        await run.do("cut_power", node="h2", seconds=150)
        assert roles(run)["h3"] == "secondary"
        for later, fields in (("AddDisk", {"size_gb": 3}), ("RebuildVm", CHANGES["RebuildVm"])):
            assert await run.do(later, vm="web", **fields) == ""
            await run.do("wait", seconds=20)
        assert sizes(run)[-1] == 3
        await run.settle()
        await step(run, "wait", seconds=20)
        await run.do("cause_failover", vm="web")
        assert (run.find_vm("web").node, run.find_vm("web").state) == ("h3", "running")

    run_sequence(sequence)


def test_node_that_has_missed_the_removal_of_a_disk_gets_a_fresh_copy():
    async def sequence(run):
        await succeed(run, "AddDisk", size_gb=1)
        await protect_with_third_host(run)
        run.cluster.node("h2").stop_agent()
        later = {"DetachDisk": {"number": 1}, "PrepareVm": {"target": "h3"}, "AddDisk": {"size_gb": 2}}
        for command, fields in later.items():  # the new disk has the number of the former one in DRBD
            assert await run.do(command, vm="web", **fields) == ""
            await run.do("wait", seconds=20)
        assert await run.do("PrepareVm", vm="web", target="h2") == ""
        run.cluster.node("h2").start()
        await step(run, "wait", seconds=20)
        assert (state_of(run), sizes(run), len(volumes(run, "h2"))) == ("protected", [10, 2], 2)

    run_sequence(sequence)


def test_fresh_copy_does_not_delete_the_removed_disk_that_its_node_retains(monkeypatch):
    async def sequence(run):
        await succeed(run, "AddDisk", size_gb=1)
        await protect_with_third_host(run)
        first, second = sorted(volumes(run, "h2"))
        driver, removed = run.cluster.node("h2").host.volumes, []
        remove = driver.remove
        monkeypatch.setattr(driver, "remove", lambda path: removed.append(path) or remove(path))
        set_sync_percent(run, 40)
        assert await run.do("DetachDisk", vm="web", number=1) == ""
        assert await run.do("PrepareVm", vm="web", target="h3") == ""
        await run.do("wait", seconds=20)
        assert await run.do("PrepareVm", vm="web", target="h2") == ""
        set_sync_percent(run, 100)
        await step(run, "wait", seconds=20)
        assert (removed, sorted(volumes(run, "h2"))) == ([first], [first, second])
        assert ("h2", 1) in retained(run)

    run_sequence(sequence)


@pytest.mark.parametrize(
    "commands",
    [("AddDisk", "GrowDisk"), ("AddDisk", "DetachDisk")],
    ids="-".join,
)
def test_replaced_copy_is_retained_with_the_disks_that_it_had(commands):
    async def sequence(run):
        await protect_with_third_host(run, replace_after="off")
        await step(run, "PauseFailover", vm="web")
        await run.do("wait", seconds=5)
        own = volumes(run, "h1")
        await run.do("cut_power", node="h1", seconds=90)
        for command in ("PromoteReplica", "PrepareVm", *commands):
            assert await run.do(command, vm="web", **CHANGES.get(command, {})) == ""
            await run.do("wait", seconds=30)
        await step(run, "wait", seconds=1)
        assert ([disk for disk in retained(run) if disk[0] == "h1"], volumes(run, "h1")) == ([("h1", 10)], own)

    run_sequence(sequence)

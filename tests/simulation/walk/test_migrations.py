"""Migrations and moves between pools that meet an obstacle: each shows it, ends, and loses no disk.

After each sequence the invariants of the walk are checked, the contents of all disks among them.
"""

import asyncio
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from girginosvm.core.errors import HostError
from girginosvm.features.vm.migration.target import MAX_ARRIVALS
from tests.simulation.walk.invariants import running_operations
from tests.simulation.walk.sequences import run_sequence, step

# The request, and the call of the host that copies.
MOVES = {
    "node": ({"target": "h2"}, "migrations.send"),
    "pool": ({"pool": "big"}, "migrations.copy_disks"),
}
each_move = pytest.mark.parametrize(("fields", "copy"), MOVES.values(), ids=MOVES)


@contextmanager
def held(run, node, method, error=None):
    """Let the calls of a driver's method wait until the block ends, and then raise ``error`` if there is one.

    Yields a list with an item for each call.
    """
    state, calls, released = run.cluster.node(node).host.state, [], asyncio.Event()
    apply_faults = state.apply_faults

    async def hold(name):
        if name == method:
            calls.append(name)
            await released.wait()
            if error:
                raise error
        await apply_faults(name)

    with patch.object(state, "apply_faults", hold):
        yield calls
    released.set()


async def until(run, condition, seconds=30):
    deadline_s = run.world.now_s + seconds
    while not condition():
        assert run.world.now_s < deadline_s, running_operations(run.cluster)
        await asyncio.sleep(0.05 if seconds <= 30 else 2)


def last_move(run):
    moves = [each for each in run.cluster.list("ListOperations") if each.kind in ("vm.migrate", "vm.move-disks")]
    return max(moves, key=lambda each: each.created_at)


async def failure(run, seconds=30):
    """The problem with which the newest migration ends."""
    await until(run, lambda: last_move(run).state != "running", seconds)
    assert last_move(run).state == "failed"
    return last_move(run).problem


async def add_data_disk(run):
    await step(run, "AddPool", name="big", path="/srv/big")
    await step(run, "AddDisk", vm="web", size_gb=5)


def guests(run):
    vm = run.find_vm("web").id
    return [node.name for node in run.cluster.nodes if node.host.guest(vm)]


@each_move
def test_disk_that_is_ejected_during_its_copy_moves_at_the_next_attempt(fields, copy):
    async def sequence(run):
        await add_data_disk(run)
        with held(run, "h1", copy) as calls:
            assert await run.do("MigrateVm", vm="web", **fields) == ""
            await until(run, lambda: calls)
            await run.do("eject_disk", vm="web", number=1)
        assert "has ejected the disk" in (await failure(run)).detail
        await run.settle()
        await step(run, "MigrateVm", vm="web", **fields)
        assert (last_move(run).state, run.find_vm("web").restart_needed) == ("done", True)
        await step(run, "RebootVm", vm="web", force=True)

    run_sequence(sequence)


@each_move
@pytest.mark.parametrize("seconds", [0, 0.1, 0.2, 0.3, 0.5, 0.8, 1.2, 1.7, 2.3])
@pytest.mark.parametrize("command", ["StopVm", "DestroyVm"])
def test_vm_is_powered_off_by_force_at_any_moment_of_its_move(fields, copy, seconds, command):
    async def sequence(run):
        await add_data_disk(run)
        assert await run.do("MigrateVm", vm="web", **fields) == ""
        await run.do("wait", seconds=seconds)
        await step(run, command, vm="web", force=True)
        assert not any(node.host.running_vms() for node in run.cluster.nodes)

    run_sequence(sequence)


@each_move
def test_only_a_forced_stop_ends_a_copy_that_hangs(fields, copy):
    async def sequence(run):
        await add_data_disk(run)
        with held(run, "h1", copy) as calls:
            await run.do("MigrateVm", vm="web", **fields)
            await until(run, lambda: calls)
            assert await run.do("StopVm", vm="web") == "vm-migrating"
            await step(run, "StopVm", vm="web", force=True)
            assert (guests(run), last_move(run).problem.code) == ([], "migration-cancelled")
            assert last_move(run).problem.detail.endswith("stopped or deleted with --force")
        await step(run, "StartVm", vm="web")
        assert guests(run) == ["h1"]

    run_sequence(sequence)


@pytest.mark.parametrize("command", ["PrepareVm", "MigrateVm", "UnprepareVm"])
@pytest.mark.parametrize("seconds", [0.2, 1, 2, 3])
def test_forced_stop_keeps_the_data_of_replicated_disks(command, seconds):
    async def sequence(run):
        if command != "PrepareVm":
            await step(run, "PrepareVm", vm="web")
        assert await run.do(command, vm="web") == ""
        await run.do("wait", seconds=seconds)
        await step(run, "StopVm", vm="web", force=True)
        assert guests(run) == []
        await step(run, "StartVm", vm="web")
        assert len(guests(run)) == 1

    run_sequence(sequence)


def test_takeover_during_ha_unprepare_leaves_no_volume():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        with held(run, "h1", "migrations.copy_disks") as calls:
            await run.do("UnprepareVm", vm="web")
            await until(run, lambda: calls)
            await run.do("cut_power", node="h1", seconds=15)
        await step(run, "PromoteReplica", vm="web", force=True)
        assert guests(run) == ["h2"]

    run_sequence(sequence)


@each_move
def test_copy_that_makes_no_progress_ends(fields, copy):
    async def sequence(run):
        await add_data_disk(run)
        with held(run, "h1", copy):
            await run.do("MigrateVm", vm="web", **fields)
            assert "no progress for 15 minutes" in (await failure(run, 16 * 60)).detail
            await run.settle()

    run_sequence(sequence)


def test_migration_names_the_bridge_that_the_target_lacks_and_ends():
    async def sequence(run):
        with held(run, "h2", "bridges.ensure"):
            run.cluster.node("h2").host.state.section("bridges").clear()
            await run.do("MigrateVm", vm="web")
            await until(run, lambda: "waiting for bridge" in last_move(run).step)
            assert "waiting for bridge" in (await failure(run, 150)).detail

    run_sequence(sequence)


def test_migration_waits_for_the_image_while_the_agent_of_the_source_restarts():
    async def sequence(run):
        await run.do("stop_agent", node="h1", seconds=0)
        assert await run.do("MigrateVm", vm="web") == ""
        await run.do("wait", seconds=3)
        await run.do("start_agent", node="h1")
        await run.settle()
        assert (last_move(run).state, guests(run)) == ("done", ["h2"])

    run_sequence(sequence)


def test_migration_names_the_image_that_the_target_fetches():
    async def sequence(run):
        with held(run, "h2", "images.receive"):
            await run.do("MigrateVm", vm="web")
            await until(run, lambda: last_move(run).step == "copying image linux from h1")
        await run.settle()
        assert guests(run) == ["h2"]

    run_sequence(sequence)


@pytest.mark.parametrize(("node", "fields"), [("h2", {"target": "h2"}), ("h1", {"pool": "big"})])
def test_cancellation_does_not_wait_for_a_volume_that_is_being_zeroed(node, fields):
    """Fails if the cancellation is refused, or the operation or its leftover volumes remain, while the call that
    creates a volume still hangs."""

    async def sequence(run):
        await add_data_disk(run)
        with held(run, node, "volumes.ensure") as calls:
            await run.do("MigrateVm", vm="web", **fields)
            await until(run, lambda: calls)
            await step(run, "CancelMigration", vm="web")
            await until(run, lambda: not run.cluster.engine.rows("SELECT 1 FROM vm_leftover"))

    run_sequence(sequence)


def test_migration_ends_when_the_agent_of_the_target_does_not_run():
    async def sequence(run):
        run.cluster.node("h2").stop_agent()
        await run.do("MigrateVm", vm="web")
        assert (await failure(run, 300)).code == "node-unreachable"
        run.cluster.node("h2").start()

    run_sequence(sequence)


@pytest.mark.parametrize(("is_cancelled", "code"), [(False, "node-unreachable"), (True, "migration-cancelled")])
def test_target_ends_the_migration_of_a_source_that_has_failed(is_cancelled, code):
    async def sequence(run):
        with held(run, "h1", "migrations.send") as calls:
            await run.do("MigrateVm", vm="web")
            await until(run, lambda: calls)
            await run.do("cut_power", node="h1", seconds=0)
        await until(run, lambda: last_move(run).step == "waiting: node h1 is unreachable")
        if is_cancelled:
            await run.do("CancelMigration", vm="web")
        assert (await failure(run, 5 if is_cancelled else 320)).code == code
        await run.settle()
        assert guests(run) == ["h1"]

    run_sequence(sequence)


@each_move
def test_migration_names_a_libvirt_that_does_not_answer_and_ends(fields, copy):
    async def sequence(run):
        async def unreachable(only=None):
            raise HostError("libvirt-unreachable", "libvirt does not run")

        await add_data_disk(run)
        with patch.object(run.cluster.node("h1").host.domains, "observe", unreachable):
            await run.do("MigrateVm", vm="web", **fields)
            await until(run, lambda: last_move(run).step == "libvirt does not run; retrying")
            assert (await failure(run, 320)).code == "libvirt-unreachable"

    run_sequence(sequence)


def test_vms_of_a_large_batch_wait_for_a_place_on_the_target():
    async def sequence(run):
        names = [f"vm{number}" for number in range(MAX_ARRIVALS + 2)]
        for name in names:
            await run.do("CreateVm", name=name, image="linux", node="h1", memory_mb=64)
        await run.settle()

        def waiting():
            return [each for each in running_operations(run.cluster) if "other VMs" in each.step]

        with held(run, "h1", "migrations.send") as calls:
            await run.do("MigrateVms", vms=names, target="h2")
            await until(run, lambda: len(calls) >= MAX_ARRIVALS and len(waiting()) == 2)
            assert len(calls) == MAX_ARRIVALS
        await run.settle()
        assert {run.find_vm(name).node for name in names} == {"h2"}

    run_sequence(sequence)


def test_failed_copy_is_deleted_while_the_guest_is_paused_for_lack_of_space():
    async def sequence(run):
        await add_data_disk(run)
        host = run.cluster.node("h1").host
        with held(run, "h1", "migrations.copy_disks", HostError("disk-copy-failed", "No space left")) as calls:
            await run.do("MigrateVm", vm="web", pool="big")
            await until(run, lambda: calls)
            await run.do("fill_pool", node="h1", pool="default")
        await failure(run)
        await until(run, lambda: not any("/srv/big/" in path for path in host.state.section("volumes")))
        assert host.running_vms() == []

    run_sequence(sequence)


def test_old_disk_of_a_stopped_vm_stays_while_its_copy_is_missing():
    async def sequence(run):
        await add_data_disk(run)
        await step(run, "StopVm", vm="web")
        volumes = run.cluster.node("h1").host.state.section("volumes")
        old = set(volumes)
        with held(run, "h1", "domains.define") as calls:
            await run.do("MigrateVm", vm="web", pool="big")
            await until(run, lambda: calls)
            new = max(volumes.keys() - old)
            size = volumes.pop(new)
        await run.do("wait", seconds=20)
        assert old <= volumes.keys()
        volumes[new] = size

    run_sequence(sequence)


@pytest.mark.parametrize(("command", "fields"), [("MigrateVm", {"pool": "big"}), ("PrepareVm", {})])
def test_guest_that_has_shut_itself_down_gets_other_disks_and_stays_off(command, fields):
    async def sequence(run):
        await add_data_disk(run)
        await step(run, "end_guest", vm="web", reason="shutdown")
        before = {disk.path for disk in run.find_vm("web").disks}
        await step(run, command, vm="web", **fields)
        assert (guests(run), before & {disk.path for disk in run.find_vm("web").disks}) == ([], set())

    run_sequence(sequence)


def test_disks_keep_their_pools_through_evacuation_return_and_replication():
    async def sequence(run):
        def place():
            return run.find_vm("web").node, [disk.pool for disk in run.find_vm("web").disks]

        await step(run, "AddPool", name="big", volume_group="vg0")
        await step(run, "AddDisk", vm="web", size_gb=50, pool="big")
        for command, node in (("BeginMaintenance", "h2"), ("EndMaintenance", "h1")):
            await run.do(command, node="h1")
            await until(run, lambda node=node: place()[0] == node)
            await run.settle()
            assert place() == (node, ["default", "big"])
        await step(run, "PrepareVm", vm="web")
        assert place() == ("h1", ["default", "big"])

    run_sequence(sequence)


def test_evacuation_passes_vms_whose_migration_is_refused_although_a_node_has_room():
    """Fails if "web" does not reach h2 within 30 s while snapshots keep two other VMs from migrating, or if those do
    not follow within 120 s of the end of the snapshots."""

    async def sequence(run):
        for name in ("a", "b"):
            await step(run, "CreateVm", name=name, image="linux", node="h1", memory_mb=64)
        with held(run, "h1", "snapshots.create"):
            for name in ("a", "b"):
                await run.do("CreateSnapshot", vm=name, name="slow")
            await run.do("BeginMaintenance", node="h1")
            await until(run, lambda: run.find_vm("web").node == "h2")
        await until(run, lambda: {vm.node for vm in run.cluster.vms()} == {"h2"}, 120)

    run_sequence(sequence)


def test_cancelled_replication_is_not_called_a_migration():
    async def sequence(run):
        with held(run, "h1", "migrations.copy_disks") as calls:
            await run.do("PrepareVm", vm="web")
            await until(run, lambda: calls)
            (operation,) = run.cluster.list("ListOperations", filter="kind=vm.replicate")
            assert await run.do("CancelOperation", operation=operation.id) == ""
            await run.do("wait", seconds=10)
        await run.settle()
        (operation,) = run.cluster.list("ListOperations", filter="kind=vm.replicate")
        assert operation.problem.detail == "the copying of the disks was cancelled"

    run_sequence(sequence)

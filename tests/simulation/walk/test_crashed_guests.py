"""A guest that KVM stops is started again, whatever its disks are and whatever is being done to it."""

import pytest

from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_migrations import held, until


def assert_crashed_once_and_runs(run, name, node):
    vm = run.find_vm(name)
    crashes = run.cluster.list("ListEvents", filter="kind=vm.crashed")
    assert (vm.state, vm.node, vm.problem, len(crashes)) == ("running", node, None, 1)


@pytest.mark.parametrize("storage", ["local", "drbd", "ceph", "nfs"])
def test_guest_starts_again_on_its_node(storage):
    async def sequence(run):
        is_shared = storage in ("ceph", "nfs")
        if is_shared:
            await step(run, "add_shared_pools")
        await step(run, "CreateVm", name="db", image="linux", node="h1", **({"pool": storage} if is_shared else {}))
        if storage != "local":
            await step(run, "PrepareVm", vm="db")
        await step(run, "end_guest", vm="db", reason="internal error")
        await step(run, "wait", seconds=5)
        assert_crashed_once_and_runs(run, "db", "h1")

    run_sequence(sequence, node_count=3)


def test_guest_that_kvm_stops_during_its_migration_starts_on_the_target():
    async def sequence(run):
        with held(run, "h1", "migrations.send") as calls:
            assert await run.do("MigrateVm", vm="web", target="h2") == ""
            await until(run, lambda: calls)
            await run.do("end_guest", vm="web", reason="internal error")
        await step(run, "wait", seconds=10)
        assert_crashed_once_and_runs(run, "web", "h2")

    run_sequence(sequence)


def test_guest_that_kvm_stops_again_at_once_starts_half_a_minute_later():
    async def sequence(run):
        for _ in range(2):
            await run.do("end_guest", vm="web", reason="internal error")
            await run.do("wait", seconds=5)
        assert (run.find_vm("web").state, run.find_vm("web").problem.code) == ("paused", "vm-crashed")
        await step(run, "wait", seconds=30)
        assert (run.find_vm("web").state, run.find_vm("web").problem) == ("running", None)

    run_sequence(sequence)

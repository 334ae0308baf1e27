"""VMs that are off move to another node. The invariants of the walk check the contents of their disks."""

import pytest

from girginosvm.core.errors import HostError
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_migrations import add_data_disk, failure, guests, held, last_move, until


def place(run):
    vm = run.find_vm("web")
    return vm.node, vm.state


@pytest.mark.parametrize("how", ["StopVm", "SuspendVm", "by itself"])
def test_vm_that_is_off_moves_with_its_snapshots_and_never_runs(how):
    async def sequence(run):
        await step(run, "AddDisk", vm="web", size_gb=5)
        await step(run, "CreateSnapshot", vm="web", name="first", memory=True)
        if how == "by itself":
            run.cluster.node("h1").host.domains.kill(run.find_vm("web").id, reason="shutdown")
            await until(run, lambda: place(run) == ("h1", "stopped"))
        else:
            await step(run, how, vm="web")
        with held(run, "h1", "domains.start") as here, held(run, "h2", "domains.start") as there:
            await step(run, "MigrateVm", vm="web")
        assert (last_move(run).state, place(run), here, there) == ("done", ("h2", "stopped"), [], [])
        await step(run, "UnsuspendVm" if how == "SuspendVm" else "StartVm", vm="web")
        await step(run, "RevertSnapshot", vm="web", snapshot="first")
        assert guests(run) == ["h2"]

    run_sequence(sequence)


def test_uefi_variables_and_tpm_move_along():
    async def sequence(run):
        await step(run, "CreateVm", name="safe", image="linux", node="h1", firmware="uefi", tpm=True)
        await step(run, "StopVm", vm="safe")
        vm = run.find_vm("safe").id

        def files(node):
            return [run.cluster.node(node).host.state.section(name).get(vm) for name in ("uefi_variables", "tpms")]

        before = files("h1")
        assert all(before)
        await step(run, "MigrateVm", vm="safe")
        assert (files("h1"), files("h2")) == ([None, None], before)

    run_sequence(sequence)


@pytest.mark.parametrize("node", ["h1", "h2"])
@pytest.mark.parametrize("fault", ["failing", "fatal"])
def test_fault_at_each_call_of_a_host_leaves_the_vm_whole_on_one_node(node, fault):
    async def sequence(run):
        await add_data_disk(run)
        await step(run, "StopVm", vm="web")
        state, results = run.cluster.node(node).host.state, set()
        for call in range(1, 13):
            getattr(state, fault).add(state.calls + call)
            assert await run.do("MigrateVm", vm="web") == ""
            await run.do("wait", seconds=15)
            await run.settle()
            getattr(state, fault).clear()
            results.add(place(run))
            if place(run)[0] == "h2":
                await step(run, "MigrateVm", vm="web")
        assert results == {("h1", "stopped"), ("h2", "stopped")}

    run_sequence(sequence)


@pytest.mark.parametrize("obstacle", ["cancelled", "started on its host", "no space"])
def test_vm_stays_unless_its_copy_is_complete_and_current(obstacle):
    async def sequence(run):
        await step(run, "StopVm", vm="web")
        domains = run.cluster.node("h1").host.domains
        error = HostError("disk-full", obstacle) if obstacle == "no space" else None
        with held(run, "h2", "firmware.write_files", error) as calls:
            await run.do("MigrateVm", vm="web")
            await until(run, lambda: calls)
            assert await run.do("StartVm", vm="web") == "vm-migrating"
            if obstacle == "cancelled":
                await run.do("CancelMigration", vm="web")
            elif not error:
                (domain,) = await domains.observe()
                await domains.start(domain.id, generation=domain.generation)
        assert obstacle in (await failure(run)).detail
        await run.settle()
        assert place(run) == ("h1", "stopped")

    run_sequence(sequence)


def test_stopped_vm_leaves_for_a_maintenance_when_it_can_and_returns():
    async def sequence(run):
        await step(run, "StopVm", vm="web")
        await step(run, "BeginMaintenance", node="h2")
        await step(run, "BeginMaintenance", node="h1")
        (vm,) = run.cluster.list("ShowEvacuation", node=run.cluster.node("h1").id)
        assert (vm.state, vm.code, [reason.node for reason in vm.reasons]) == ("stays", "vm-off", ["h2"])
        assert "cannot move" in vm.detail
        await step(run, "EndMaintenance", node="h2")
        await until(run, lambda: place(run) == ("h2", "stopped"), 120)
        await step(run, "EndMaintenance", node="h1")
        await until(run, lambda: place(run) == ("h1", "stopped"), 120)

    run_sequence(sequence)


def test_end_of_a_suspension_cancels_the_move_and_starts_the_vm():
    async def sequence(run):
        await step(run, "SuspendVm", vm="web")
        with held(run, "h1", "migrations.send") as calls:
            await run.do("MigrateVm", vm="web")
            await until(run, lambda: calls)
            await step(run, "UnsuspendVm", vm="web")
        assert (guests(run), last_move(run).problem.code) == (["h1"], "migration-cancelled")

    run_sequence(sequence)

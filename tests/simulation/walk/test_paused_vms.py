"""Paused and hibernated VMs meet the other features, and failures of agents and hosts."""

import asyncio
from unittest.mock import patch

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import GIB
from girginosvm.features.backup.recovery.plan import RecoveryRequest
from girginosvm.features.backup.recovery.queries import _foresee
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up, backups, with_destination
from tests.simulation.walk.test_migrations import until
from tests.simulation.walk.test_shared_pools import each_pool, with_shared_vm


def guest(run, name="web"):
    """The node of a VM, its state in the list, and libvirt's reason on its host."""
    vm = run.find_vm(name)
    return vm.node, vm.state, run.cluster.node(vm.node).host.state.section("domains")[vm.id]["reason"]


def events(run, kind):
    return [event.text for event in run.cluster.list("ListEvents") if event.kind == kind]


def saved_files(run):
    return [path for node in run.world.nodes for path in node.host.state.section("saved_memory")]


def downtime_reasons(run):
    return {row["reason"] for row in run.cluster.engine.rows("SELECT reason FROM availability_interval")}


async def hang(*_, **__):
    await asyncio.sleep(1000)


async def protect(run):
    await step(run, "PrepareVm", vm="web")
    assert await run.do("ArmHa") == ""
    await run.do("wait", seconds=30)


@with_destination
async def test_pause_outlasts_changes_copies_moves_and_a_restart_of_the_agent(run):
    await step(run, "PauseVm", vm="web")
    await step(run, "ChangeVm", vm="web", disk_iops=100)
    await step(run, "CreateSnapshot", vm="web", name="one")
    await back_up(run)
    assert await run.do("AddDisk", vm="web", size_gb=1) == "vm-paused"
    assert (guest(run), downtime_reasons(run) - {"up", "new"}) == (("h1", "paused", "user"), {"stopped"})
    await step(run, "MigrateVm", vm="web")
    assert (events(run, "vm.migration-failed"), guest(run)) == ([], ("h2", "paused", "user"))
    await step(run, "BeginMaintenance", node="h2")
    await step(run, "crash_agent", node="h1")
    assert guest(run) == ("h1", "paused", "user")
    await step(run, "ResumeVm", vm="web")
    assert guest(run) == ("h1", "running", "unpaused")


def test_start_reboot_and_stop_end_a_pause():
    async def sequence(run):
        for action, state in (("StartVm", "running"), ("RebootVm", "running"), ("StopVm", "stopped")):
            await step(run, "PauseVm", vm="web")
            await step(run, action, vm="web")
            assert (run.find_vm("web").state, run.cluster.engine.rows("SELECT * FROM vm_pause")) == (state, [])
        assert [await run.do(action, vm="web") for action in ("PauseVm", "ResumeVm", "HibernateVm")] == ["vm-off"] * 3

    run_sequence(sequence)


@pytest.mark.parametrize("reason", ["migration", "postcopy failed", "watchdog"])
@pytest.mark.parametrize("was_paused", [False, True])
def test_resume_leaves_a_guest_alone_that_is_paused_for_another_reason(reason, was_paused):
    async def sequence(run):
        if was_paused:
            await step(run, "PauseVm", vm="web")
        run.cluster.node("h1").host.domains.pause(run.find_vm("web").id, reason=reason)
        await run.do("wait", seconds=5)
        assert await run.do("ResumeVm", vm="web") == ("" if was_paused and reason == "migration" else "vm-paused")
        await run.do("wait", seconds=60)
        assert guest(run) == ("h1", "paused", reason)
        await step(run, "StopVm", vm="web", force=True)

    run_sequence(sequence)


def test_paused_vm_stays_protected_and_a_failover_leaves_it_off():
    async def sequence(run):
        await protect(run)
        await step(run, "PauseVm", vm="web")
        await run.do("wait", seconds=120)
        assert (guest(run), events(run, "vm.unprotected")) == (("h1", "paused", "user"), [])
        await step(run, "cause_failover", vm="web")
        assert guest(run)[:2] == ("h2", "stopped")
        assert events(run, "vm.left-off") == ["VM web stays off on its new node, because it was paused"]
        await step(run, "StartVm", vm="web")

    run_sequence(sequence)


def test_reboot_of_the_host_leaves_a_paused_vm_off_and_keeps_saved_memory():
    async def sequence(run):
        await step(run, "CreateVm", name="db", image="linux", node="h1")
        await step(run, "PauseVm", vm="web")
        await step(run, "HibernateVm", vm="db")
        await step(run, "cut_power", node="h1", seconds=5)
        assert (run.find_vm("web").state, len(events(run, "vm.left-off"))) == ("stopped", 1)
        await step(run, "StartVm", vm="db")
        assert guest(run, "db") == ("h1", "running", "unpaused")

    run_sequence(sequence)


@with_destination
async def test_hibernated_vm_refuses_all_but_harmless_changes_and_continues(run):
    await step(run, "CreateSnapshot", vm="web", name="old")
    booked = run.cluster.list("ListPools")[0].booked_bytes
    await step(run, "HibernateVm", vm="web")
    assert run.cluster.list("ListPools")[0].booked_bytes == booked + GIB
    await back_up(run)
    refused = (
        *(("ChangeVm", {"memory_mb": 2048}), ("ChangeVm", {"firmware": "uefi"}), ("ChangeVm", {"disk_bus": "sata"})),
        *(("AddDisk", {"size_gb": 1}), ("GrowDisk", {"size_gb": 20}), ("RevertSnapshot", {"snapshot": "old"})),
        *(("RebuildVm", {"image": "linux", "confirm": True}), ("MigrateVm", {}), ("PrepareVm", {})),
    )
    for action, fields in refused:
        assert await run.do(action, vm="web", **fields) == "vm-hibernated", (action, fields)
    assert await run.do("RestoreBackup", backup=backups(run)[-1].id, replace=True) == "vm-hibernated"
    await step(run, "ChangeVm", vm="web", notes="asleep", disk_iops=100)
    await step(run, "CreateSnapshot", vm="web", name="new")
    await step(run, "CloneVm", vm="web", name="clone")
    await step(run, "StopVm", vm="web")
    await step(run, "BeginMaintenance", node="h1")
    copies = (backups(run)[-1], run.cluster.list("ListSnapshots", vm=run.find_vm("web").id)[-1])
    assert [each.consistency for each in copies] == ["crash", "crash"]
    assert (guest(run), len(saved_files(run))) == (("h1", "hibernated", "saved"), 1)
    await step(run, "EndMaintenance", node="h1")
    await step(run, "StartVm", vm="web")
    assert (guest(run), saved_files(run), len(events(run, "vm.continued"))) == (("h1", "running", "unpaused"), [], 1)


def test_memory_goes_with_a_discard_a_new_customer_and_the_deletion():
    async def sequence(run):
        await step(run, "CreateCustomer", name="acme", email="ops@acme.io")
        await step(run, "ChangeVm", vm="web", project="acme")
        for action, fields in (("HibernateVm", {"discard_memory": True}), ("ChangeVm", {"project": "default"})):
            await step(run, "HibernateVm", vm="web")
            await step(run, action, vm="web", **fields)
            assert (run.find_vm("web").state, saved_files(run)) == ("stopped", [])
            await step(run, "StartVm", vm="web")
            assert guest(run)[2] == "booted"
        await step(run, "HibernateVm", vm="web")
        await step(run, "DestroyVm", vm="web")
        assert saved_files(run) == []

    run_sequence(sequence)


def test_memory_that_was_loaded_before_a_power_failure_is_not_loaded_again():
    async def sequence(run):
        await step(run, "HibernateVm", vm="web")
        with patch.object(run.cluster.node("h1").host.domains, "start", hang):
            assert await run.do("StartVm", vm="web") == ""
            await run.do("wait", seconds=10)
        assert (guest(run)[2], saved_files(run)) == ("migration", [])
        await step(run, "cut_power", node="h1", seconds=5)
        assert (guest(run), len(events(run, "vm.memory-discarded"))) == (("h1", "running", "booted"), 1)

    run_sequence(sequence)


@pytest.mark.parametrize("call", [pytest.param(n, marks=() if n == 3 else pytest.mark.soak) for n in range(1, 8)])
def test_guest_continues_although_the_agent_crashes(call):
    async def sequence(run):
        for action in ("HibernateVm", "StartVm"):
            await run.do("crash_agent_after", node="h1", call=call)
            await step(run, action, vm="web")
        assert guest(run) == ("h1", "running", "unpaused")

    run_sequence(sequence)


def test_vm_keeps_running_if_its_memory_cannot_be_saved_and_keeps_memory_that_cannot_be_loaded():
    async def sequence(run):
        snapshots = run.cluster.node("h1").host.snapshots
        with patch.object(snapshots, "save_memory", side_effect=HostError("libvirt-refused", "No space left")):
            assert await run.do("HibernateVm", vm="web") == ""
            await run.do("wait", seconds=10)
        assert (guest(run), len(events(run, "vm.task-failed"))) == (("h1", "running", "booted"), 1)
        await step(run, "HibernateVm", vm="web")
        with patch.object(snapshots, "load_memory", side_effect=HostError("libvirt-refused", "another CPU")):
            assert await run.do("StartVm", vm="web") == ""
            await run.do("wait", seconds=10)
            assert ("--discard-memory" in run.find_vm("web").problem.detail, len(saved_files(run))) == (True, 1)
            await step(run, "HibernateVm", vm="web", discard_memory=True)
        assert guest(run) == ("h1", "running", "booted")

    run_sequence(sequence)


def test_failover_of_a_hibernated_vm_discards_its_memory():
    async def sequence(run):
        await protect(run)
        await step(run, "HibernateVm", vm="web")
        await step(run, "StartVm", vm="web")
        assert guest(run) == ("h1", "running", "unpaused")
        await step(run, "HibernateVm", vm="web")
        await step(run, "cause_failover", vm="web")
        assert guest(run)[:2] == ("h1", "hibernated")  # no failover moves a VM that is off
        with patch.object(run.cluster.node("h1").host.snapshots, "load_memory", hang):
            assert await run.do("StartVm", vm="web") == ""
            await run.do("wait", seconds=5)
        await step(run, "cause_failover", vm="web")
        assert (guest(run)[:2], saved_files(run)) == (("h2", "running"), [])
        assert "another node has taken the VM over" in events(run, "vm.memory-discarded")[0]

    run_sequence(sequence)


@each_pool
@with_shared_vm
async def test_vm_on_a_shared_pool_moves_paused_and_is_hibernated(run, pool):
    await step(run, "PauseVm", vm="db")
    await step(run, "MigrateVm", vm="db", target="h2")
    assert guest(run, "db") == ("h2", "paused", "user")
    await step(run, "HibernateVm", vm="db")
    assert await run.do("MigrateVm", vm="db") == "vm-hibernated"
    await step(run, "StartVm", vm="db")
    assert (guest(run, "db"), len(events(run, "vm.continued"))) == (("h2", "running", "unpaused"), 1)


def test_vm_stays_paused_when_its_host_joins():
    async def sequence(run):
        await run.do("set_up_host")
        await step(run, "upload_image", node="h3", name="other")
        await step(run, "CreateVm", name="db", image="other", memory_mb=256, disk_gb=2)
        await step(run, "RebootVm", vm="db")
        await step(run, "PauseVm", vm="db")
        await step(run, "join_host")
        assert guest(run, "db") == ("h3", "paused", "user")
        await step(run, "ResumeVm", vm="db")

    run_sequence(sequence)


def test_paused_vm_gets_its_protection_and_resume_does_not_wait_for_that():
    async def sequence(run):
        await step(run, "PauseVm", vm="web")
        assert await run.do("ChangeVm", vm="web", protect=True) == ""
        await until(run, lambda: run.cluster.engine.rows("SELECT 1 FROM vm_migration"))
        assert await run.do("ResumeVm", vm="web") == ""
        await until(run, lambda: guest(run)[1] == "running", 200)
        await step(run, "PauseVm", vm="web")
        await run.do("wait", seconds=400)
        assert (guest(run), run.find_vm("web").disks[0].path[:9]) == (("h1", "paused", "user"), "/dev/drbd")

    run_sequence(sequence)


@pytest.mark.parametrize("agent", ["runs", "returns first", "returns after the request to start"])
def test_memory_is_discarded_after_another_program_has_booted_the_vm(agent):
    async def sequence(run):
        await step(run, "HibernateVm", vm="web")
        domains, vm = run.cluster.node("h1").host.domains, run.find_vm("web").id
        if agent != "runs":
            await run.do("stop_agent", node="h1", seconds=1)
        await domains.start(vm, generation=(await domains.observe([vm]))[0].generation)
        if agent != "runs":
            domains.kill(vm, reason="shutdown")
        if agent != "returns after the request to start":
            await run.do("start_agent", node="h1")
            await run.do("wait", seconds=60)
            assert (run.find_vm("web").state, saved_files(run)) == ("stopped", [])
        assert await run.do("StartVm", vm="web") == ""
        if agent == "returns after the request to start":
            await run.do("start_agent", node="h1")
        await run.settle()
        assert (guest(run), saved_files(run)) == (("h1", "running", "booted"), [])
        assert len(events(run, "vm.memory-discarded")) == 1

    run_sequence(sequence)


def test_takeover_by_a_user_needs_the_memory_discarded():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")
        await step(run, "HibernateVm", vm="web")
        await run.do("cut_power", node="h1", seconds=20)
        assert run.find_vm("web").state == "hibernated"  # clients offer to discard the memory only in this state
        assert await run.do("PromoteReplica", vm="web", force=True) == "vm-hibernated"
        assert await run.do("HibernateVm", vm="web", discard_memory=True) == ""
        await step(run, "PromoteReplica", vm="web", force=True)
        assert (run.find_vm("web").node, saved_files(run)) == ("h2", [])

    run_sequence(sequence)


@with_destination
async def test_preview_of_a_recovery_foresees_the_refusal_for_a_hibernated_vm(run):
    await back_up(run)
    await step(run, "HibernateVm", vm="web")
    await run.do("cut_power", node="h1", seconds=20)
    preview = _foresee(run.cluster.engine.reader, run.find_vm("web").id, RecoveryRequest(), 0, None)
    assert preview.refusal.code == await run.do("RecoverVm", vm="web") == "vm-hibernated"


@with_destination
async def test_list_of_protections_calls_a_hibernated_vm_hibernated(run):
    def shown():
        (item,) = run.cluster.list("ListProtections", all=True)
        return item.state, item.detail

    await protect(run)
    await step(run, "HibernateVm", vm="web")
    assert shown() == ("hibernated", "the VM is hibernated")
    await step(run, "HibernateVm", vm="web", discard_memory=True)
    assert shown() == ("stopped", "the VM is stopped")

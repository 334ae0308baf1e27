"""A replicated VM gets a new copy on a third node. The markers show that no write is lost on the way."""

import random

import pytest

from tests.simulation.walk.run import Run
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.walk import Walk
from tests.simulation.walk.world import simulate


async def protect_with_third_host(run, replace_after="1m"):
    """The VM "web" is on h1, and its standby node is h2."""
    await step(run, "PrepareVm", vm="web")
    await run.do("set_up_host")
    await step(run, "join_host")
    await step(run, "ArmHa", replace_after=replace_after)
    await step(run, "wait", seconds=10)
    assert state_of(run) == "protected"


def state_of(run):
    return run.cluster.list("ListProtections")[0].state


def roles(run):
    return {copy.node: copy.role for copy in run.cluster.list("ListReplicas")}


def link(run):
    return run.world.links[run.find_vm("web").id]


def set_sync_percent(run, percent):
    with link(run).edit() as resource:
        resource.sync_percent = percent


def volumes(run, node):
    return list(run.cluster.node(node).host.state.section("volumes"))


async def begin_slow_replacement(run):
    await protect_with_third_host(run)
    set_sync_percent(run, 40)
    assert await run.do("PrepareVm", vm="web", target="h3") == ""
    await run.do("wait", seconds=10)
    assert roles(run) == {"h1": "primary", "h2": "replaced", "h3": "secondary"}


def test_vm_is_protected_again_after_a_failover_whose_host_stays_off():
    async def sequence(run):
        await protect_with_third_host(run)
        await run.do("cut_power", node="h1", seconds=50)
        assert roles(run) == {"h1": "secondary", "h2": "primary"}
        await run.do("guests_write")
        await run.do("wait", seconds=45)
        assert roles(run) == {"h1": "removing", "h2": "primary", "h3": "secondary"}

        # The old host boots with its old database, and so with the old secret and port.
        with link(run).edit() as resource:
            resource.copies[run.cluster.node("h1").id].up = True
        assert not link(run).read().peers(run.cluster.node("h1").id)

        await step(run, "wait", seconds=1)
        await step(run, "wait", seconds=10)
        assert (state_of(run), volumes(run, "h1")) == ("protected", [])
        await step(run, "cause_failover", vm="web")
        assert run.find_vm("web").node == "h3"

    run_sequence(sequence)


def test_old_copy_of_a_working_standby_node_goes_only_when_the_new_one_is_up_to_date():
    async def sequence(run):
        await begin_slow_replacement(run)
        await run.do("guests_write")
        assert (state_of(run), len(volumes(run, "h2"))) == ("unprotected", 1)
        assert len(run.cluster.list("ListOperations", filter="state=running")) == 1
        assert await run.do("RemoveMember", member="h2") == "node-has-machines"
        set_sync_percent(run, 100)
        await step(run, "wait", seconds=15)
        assert (state_of(run), volumes(run, "h2")) == ("protected", [])
        await step(run, "MigrateVm", vm="web")
        assert run.find_vm("web").node == "h3"

    run_sequence(sequence)


@pytest.mark.parametrize("agent_is_down", [False, True])
def test_replacement_is_taken_back_if_the_own_copy_has_failed_unreported(agent_is_down):
    async def sequence(run):
        await protect_with_third_host(run)
        if agent_is_down:  # only the old standby node can tell
            run.cluster.node("h1").stop_agent()
            assert await run.do("PrepareVm", vm="web", target="h3") == ""
            await run.do("break_disks", node="h1")
        else:
            run.cluster.node("h2").stop_agent()
            await run.do("break_disks", node="h1")
            assert await run.do("PrepareVm", vm="web", target="h3") == ""
        await run.do("wait", seconds=10)
        await run.do("guests_write")
        assert roles(run) == {"h1": "primary", "h2": "secondary", "h3": "replaced"}
        assert run.find_vm("web").state == "running"
        for node in run.cluster.nodes:
            node.start()
        await step(run, "wait", seconds=5)
        assert roles(run).keys() == {"h1", "h2"}

    run_sequence(sequence)


def test_old_copy_can_be_promoted_if_the_host_fails_before_the_new_one_is_complete():
    async def sequence(run):
        await begin_slow_replacement(run)
        await run.do("cut_power", node="h1", seconds=30)
        assert run.find_vm("web").node == "h1"
        assert await run.do("PromoteReplica", vm="web") == "replica-outdated"
        assert await run.do("PromoteReplica", vm="web", force=True) == ""
        await run.do("wait", seconds=30)
        assert (run.find_vm("web").node, run.find_vm("web").state) == ("h2", "running")
        set_sync_percent(run, 100)
        run.cluster.node("h1").start()
        await run.do("wait", seconds=10)
        await run.do("RecoverReplicas", vm="web", discard="h1")

    run_sequence(sequence)


def test_old_node_gets_a_fresh_copy_when_a_user_goes_back_to_it():
    async def sequence(run):
        await begin_slow_replacement(run)
        await run.do("guests_write")
        assert await run.do("PrepareVm", vm="web", target="h2") == ""
        set_sync_percent(run, 100)
        await step(run, "wait", seconds=15)
        assert (state_of(run), roles(run)) == ("protected", {"h1": "primary", "h2": "secondary"})

    run_sequence(sequence)


@pytest.mark.parametrize(
    ("action", "fields", "is_retained"),
    [
        ("DestroyVm", {"force": True}, True),
        ("DestroyVm", {"force": True, "purge": True}, False),
        ("UnprepareVm", {}, False),
    ],
)
def test_kept_copy_ends_with_the_replication(action, fields, is_retained):
    async def sequence(run):
        await begin_slow_replacement(run)
        await step(run, action, vm="web", **fields)
        assert (roles(run), bool(volumes(run, "h2"))) == ({}, is_retained)

    run_sequence(sequence)


def test_copy_that_a_user_has_taken_a_vm_from_is_retained():
    async def sequence(run):
        await protect_with_third_host(run, replace_after="off")
        await step(run, "PauseFailover", vm="web")
        await run.do("wait", seconds=5)
        await run.do("cut_power", node="h1", seconds=90)
        assert await run.do("PromoteReplica", vm="web") == ""
        await run.do("wait", seconds=30)
        assert roles(run) == {"h1": "secondary", "h2": "primary"}
        await step(run, "PrepareVm", vm="web")
        assert [disk.node for disk in run.cluster.list("ListDisks")] == ["h1"]

    run_sequence(sequence)


def test_vm_no_longer_returns_to_a_node_whose_copy_was_replaced():
    async def sequence(run):
        await protect_with_third_host(run)
        await step(run, "BeginMaintenance", node="h1")
        await step(run, "wait", seconds=10)
        await step(run, "PrepareVm", vm="web", target="h3")
        await step(run, "EndMaintenance", node="h1")
        for action, node in (("BeginMaintenance", "h3"), ("EndMaintenance", "h2")):
            await step(run, action, node="h2")
            await step(run, "wait", seconds=10)
            assert run.find_vm("web").node == node

    run_sequence(sequence)


class ReplacingWalk(Walk):
    """Each step begins with a new copy of a replicated VM, whose resync may last until the end of the step."""

    async def _act(self):
        run, chance = self.run, random.Random(f"{self.run.world.seed} {self.run.world.now_s}")
        copies = [copy for copy in run.cluster.list("ListReplicas") if run.find_vm(copy.vm_id)]
        if not copies:
            await self._try("PrepareVm")
            return
        copy = chance.choice(copies)
        with run.world.links[copy.vm_id].edit() as resource:
            resource.sync_percent = chance.choice((40, 100))
        used = {each.node for each in copies if each.vm_id == copy.vm_id}
        for node in (node for node in run.cluster.nodes if node.name not in used):
            await run.do("PrepareVm", vm=copy.vm, target=node.name)
        await run.do("wait", seconds=chance.choice((0, 0.1, 3)))
        await super()._act()
        with run.world.links[copy.vm_id].edit() as resource:
            resource.sync_percent = 100


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 21))])
def test_random_commands_and_faults_during_replacements_lose_no_write(seed):
    """Fails if, after one of ten random steps, an operation does not end, the cluster's lists or bookings differ from
    the hosts, or a disk loses its last write."""

    async def scenario(world):
        run = await Run.start(world)
        await step(run, "upload_image", node="h1", name="linux")
        await step(run, "CreateVm", name="web", image="linux", node="h1", memory_mb=1024, disk_gb=10)
        await protect_with_third_host(run)
        walk = ReplacingWalk(run)
        for _ in range(10):
            await walk._step()

    simulate(scenario, seed)

"""Each removal, join and recovery meets each kind of work in progress. It is refused, or ends the work cleanly.

The walk's invariants say what "cleanly" means: no operation still runs, each volume is in a list, and each disk has
what its guest has written.
"""

import pytest

from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.migration.reports import CompleteMigration
from tests.simulation.branches import Branches
from tests.simulation.walk import join
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.work_in_progress import WORK
from tests.support.seeds import with_branches

_ARRIVING_VMS = "SELECT vm FROM vm_migration WHERE target = ? AND source <> target"
# By the name of the object: its removal, and the code with which that is refused.
REMOVALS = {
    "big": ("RemovePool", "pool", "pool-in-use"),
    "other": ("RemoveImage", "image", "image-in-use"),
    "cd": ("RemoveImage", "image", "image-in-use"),
    "lan": ("RemoveNetwork", "network", "network-in-use"),
    "private": ("RemoveVpc", "vpc", "network-in-use"),
    "vps-1": ("RemovePlan", "plan", ""),
    "admins": ("RemoveGroup", "group", "group-in-use"),
    "h2": ("RemoveMember", "member", "node-has-machines"),
}


async def remove_objects(run, work):
    refused = set()
    for name, (command, field, code) in REMOVALS.items():
        if (result := await run.do(command, **{field: name})) not in ("", "image-missing"):
            assert result == code
            refused.add(name)
    assert refused == work.needs


async def remove_parts_of_vms(run, work):
    for vm in run.cluster.vms():
        for schedule in run.cluster.list("ListSchedules", vm=vm.id):
            assert await run.do("RemoveSchedule", schedule=schedule.id) == ""
        for snapshot in run.cluster.list("ListSnapshots", vm=vm.id):
            await run.do("DeleteSnapshot", vm=vm.name, snapshot=snapshot.name)
        await run.do("DetachDisk", vm=vm.name, number=1)
        await run.do("RemoveInterface", vm=vm.name, number=0)
        await run.do("UnprepareVm", vm=vm.name)
    for disk in run.cluster.list("ListDisks"):
        await run.do("ForgetDisk", disk=disk.id)


def delete_vm(name):
    async def delete(run, work):
        await run.do("DestroyVm", vm=name, force=True, purge=True)

    return delete


def lose(name, *, returns=False):
    async def remove(run, work):
        node = run.cluster.node(name)
        await run.do("cut_power", node=name, seconds=0)
        exported = join.detach(node)
        arriving = run.cluster.engine.reader.column(_ARRIVING_VMS, (node.id,))
        await run.do("wait", seconds=20)
        if (refusal := await run.do("RemoveMember", member=name, lost=True)) == "vm-has-copy":
            assert await run.do("PromoteReplica", vm="web", force=True) == ""
            refusal = await run.do("RemoveMember", member=name, lost=True)
        assert refusal == ""
        if returns:
            await run.do("wait", seconds=30)
            await rejoin(run, node, exported, arriving)

    return remove


async def take_over(run, work):
    await run.do("cut_power", node="h1", seconds=20)
    await run.do("PromoteReplica", vm="web", force=True)


async def recover_vms(run, work):
    await run.do("cut_power", node="h1", seconds=20)
    assert await run.do("RecoverNode", node="h1", live=False) in ("", "vm-missing")
    await run.do("wait", seconds=20)


def recover_on(name):
    async def recover(run, work):
        """The witness is lost. The other node has missed nothing, and joins again with its guests running."""
        cluster = run.cluster
        (other,) = (node for node in cluster.nodes if node.name != name)
        member, exported = cluster.node(name).id, join.detach(other)
        fields = {"recovery": run.world.new_id(), "gone": (), "last_index": 1, "last_term": 1, "proof": "a fire"}
        # The Raft process proposes it in the name of root, past the agent.
        request = run.audit.new_request("RecordRecovery")
        recovery = REGISTRY.commands["RecordRecovery"](member=member, **fields)
        cluster.engine.run(recovery, node=member, actor=request.user, reason=request.reason)
        cluster.witness = run.world.new_id()  # a new one gets the requests of users
        addresses = {"address": "192.0.2.251:1995", "api": "192.0.2.251:1996"}
        await cluster.report("DescribeMember", member=cluster.witness, name="witness2", witness=True, **addresses)
        await run.do("wait", seconds=30)
        # Only a creation waits for the other node, which has its image.
        assert {each.kind for each in run.cluster.list("ListOperations", filter="state=running")} <= {"vm.create"}
        await rejoin(run, other, exported)

    return recover


async def rejoin(run, node, exported, arriving=()):
    """As docs/repair/recovery.md says, the administrator removes the domains of VMs that are on another node, or that
    were ``arriving`` when the host failed."""
    elsewhere = {*arriving, *(vm.id for vm in run.cluster.vms() if vm.node != node.name)}
    section = node.host.state.section
    for vm in elsewhere:
        section("domains").pop(vm, None)
    for path in [path for path, vm in section("seeds").items() if vm in elsewhere]:
        await node.host.seeds.remove(path)
    await join.join(run.world, node, run.cluster, exported)


INTERRUPTIONS = {
    "objects are removed": remove_objects,
    "parts of VMs are removed": remove_parts_of_vms,
    "its VM is deleted": delete_vm("web"),
    "a new VM is deleted": delete_vm("db"),
    "its node fails, and the other one takes over": take_over,
    "its node is lost": lose("h1"),
    "the other node is lost": lose("h2"),
    "its node is lost and returns": lose("h1", returns=True),
    "the other node is lost and returns": lose("h2", returns=True),
    "its node recovers the cluster": recover_on("h1"),
    "the other node recovers the cluster": recover_on("h2"),
}


def interrupt(work, interruptions, after_s):
    branches = Branches(interruptions)

    async def sequence(run):
        await WORK[work].begin(run)
        if after_s:
            await run.do("wait", seconds=after_s)
        await INTERRUPTIONS[branches.split(run.world.directory)](run, WORK[work])

    with branches:
        run_sequence(sequence)


@pytest.mark.soak
@pytest.mark.parametrize("work", WORK)
def test_work_whose_vm_is_recovered(work):
    """Fails if, after the return of the host, an operation does not end, the cluster's lists or bookings differ from
    the hosts, or a disk has neither its last write nor that of the backup."""

    async def sequence(run):
        await step(run, "add_destination", name="nas")
        await step(run, "RunVmBackup", vm="web")
        await WORK[work].begin(run)
        await recover_vms(run, WORK[work])

    run_sequence(sequence)


def test_both_nodes_retain_the_disk_if_the_target_is_lost_as_the_migration_completes(monkeypatch):
    async def sequence(run):
        source, target = run.cluster.nodes
        execute, exports, vm = run.cluster.execute, [], run.find_vm("web")
        last_write = source.host.state.section("contents")[source.host.path(vm.disks[0].path)]

        async def fail_first(command, *arguments, **options):
            if isinstance(command, CompleteMigration):
                target.lose_power()
                exports.append(join.detach(target))
            return await execute(command, *arguments, **options)

        monkeypatch.setattr(run.cluster, "execute", fail_first)
        await run.do("MigrateVm", vm="web", target="h2")
        await run.do("wait", seconds=20)
        assert await run.do("RemoveMember", member="h2", lost=True) == ""
        await join.join(run.world, target, run.cluster, *exports)
        await run.do("wait", seconds=60)
        retained = {disk.node: disk.path for disk in run.cluster.list("ListDisks")}
        assert (sorted(retained), run.cluster.vms()) == (["h1", "h2"], [])
        for node in (source, target):
            assert node.host.state.section("contents")[node.host.path(retained[node.name])] == last_write
        unmanaged = run.cluster.list("ListVms", foreign=True)
        assert [(each.id, each.node) for each in unmanaged] == [(vm.id, "h2")]
        assert "(stopped)" in run.cluster.list("ListEvents", filter="kind=vm.stray")[0].text

    run_sequence(sequence, settles=False)


# Every run of the tests has these pairs, and `make soak` has all.
_ALWAYS = {
    ("creation", "objects are removed"),
    ("creation", "its node recovers the cluster"),
    ("creation", "its node is lost and returns"),
    ("rebuild", "objects are removed"),
    ("restore in place", "objects are removed"),
    ("restore in place", "its node is lost and returns"),
    ("stop", "the other node recovers the cluster"),
    ("deletion", "its node is lost and returns"),
    ("clone", "its node is lost and returns"),
    ("larger disk", "the other node recovers the cluster"),
    ("migration that copies", "objects are removed"),
    ("migration that copies", "its node recovers the cluster"),
    ("migration that copies", "the other node recovers the cluster"),
    ("migration that is complete", "its node recovers the cluster"),
    ("migration that is complete", "its node is lost and returns"),
    ("move between pools", "the other node recovers the cluster"),
    ("ha prepare", "its node is lost"),
    ("ha prepare", "the other node is lost"),
    ("replicated migration", "the other node recovers the cluster"),
    ("deletion of a replicated VM", "its node is lost"),
    ("deletion of an image", "its node is lost and returns"),
}


@pytest.mark.parametrize(
    ("work", "interruptions"),
    [case for work in WORK for case in with_branches(work, INTERRUPTIONS, {b for a, b in _ALWAYS if a == work})],
)
def test_work_that_has_just_begun(work, interruptions):
    """Fails if the interruption is accepted or refused other than its function asserts, or if afterwards an operation
    does not end, the cluster's lists or bookings differ from the hosts, or a disk loses its last write."""
    interrupt(work, interruptions, after_s=0)


@pytest.mark.soak
@pytest.mark.parametrize("work", WORK)
def test_work_that_is_under_way(work):
    """Fails if the interruption is accepted or refused other than its function asserts, or if afterwards an operation
    does not end, the cluster's lists or bookings differ from the hosts, or a disk loses its last write."""
    interrupt(work, list(INTERRUPTIONS)[1:], after_s=0.7)

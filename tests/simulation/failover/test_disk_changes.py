"""The disks of a protected VM change, with a fault after each step."""

from __future__ import annotations

import asyncio
from collections import Counter
from functools import cache, partial
from unittest.mock import patch

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.parsing.units import GIB
from girginosvm.features.ha.failover.commands import PromoteReplica
from girginosvm.features.storage.image.commands import ReportImage
from girginosvm.features.vm.disk_change.reconciler import DiskChangeReconciler
from girginosvm.features.vm.hardware.disks import AddDisk, DetachDisk, GrowDisk
from girginosvm.features.vm.repair.rebuild import RebuildVm
from tests.simulation.failover import simulated_node
from tests.simulation.failover.faults import FAULTS, check_recovery
from tests.simulation.failover.interruption import Interruption
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.member_records import SECOND

CHANGES = {
    "grow": lambda vm: GrowDisk(vm=vm, size_gb=30),
    "add": lambda vm: AddDisk(vm=vm, size_gb=3),
    "remove": lambda vm: DetachDisk(vm=vm, number=1),
    "rebuild": lambda vm: RebuildVm(vm=vm, confirm=True),
}
_COMMON_FAULTS = ("first-power", "second-power", "first-agent-killed", "first-isolated", "drbd-link")
# The standby node still answers but reports nothing, as if it were busy filling a volume.
_SEEMS_TO_WORK = ("second-agent-killed", "second-agent-hangs", "second-log-stalled", "second-proposals-lost")


def run(scenario):
    with patch.object(simulated_node, "RECONCILERS", (*simulated_node.RECONCILERS, DiskChangeReconciler)):
        return simulate(scenario)


def is_settled(cluster, vm):
    return cluster.is_idle() and cluster.is_protected(vm) and not cluster.value("SELECT 1 FROM disk_change")


async def create_vm(cluster, change):
    vm = await cluster.create_vm()
    if change == "remove":
        cluster.run(AddDisk(vm=vm, size_gb=2))
        await cluster.wait_until(lambda: is_settled(cluster, vm))
    await cluster.run_for(1)
    return vm


def watch_guest(cluster, vm):
    """A guest has only disks, and sizes, that both copies have."""
    copies = cluster.links[vm].read().copies.values()
    if cluster.is_protected(vm) and any(copy.new_disks for copy in copies):
        cluster.violation = cluster.violation or "the VM is protected with an unfinished disk"
    for node in cluster.answering(vm):
        volumes = {f"/dev/drbd{d['minor']}": d["number"] for d in node.state.section("replicas")[vm]["disks"]}
        for path in (disk["path"] for disk in node.domain(vm)["live"]["disks"] if not disk["read_only"]):
            number, told_bytes = volumes.get(path), node.state.section("device_sizes").get(path, 1)
            if any(copy.sizes.get(number, 0) < told_bytes or number in copy.new_disks for copy in copies):
                cluster.violation = cluster.violation or f"a copy lacks what the guest has of {path}"


def find_differences(cluster, vm):
    """Compare the log with DRBD, the volumes, the guest and the bookings."""
    rows = cluster.engine.rows
    disks = rows("SELECT *, ifnull(volume, n) AS number FROM replica_disk ORDER BY n")
    listed = [(d["path"], d["size_bytes"]) for d in rows("SELECT * FROM vm_disk ORDER BY n")]
    yield listed, [(f"/dev/drbd{disk['minor']}", disk["size_bytes"]) for disk in disks]
    for node in cluster.nodes:
        yield cluster.links[vm].read().copies[node.id].sizes, {disk["number"]: disk["size_bytes"] for disk in disks}
        kept = rows("SELECT path AS backing, size_bytes FROM disk_kept WHERE node = ?", node.id)
        names = [
            Counter(path.rpartition("/")[2] for path in paths)
            for paths in (node.state.section("volumes"), [disk["backing"] for disk in (*disks, *kept)])
        ]
        yield tuple(names)
        booked_bytes = cluster.value("SELECT sum(booked_bytes) FROM pool_load WHERE node = ?", node.id)
        yield booked_bytes, sum(disk["size_bytes"] for disk in (*disks, *kept))
        if domain := node.domain(vm):
            yield [disk["path"] for disk in domain["defined"]["disks"] if not disk["read_only"]], [d[0] for d in listed]


async def check_end(cluster, vm):
    await check_recovery(cluster, vm)
    try:
        await cluster.wait_until(
            lambda: is_settled(cluster, vm) and all(a == b for a, b in find_differences(cluster, vm)), 120
        )
    finally:
        print([pair for pair in find_differences(cluster, vm) if pair[0] != pair[1]])


async def interrupt(change, interruption, cluster):
    """Cause the fault after a step, and repair it later. Returns the steps without a fault."""
    vm, fault = await create_vm(cluster, change), interruption.fault

    def on_step():
        watch_guest(cluster, vm)
        interruption.after_step(cluster)

    cluster.steps.clear()
    cluster.on_step = on_step
    operation = cluster.run(CHANGES[change](vm))["operation"]
    cluster.run(ReportImage(image=cluster.value("SELECT id FROM image"), node=SECOND, state="ready"), SECOND)
    await cluster.run_for(30 if fault else 12)
    steps = list(cluster.steps)
    if fault == "first-power" and not cluster.answering(vm):  # it was not protected at that moment
        assert change != "grow", cluster.describe()
        cluster.run(PromoteReplica(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 40)
    if fault.startswith("second-") or fault == "drbd-link":  # only the filling of a volume has a long time limit
        is_filling = partial(cluster.value, "SELECT 1 FROM disk_change WHERE step = 'creating'")
        await cluster.wait_until(lambda: cluster.is_idle() or (is_filling() and fault in _SEEMS_TO_WORK), 150)
    await check_end(cluster, vm)
    assert fault or cluster.value("SELECT state FROM operation WHERE id = ?", operation) == "done"
    return steps


def run_change(change, interruption):
    return run(partial(interrupt, change, interruption))


@cache
def steps_of(change):
    return run_change(change, Interruption())


def check_each_step(change, fault):
    Interruption(fault, len(steps_of(change))).check_with_earlier_steps(partial(run_change, change))


def order_of(change, *names):
    """The first occurrence of each of these steps, such as "n1 replicas.grow"."""
    steps = [step.partition(" ")[2] for step in steps_of(change)]
    return sorted(names, key=steps.index)


def test_disk_grows_on_the_standby_first_and_in_the_guest_last_while_the_vm_stays_protected():
    names = ["n2 replicas.make_room", "n1 CommitDiskChange", "n1 replicas.grow"]
    assert order_of("grow", *names) == names
    assert not [step for step in steps_of("grow") if "protected" in step.lower()]


def test_new_disk_ends_the_protection_until_both_copies_have_it():
    names = ["n1 ReportUnprotected", "n1 replicas.ensure", "n1 replicas.activate_disk", "n1 CommitDiskChange"]
    assert order_of("add", *names, "n1 ReportProtected") == [*names, "n1 ReportProtected"]
    assert order_of("add", "n2 replicas.ensure", "n1 replicas.ensure")[0] == "n2 replicas.ensure"


@pytest.mark.parametrize("stride", [24, 8])
@pytest.mark.parametrize("change", CHANGES)
def test_one_fault_after_some_steps_loses_nothing(change, stride):
    """Fails if two hosts ever answer for the VM, a write is lost, or the guest gets a disk or size that a copy lacks.
    It also fails if the VM does not recover after the repair, or the log then differs from DRBD, volumes, guest or
    bookings."""
    for count, step in enumerate(range(1, len(steps_of(change)) + 1, stride)):
        Interruption(_COMMON_FAULTS[count % len(_COMMON_FAULTS)], step).check(partial(run_change, change))


def test_new_disk_is_given_up_soon_if_drbd_fails_on_the_standby_node():
    """Fails if the operation still runs after 150 s."""
    Interruption("second-drbd-programs-fail", 1).check(partial(run_change, "add"))


def test_disk_that_is_given_up_while_drbd_takes_it_is_not_deleted_below_drbd():
    async def scenario(cluster):
        vm, node = await create_vm(cluster, "add"), cluster.second
        ensure, missing_volumes = node.replicas.ensure, []

        async def ensure_slowly(spec):
            if any(disk.is_spare for disk in spec.disks):
                FAULTS["first-disk-error"](cluster)
                await asyncio.sleep(10)
                missing_volumes.append({disk.backing for disk in spec.disks} - set(node.state.section("volumes")))
            await ensure(spec)

        node.replicas.ensure, cluster.on_step = ensure_slowly, partial(watch_guest, cluster, vm)
        cluster.run(CHANGES["add"](vm))
        await cluster.run_for(30)
        assert missing_volumes == [set()]
        await check_end(cluster, vm)

    run(scenario)


@pytest.mark.parametrize(("fault", "code"), [("drbd-link", "replica-not-ready"), ("second-power", "node-unheard")])
def test_changes_are_refused_while_a_copy_is_away(fault, code):
    async def scenario(cluster):
        vm = await create_vm(cluster, "remove")
        FAULTS[fault](cluster)
        await cluster.run_for(15)
        for command in CHANGES.values():
            with pytest.raises(Problem) as refusal:
                cluster.run(command(vm))
            assert refusal.value.code == code
        await check_end(cluster, vm)

    run(scenario)


def test_disk_gets_its_size_by_itself_if_the_host_fails_after_the_commit():
    async def scenario(cluster):
        vm = await create_vm(cluster, "grow")
        cluster.on_step = lambda: cluster.steps[-1].endswith("CommitDiskChange") and cluster.first.lose_power()
        cluster.run(CHANGES["grow"](vm))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second])
        assert cluster.links[vm].read().copies[SECOND].sizes[0] < 30 * GIB
        await check_end(cluster, vm)
        await cluster.run_for(1)
        assert list(cluster.second.state.section("device_sizes").values()) == [30 * GIB]

    run(scenario)

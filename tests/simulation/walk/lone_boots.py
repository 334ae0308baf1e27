"""A host boots without a quorum and with an old database, after one of its VMs was moved, recovered or given back."""

from __future__ import annotations

import asyncio

from girginosvm.features.storage.pool.records import is_shared_path
from tests.simulation.walk.choices import NoChoice, is_plain, runs
from tests.simulation.walk.isolated_node import CURRENT, IsolatedNode, copy_database

_BOOT_S = 25  # longer than the wait for a leader and the question to silent members
_LOOK_S = 0.05


class _LoneNode(IsolatedNode):
    """The processes of a node that the cluster takes for off. They use its host, and ``database``."""

    def __init__(self, node, database, reached):
        vars(self).update(vars(node))
        self.own_database, self.reached, self.has_leader = database, reached, False
        self._connected = asyncio.Event()


def _choose(c):
    if not all(node.is_on for node in c.cluster.nodes):
        raise NoChoice
    vm = c.vm(lambda vm: runs(c, vm) and is_plain(c, vm) and not any(is_shared_path(d.path) for d in vm.disks))
    return {
        "vm": vm.name,
        "change": c.one("none", "migration", "migration", "recovery", "withdrawn deletion"),
        "loses_entries": c.chance(0.6),
        "reaches_witness": c.chance(0.2),
        "boots_again": c.chance(),
    }


LONE_BOOTS = {"boot_without_quorum": (8, _choose)}


async def boot_without_quorum(run, vm, change, *, loses_entries, reaches_witness, boots_again):
    """Fails if a VM runs twice. The host gets its quorum at the end of the step, when its disks are checked."""
    cluster, details = run.cluster, run.find_vm(vm)
    node = cluster.node(details.node)
    if change == "recovery":
        await run.do("add_destination", name="lone-boots")
        await run.do("RunVmBackup", vm=vm, destination="lone-boots")
        await _wait_until(lambda: not cluster.list("ListOperations", filter="state=running,kind=vm.backup"), 60)
    earlier = copy_database(cluster)
    if change == "migration" and not await run.do("MigrateVm", vm=vm):
        await _wait_until(lambda: _node_of(cluster, details.id) != node.id, 30)
    database = earlier if loses_entries else copy_database(cluster)
    await run.do("cut_power", node=node.name, seconds=1 if change in ("none", "migration") else 20)
    if change == "withdrawn deletion" and not await run.do("DestroyVm", vm=vm, force=True, purge=True):
        database = copy_database(cluster)  # the host has lost its leader again while it was catching up
        await run.do("StartVm", vm=vm)
    if change == "recovery" and not await run.do("RecoverVm", vm=vm, live=False):
        await _wait_until(lambda: any(each.host.guest(details.id) for each in cluster.nodes), 60)

    node.host.state.fatal.clear()
    lone, twice = _LoneNode(node, database, {"witness": CURRENT} if reaches_witness else {}), set()
    lone.start()
    for _ in range(_BOOT_S):
        await asyncio.sleep(1)
        others = [each for each in cluster.nodes if each is not node]
        twice.update(own for own in node.host.running_vms() if any(each.host.guest(own) for each in others))
    if boots_again:
        lone.lose_power()
    else:
        lone.stop_agent()
        lone._guard.kill()
    assert not twice, "\n".join([f"guests: {sorted(twice)} run twice", f"seed {run.world.seed}:", *run.history])


def _node_of(cluster, vm):
    return cluster.engine.reader.value("SELECT node FROM vm WHERE id = ?", (vm,))


async def _wait_until(condition, seconds):
    """Give up in silence: other actions of the step may have prevented it."""
    for _ in range(int(seconds / _LOOK_S)):
        if condition():
            return
        await asyncio.sleep(_LOOK_S)

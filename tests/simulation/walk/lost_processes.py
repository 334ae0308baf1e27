"""A host loses only some of its processes until the end of the step, often while one of its VMs migrates.

The nodes of the walk share one database, so they have no Raft process to lose.
"""

from __future__ import annotations

import asyncio

from girginosvm.core.host.host_types import PowerState
from tests.simulation.walk.choices import NoChoice

_LOSSES = ("agent", "guard", "qemu", "agent guard", "agent qemu", "agent qemu", "guard qemu", "agent guard qemu")


async def lose_processes(run, node, processes, seconds):
    """End these processes of a host, or its power, and wait."""
    lost = run.cluster.node(node)
    if processes == "power":
        lost.lose_power()
        run.cluster.witness_is_on = True  # the walk always has a quorum
    lost.has_lost_processes = True
    if "agent" in processes:
        lost.stop_agent()
    if "guard" in processes:
        lost.stop_guard()
    for vm in lost.host.running_vms() if "qemu" in processes else ():
        if lost.host.guest(vm).managed:
            lost.host.domains.kill(vm, power=PowerState.CRASHED, reason="crashed")
    await asyncio.sleep(seconds)


async def lose_source(run, vm, processes, after_s):
    """Migrate a VM, and let the source lose processes or its power for longer than a failover takes."""
    source = run.find_vm(vm).node
    await run.do("MigrateVm", vm=vm)
    await asyncio.sleep(after_s)
    await lose_processes(run, source, processes, seconds=45)


def _require_whole_hosts(c):
    if any(node.has_lost_processes or not node.is_on for node in c.cluster.nodes):
        raise NoChoice


def choose_loss(c):
    _require_whole_hosts(c)
    return {"node": c.node(), "processes": c.one(*_LOSSES), "seconds": c.one(1, 8, 45, 45)}


def choose_failing_source(c):
    _require_whole_hosts(c)
    vm = c.item("ListProtections", lambda each: each.state == "protected").vm
    return {"vm": vm, "processes": c.one(*_LOSSES, *["power"] * 4), "after_s": c.one(0, 0.2, 0.5, 0.8, 1.2, 2)}

"""Procedures on a LUN, and the faults that interrupt them after a step.

After the fault, the hosts first get the array and their agents back, but not the cluster. So whatever an agent has
decided before it hung is carried out when the cluster has long moved on.
"""

from __future__ import annotations

from functools import cache, partial

from girginosvm.features.vm.hardware.disks import AddDisk, GrowDisk
from girginosvm.features.vm.migration.commands import MigrateVm
from tests.simulation.failover.faults import NODE_FAULTS
from tests.simulation.failover.interruption import Interruption
from tests.simulation.failover.lun_cluster import simulate

_AWAY_S = 45  # longer than each time limit of a driver or of a proposal


def _be_accused(node):
    node.cluster.cut(node, "raft", "peers")
    for other in node.cluster.nodes:
        if other is not node:
            other.accuse(node)


def _hang(node):
    node.agent_hangs = True


def _restart_agent(node):
    node.kill("agent")
    node.start()


def _cut_paths(node):
    node.shared_pools.lun.cut_paths(0, 1)


def _delay_commands(node):
    kinds = ("register", "preempt", "reset", "metadata", "fill", "open")
    node.shared_pools.lun.change_host(late_s=dict.fromkeys(kinds, 20))


def _on(name, causes, cluster):
    for cause in causes:
        cause(getattr(cluster, name))


_OF_NODES = {
    "hangs-and-is-accused": (_hang, _be_accused),
    "loses-paths-and-is-accused": (_cut_paths, _be_accused),
    "is-late-and-accused": (_delay_commands, _be_accused),
    "is-accused": (_be_accused,),
    "power": (NODE_FAULTS["power"], _be_accused),
    "agent-restarts": (_restart_agent,),
    "is-late": (_delay_commands,),
    "hangs": (_hang,),
}
FAULTS = {
    f"{node}-{name}": partial(_on, node, causes) for node in ("first", "second") for name, causes in _OF_NODES.items()
}


async def _fail_over(cluster, vm):
    cluster.second.accuse(cluster.first)


async def _admit(cluster, vm):
    """The first node loses its key as by a fence that comes late, so it asks for an admission."""
    with cluster.lun.edit() as lun:
        nexus = lun.hosts[cluster.second.shared_pools.address].nexus(0)
        assert lun.reservations.preempt(nexus, cluster.key_of(cluster.second), cluster.key_of(cluster.first))


async def _migrate(cluster, vm):
    cluster.run(MigrateVm(vm=vm, target=cluster.second.id))


async def _grow(cluster, vm):
    cluster.run(GrowDisk(vm=vm, size_gb=20))


async def _add_disk(cluster, vm):
    cluster.run(AddDisk(vm=vm, size_gb=1))


PROCEDURES = {
    "failover": _fail_over,
    "admission": _admit,
    "migration": _migrate,
    "growth": _grow,
    "new-disk": _add_disk,
}


async def _interrupt(procedure, interruption, cluster, vm):
    """Returns the steps."""
    other = await cluster.create_vm("other", prepared=False)
    cluster.lun.change(write_s=1)
    await cluster.run_for(2)
    cluster.steps.clear()
    cluster.on_step = partial(interruption.after_step, cluster)
    await PROCEDURES[procedure](cluster, vm)
    end_s = cluster.now_s + 15
    await cluster.wait_until(lambda: interruption.has_happened or cluster.now_s > end_s)
    steps = list(cluster.steps)
    if interruption.has_happened:
        await cluster.run_for(_AWAY_S)
        for node in cluster.nodes:
            node.agent_hangs = False
            node.shared_pools.lun.cut_paths()
            node.start()
        await cluster.run_for(15)
    cluster.lun.change(write_s=0)
    await cluster.check_recovery(other)
    return steps


def run_procedure(procedure, interruption):
    return simulate(partial(_interrupt, procedure, interruption))


@cache
def steps_of(procedure):
    return run_procedure(procedure, Interruption())


def interrupt_after(procedure, fault, step):
    Interruption(fault, step, FAULTS).check(partial(run_procedure, procedure))


def check_each_step(procedure, fault):
    interruption = Interruption(fault, len(steps_of(procedure)), FAULTS)
    interruption.check_with_earlier_steps(partial(run_procedure, procedure))

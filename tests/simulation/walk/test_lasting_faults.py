"""Every operation ends although a fault lasts. The other walks repair their faults before they check that.

`SEEDS=1 FIRST=n pytest tests/simulation/walk/test_lasting_faults.py` repeats the walk of a seed.
"""

import os

import pytest

from tests.simulation.walk.actions import COMMANDS
from tests.simulation.walk.run import Run
from tests.simulation.walk.sequences import step
from tests.simulation.walk.test_reprotection import protect_with_third_host
from tests.simulation.walk.walk import Walk
from tests.simulation.walk.world import simulate

FIRST = int(os.environ.get("FIRST", "1"))
SEEDS = range(FIRST, FIRST + int(os.environ.get("SEEDS", "20")))
STEPS = 8
_WAITING_COMMANDS = ("PrepareVm", "UnprepareVm", "MigrateVm", "StartVm", "GrowDisk", "AddDisk", "CreateSnapshot")


class LastingWalk(Walk):
    """Each step has a fault that stays until all operations have ended. All hosts stay on: an operation on an
    unreachable node waits for it by design."""

    def __init__(self, run):
        super().__init__(run)
        self._actions = dict(COMMANDS)

    async def _step(self):
        run, choices = self.run, self._choices
        is_late = choices.chance(0.3)
        if not is_late:
            await self._cause_fault()
        await self._begin_waiting_work()
        await self._act()
        if is_late:
            await self._cause_fault()
        await run.outlast()
        await run.settle()

    async def _cause_fault(self):
        run, choices = self.run, self._choices
        node = choices.one(*(node.name for node in run.cluster.nodes))
        pool = choices.one(*(pool.name for pool in run.cluster.list("ListPools")))
        fault, fields = choices.one(
            *[("block_replication", {"node": node})] * 2,
            ("stall_resyncs", {}),
            ("break_disks", {"node": node}),
            ("fill_pool", {"node": node, "pool": pool}),
            ("unmount_pool", {"node": node, "pool": pool, "seconds": 0}),
        )
        await run.do(fault, **fields)

    async def _begin_waiting_work(self):
        """Send a command that needs two nodes. Few of the commands that a walk draws do."""
        run, choices = self.run, self._choices
        choices.begin_step()
        copies = [copy for copy in run.cluster.list("ListReplicas") if run.find_vm(copy.vm_id)]
        if copies and choices.chance(0.4):
            vm = choices.one(*copies).vm
            used = {copy.node for copy in copies if copy.vm == vm}
            for node in [node.name for node in run.cluster.nodes if node.name not in used][:1]:
                await run.do("PrepareVm", vm=vm, target=node)
        else:
            await self._try(choices.one(*_WAITING_COMMANDS))


@pytest.mark.soak
@pytest.mark.parametrize("seed", SEEDS)
def test_operations_end_while_a_fault_lasts(seed):
    """Fails if an operation runs for 70 minutes, or for 2 without a step. After the repair, the checks of `Run.settle`
    apply."""

    async def scenario(world):
        run = await Run.start(world)
        await step(run, "upload_image", node="h1", name="linux")
        await step(run, "CreateVm", name="web", image="linux", node="h1", memory_mb=1024, disk_gb=10)
        await protect_with_third_host(run, replace_after="30m")
        await step(run, "CreateVm", name="db", image="linux", node="h2", memory_mb=1024, disk_gb=10)
        walk = LastingWalk(run)
        for _ in range(STEPS):
            await walk._step()

    simulate(scenario, seed)

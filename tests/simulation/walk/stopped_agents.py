"""A walk in which one agent stays stopped until each operation that does not need its node has ended."""

from __future__ import annotations

import asyncio

from tests.simulation.walk import invariants
from tests.simulation.walk.actions import COMMANDS
from tests.simulation.walk.backups import BACKUP_COMMANDS
from tests.simulation.walk.run import OUTLAST_S, BrokenInvariant, Run
from tests.simulation.walk.sequences import step
from tests.simulation.walk.walk import Walk
from tests.simulation.walk.world import simulate

STEPS = 6
_SILENT_S = 250  # after this time the cluster has missed the heartbeats
_AT_DESTINATIONS = ("vm.backup-delete", "vm.backup-verify", "backup.scan", "backup.copy")
# The VMs of which a node has a part: the guest, a copy of its disks, or what a move makes or leaves.
_VMS_OF_NODE = """SELECT id AS vm FROM vm WHERE node = ?1 UNION SELECT vm FROM replica WHERE node = ?1
  UNION SELECT vm FROM replica_replaced WHERE node = ?1 UNION SELECT vm FROM vm_leftover WHERE node = ?1
  UNION SELECT vm FROM vm_migration WHERE ?1 IN (source, target) UNION SELECT vm FROM clone_target WHERE target = ?1"""


def needs_node(cluster, operation, node):
    """Whether an operation cannot end without the agent of a node. All destinations of this walk are shared."""
    engine = cluster.engine
    (row,) = engine.rows("SELECT * FROM operation WHERE id = ?", operation.id)
    if row["kind"] in _AT_DESTINATIONS:
        return False
    vms = {each["vm"] for each in engine.rows(_VMS_OF_NODE, node.id)}
    if row["kind"] == "customer.end":
        return any(vm.id in vms and vm.project == row["subject_name"] for vm in cluster.vms())
    if engine.rows("SELECT 1 FROM batch_result WHERE batch = ?", row["id"]):  # it ends with its parts
        parts = (each for each in invariants.running_operations(cluster) if each.node)
        return any(needs_node(cluster, part, node) for part in parts)
    return row["node"] == node.id or any(row["subject_id"].startswith(vm) for vm in vms)


class StoppedAgentWalk(Walk):
    """The agent stops before or after the commands of a step, and may have been silent for minutes by then."""

    def __init__(self, run):
        super().__init__(run)
        self._actions = COMMANDS | BACKUP_COMMANDS
        self._at_destinations = [name for name in BACKUP_COMMANDS if name != "RemoveDestination"]

    async def _step(self):
        run, choices = self.run, self._choices
        node = run.cluster.node(choices.one(*(each.name for each in run.cluster.nodes)))
        choices.begin_step()
        await self._try("RunVmBackup")
        await run.settle()
        customer = await self._add_customer(beside=node) if choices.chance(0.3) else ""
        is_late = choices.chance(0.3)
        if not is_late:
            await run.do("stop_agent", node=node.name, seconds=choices.one(0, _SILENT_S))
        if customer:
            await run.do("EndCustomer", customer=customer)
        choices.begin_step()
        await self._try(choices.one(*self._at_destinations))
        await self._act()
        if node not in run.cluster.nodes:  # a command has removed it
            return await run.settle()
        if is_late:
            await run.do("stop_agent", node=node.name, seconds=0)
        await self._outlast(node)
        await run.do("start_agent", node=node.name)
        return await run.settle()

    async def _add_customer(self, beside):
        name = f"customer{len(self.run.history)}"
        await step(self.run, "CreateCustomer", name=name, email=f"{name}@example.com")
        node = self._choices.one(*(each.name for each in self.run.cluster.nodes if each is not beside))
        await self.run.do("CreateVm", name=name, image="linux", node=node, project=name, memory_mb=512)
        await self.run.settle()
        return name

    async def _outlast(self, node):
        run, began_s, pause_s = self.run, self.run.world.now_s, 0.5
        while halted := [
            each for each in invariants.running_operations(run.cluster) if not needs_node(run.cluster, each, node)
        ]:
            if run.world.now_s - began_s > OUTLAST_S:
                text = "operations: {0.kind} of {0.subject_name} on {0.node} waits for the agent of {1}: {0.step}"
                raise BrokenInvariant([text.format(each, node.name) for each in halted], run)
            await asyncio.sleep(pause_s)
            pause_s = min(pause_s * 1.5, 30)


def walk_with_stopped_agents(seed):
    """Take the walk of a seed on three nodes. Raises BrokenInvariant."""

    async def scenario(world):
        run = await Run.start(world, node_count=3)
        await step(run, "add_destination", name="nas", deletes_at_once=True)
        await step(run, "add_destination", name="far")
        await step(run, "upload_image", node="h1", name="linux")
        walk = StoppedAgentWalk(run)
        await walk._furnish(vms=4)
        for _ in range(STEPS):
            await walk._step()

    simulate(scenario, seed)

"""Commands with which nodes report on a change of replicated disks."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import requesters
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.replica.reports import Node, Vm
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.disk_change.records import NEXT_STEP, DiskChange, parts_of
from girginosvm.features.vm.disk_change.tasks import TwoNodeTask
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.records import StoredTask
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx

Change = Annotated[int, field("Log index of the entry that has begun the change.", ge=0)]


@action(
    "POST /v1/vms/{vm}/replicas/disk-change/report",
    permission="replica.report",
    summary="Report a step in the change of a replicated disk",
    audit="report a change of the disks of VM {vm} on node {node}",
    response=dict[str, bool],
    levels=(3,),
)
class ReportDiskChange(Command, frozen=True, kw_only=True):
    """Sent when a node has done a step, or has failed in it. A report on any step but the current one is ignored."""

    vm: Vm
    node: Node
    change: Change
    step: Annotated[str, field("The step that the node has worked on.", max_length=16)]
    problem_code: Annotated[str, field("Error code, if it has failed.", max_length=64)] = ""
    problem: Annotated[str, field("Description of the problem.", max_length=1000)] = ""

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        part = next((each for each in parts_of(tx, self.vm, self.change) if each.node == self.node), None)
        if part is None or part.step != self.step or self.step not in NEXT_STEP:
            return {"accepted": False}
        if self.problem_code:
            tx.execute(
                "UPDATE disk_change SET problem_code = ?, problem = ? WHERE vm = ? AND node = ? AND minor = ?",
                (self.problem_code, self.problem, part.vm, part.node, part.minor),
            )
        elif self.step == "delete":
            _end(tx, part)
        else:
            _set_step(tx, part, NEXT_STEP[self.step])
            self._attach_next(tx)
        return {"accepted": True}

    def _attach_next(self, tx: Tx) -> None:
        """When both nodes have created a new disk, let the standby node attach it, and then the VM's node."""
        parts, own = parts_of(tx, self.vm, self.change), tx.value("SELECT node FROM vm WHERE id = ?", (self.vm,))
        waiting = sorted((part for part in parts if part.step == "created"), key=lambda part: part.node == own)
        if waiting and all(part.step in ("created", "attached") for part in parts):
            protections.end_protection(tx, self.vm)  # no failover may meet an unfinished volume
            _set_step(tx, waiting[0], "attach")


def _set_step(tx: Tx, part: DiskChange, step: str) -> None:
    sql = "UPDATE disk_change SET step = ? WHERE vm = ? AND node = ? AND minor = ?"
    tx.execute(sql, (step, part.vm, part.node, part.minor))


def _end(tx: Tx, part: DiskChange) -> None:
    tx.execute("DELETE FROM disk_change WHERE vm = ? AND node = ? AND minor = ?", (part.vm, part.node, part.minor))
    if part.keeps:
        storage.retain_disk(
            tx,
            part.node,
            part.backing,
            pool=part.pool,
            size_bytes=part.size_bytes,
            image="",
            vm_name=part.name,
            vm=part.vm,
        )


@action(
    "POST /v1/vms/{vm}/replicas/disk-change/commit",
    permission="replica.report",
    summary="Record the changed disks of a replicated VM",
    audit="commit a change of the disks of VM {vm}",
    response=dict[str, str],
    levels=(3,),
)
class CommitDiskChange(Command, frozen=True, kw_only=True):
    """Sent by the VM's node before its guest gets a new or larger disk, and after it has released a former one. A
    failover after this entry has the changed disks."""

    vm: Vm
    node: Node
    change: Change
    is_current: Annotated[bool, field("The copy on this node has every write.")]

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        stored = tx.load_one(
            StoredTask,
            "SELECT t.* FROM vm_task t JOIN vm ON vm.id = t.vm WHERE t.vm = ? AND t.created_index = ? AND vm.node = ?",
            (self.vm, self.change, self.node),
        )
        task = stored and tasks.decode_task(stored)
        if stored is None or not isinstance(task, TwoNodeTask):
            raise tasks.task_ended(self.vm)
        if not task.is_committed(tx, self.vm):
            row = get_vm(tx, self.vm, allow_deleting=False)
            task.commit(tx, row, self.change, is_current=self.is_current)
            if task.changes_definition:  # here already, since a failure or a failover may end the task
                rows.next_generation(tx, self.vm, power=tasks.kept_power(tx, row))
            requesters.attribute_events(tx, stored.operation)
        return {"vm": self.vm}

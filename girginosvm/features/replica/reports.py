"""Commands with which a node reports on its copies of replicated disks."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import ReportNumber, field
from girginosvm.core.texts.messages import event_text, message
from girginosvm.features.node import service as nodes
from girginosvm.features.operation import service as operations
from girginosvm.features.replica import service as replicas
from girginosvm.features.storage import service as storage
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx

Vm = Annotated[str, field("ID of the VM.", max_length=64)]
Node = Annotated[str, field("ID of the reporting node.", max_length=64)]


@action(
    "POST /v1/vms/{vm}/replicas/report",
    permission="replica.report",
    summary="Report the state of a copy of replicated disks",
    audit="report the copy of VM {vm} on node {node}",
    response=dict[str, bool],
    levels=(2,),
)
class ReportReplica(Command, frozen=True, kw_only=True):
    """Sent when something has changed. The node on which the VM is also decides about events."""

    vm: Vm
    node: Node
    is_primary: Annotated[bool, field("This node may write.")]
    disk: Annotated[str, field("up-to-date, consistent, outdated, inconsistent or missing.", max_length=16)]
    connection: Annotated[str, field("connected, connecting, off, or empty without another copy.", max_length=16)]
    synced_percent: Annotated[int, field("How much of this copy is up to date.", ge=0, le=100)] = 100
    changed_bytes: Annotated[int, field("What this copy has and the other one lacks, or the reverse.", ge=0)] = 0
    problem_code: Annotated[str, field("Error code, if there is a problem.", max_length=64)] = ""
    problem: Annotated[str, field("Description of the problem.", max_length=1000)] = ""
    sequence: ReportNumber = 0

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        if not tx.one("SELECT 1 FROM replica WHERE vm = ? AND node = ? AND removing = 0", (self.vm, self.node)):
            return {"accepted": False}
        nodes.reject_stale_report(tx, self.node, f"replica {self.vm}", self.sequence)
        before = tx.one("SELECT * FROM replica_found WHERE vm = ? AND node = ?", (self.vm, self.node))
        tx.execute(
            "INSERT OR REPLACE INTO replica_found VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
            (
                self.vm,
                self.node,
                int(self.is_primary),
                self.disk,
                self.connection,
                self.synced_percent,
                self.changed_bytes,
                self.problem_code,
                self.problem,
                tx.log_time_ms,
            ),
        )
        self._update_replica_set(tx)
        if self.problem_code:
            operations.finish(tx, f"{self.vm} copy", 1, code=self.problem_code, problem=self.problem)
        elif self.disk == "up-to-date":
            operations.finish(tx, f"{self.vm} copy", 1)
        row = tx.one("SELECT * FROM vm WHERE id = ? AND node = ?", (self.vm, self.node))
        if row is not None and self.problem:
            operations.set_step(tx, self.vm, message("step.again", why=self.problem[:400]))
        if row is not None and replicas.uses_replicas(tx, self.vm):
            self._record_change(tx, row, before["connection"] if before else "")
        return {"accepted": True}

    def _update_replica_set(self, tx: Tx) -> None:
        """Update the flags of the copy and of its set from this report.

        A user's choice of a copy is cleared once it has had its effect: later, that copy may lack what the other one
        has.
        """
        copy, is_connected = (self.vm, self.node), self.connection == "connected"
        if self.disk != "missing":
            tx.execute("UPDATE replica SET created = 1 WHERE vm = ? AND node = ? AND created = 0", copy)
        if self.is_primary and self.disk == "missing":
            tx.execute("UPDATE replica SET detached = 1 WHERE vm = ? AND node = ?", copy)
        elif self.disk == "up-to-date" and (is_connected or self.is_primary):
            tx.execute("UPDATE replica SET detached = 0 WHERE vm = ? AND node = ? AND detached = 1", copy)
        if self.is_primary:
            tx.execute("UPDATE replica_set SET forced = '' WHERE vm = ? AND forced = ?", copy)
        elif is_connected and self.disk == "up-to-date":
            tx.execute("UPDATE replica_set SET discards = '' WHERE vm = ? AND discards = ?", copy)
        if self.is_primary and tx.one("SELECT 1 FROM vm WHERE id = ? AND node = ?", copy):
            tx.execute("UPDATE replica_set SET wrote_alone = ? WHERE vm = ?", (int(not is_connected), self.vm))

    def _record_change(self, tx: Tx, row: Row, before: str) -> None:
        if self.connection == before:
            return
        names = {"name": row["name"], "nodes": replicas.replica_names(tx, self.vm)}
        is_chosen = tx.one("SELECT 1 FROM replica_set WHERE vm = ? AND discards <> ''", (self.vm,))
        if self.connection == "off" and not is_chosen:
            tx.event("vm.copies-differ", "vm", self.vm, event_text("vm.copies-differ", **names))
        elif before == "connected":
            tx.event("vm.copies-separated", "vm", self.vm, event_text("vm.copies-separated", **names))
        elif self.connection == "connected" and before:
            tx.event("vm.copies-connected", "vm", self.vm, event_text("vm.copies-connected", **names))


@action(
    "POST /v1/vms/{vm}/replicas/removed",
    permission="replica.report",
    summary="Report that a node has ended the replication of a VM's disks",
    audit="report that node {node} no longer replicates VM {vm}",
    response=dict[str, str],
    levels=(2,),
)
class ReportReplicaRemoved(Command, frozen=True, kw_only=True):
    """Its copy was deleted, or is now a retained disk."""

    vm: Vm
    node: Node

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        row = tx.one("SELECT * FROM replica WHERE vm = ? AND node = ? AND removing = 1", (self.vm, self.node))
        if row is None:
            return {"vm": self.vm}
        name = tx.value("SELECT name FROM replica_set WHERE vm = ?", (self.vm,))
        for disk in tx.all("SELECT * FROM replica_disk WHERE vm = ? ORDER BY n", (self.vm,)) if row["keeps"] else ():
            storage.insert_retained_disk(
                tx, self.node, disk["backing"], pool=disk["pool"], size_bytes=disk["size_bytes"], image="", vm_name=name
            )
        tx.execute("DELETE FROM replica WHERE vm = ? AND node = ?", (self.vm, self.node))
        nodes.delete_report_numbers(tx, f"replica {self.vm}")
        return {"vm": self.vm}

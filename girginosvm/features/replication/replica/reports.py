"""Commands with which a node reports on its copies of replicated disks."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import ReportNumber, field
from girginosvm.core.texts.messages import event_text, message
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.replication.replica import failures, legacy, replacement
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.replica.disks import disks_in_copy
from girginosvm.features.storage.pool import service as storage
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

Vm = Annotated[str, field("ID of the VM.", max_length=64)]
Node = Annotated[str, field("ID of the reporting node.", max_length=64)]

_USABLE: Final = ("up-to-date", "consistent")


@action(
    "POST /v1/vms/{vm}/replicas/report",
    permission="replica.report",
    summary="Report the state of a copy of replicated disks",
    audit="report the copy of VM {vm} on node {node}",
    response=dict[str, bool],
    levels=(2, 3, 4),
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
    peer_disk: Annotated[str, field("State of the other copy, or unknown.", max_length=16, since=2)] = "unknown"
    peer: Annotated[str, field("ID of the node that DRBD knows as the other one.", max_length=64, since=2)] = ""
    equal_in_attempt: Annotated[
        int, field("The attempt to connect in which the VM's node has found both copies equal; 0: none.", ge=0, since=3)
    ] = 0

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        copy = (self.vm, self.node)
        if self._has_role_of_migration(tx):
            return msgspec.structs.replace(self, is_primary=False).apply(tx)
        if not replacement.is_reported(tx, *copy):
            return {"accepted": False}
        nodes.reject_stale_report(tx, self.node, f"replica {self.vm}", self.sequence)
        before = tx.one("SELECT * FROM replica_found WHERE vm = ? AND node = ?", copy)
        self._note_complete_copy(tx)
        if self._shows_failure_of_own_copy(tx):
            replacement.restore_if_in_use(tx, self.vm)
        self._store(tx)
        if self.node in replacement.replaced_nodes(tx, self.vm):
            return {"accepted": True}
        self._update_replica_set(tx)
        self._end_discarding(tx)
        self._track_writes(tx)
        self._track_new_copy(tx)
        self._follow_new_copy(tx)
        row = tx.one("SELECT * FROM vm WHERE id = ? AND node = ?", copy)
        if row is not None and self.problem:
            operations.set_step(tx, self.vm, message("step.again", why=self.problem[:400]))
        if row is not None and replicas.uses_replicas(tx, self.vm):
            self._record_change(tx, row, before["connection"] if before else "")
        return {"accepted": True}

    def _has_role_of_migration(self, tx: Tx) -> bool:
        """Return whether the node is still the primary from a migration that its takeover has ended. It has not cut the
        old node off yet, so that role must not count as the end of the takeover."""
        if not (self.is_primary and replicas.has_abandoned_guest(tx, self.vm, self.node)):
            return False
        return tx.one("SELECT 1 FROM vm WHERE id = ? AND node = ?", (self.vm, self.node)) is not None

    def _store(self, tx: Tx) -> None:
        tx.execute(
            "INSERT OR REPLACE INTO replica_found (vm, node, is_primary, disk, connection, synced_percent, "
            "changed_bytes, problem_code, problem, at_ms) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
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
        self._store_peer(tx)

    @since(version=2)
    def _store_peer(self, tx: Tx) -> None:
        sql = "UPDATE replica_found SET peer_disk = ?, peer = ? WHERE vm = ? AND node = ?"
        tx.execute(sql, (self.peer_disk, self.peer, self.vm, self.node))

    def _shows_failure_of_own_copy(self, tx: Tx) -> bool:
        """Return whether the VM's own copy has failed while a replaced one may be the only one with all data."""
        if self.node == replacement.restorable_node(tx, self.vm):
            return self.connection == "connected" and self.peer_disk not in _USABLE
        is_own = tx.one("SELECT 1 FROM vm WHERE id = ? AND node = ?", (self.vm, self.node)) is not None
        return is_own and self.disk not in _USABLE and not self._has_current_peer(tx)

    def _has_current_peer(self, tx: Tx) -> bool:
        """Return whether the other copy is up to date, and is not one that has been replaced meanwhile."""
        return self.peer_disk == "up-to-date" and self.peer == replicas.other_node(tx, self.vm, self.node)

    @since(version=2, before=legacy.track_new_copy)
    def _track_new_copy(self, tx: Tx) -> None:
        """End the operation that waits for a new copy, and record what decides about the deletion of replaced ones."""
        copy = (self.vm, self.node)
        has_vm = tx.one("SELECT 1 FROM vm WHERE id = ? AND node = ?", copy) is not None
        # The role tells a late report from before a takeover.
        are_equal = self.disk == "up-to-date" and self._has_current_peer(tx) and self.is_primary == has_vm
        if self.problem_code:
            operations.finish(tx, f"{self.vm} copy", 1, code=self.problem_code, problem=self.problem)
        elif self.disk == "up-to-date" and not has_vm:
            operations.finish(tx, f"{self.vm} copy", 1)
        if self.disk == "up-to-date":
            tx.execute("DELETE FROM replica_incomplete WHERE vm = ? AND node = ?", copy)
        if are_equal and self.peer not in replacement.replaced_nodes(tx, self.vm):
            replacement.record_equal_copies(tx, self.vm)
        if self.problem_code == failures.BOOT_WAIT and (other := replicas.other_node(tx, *copy)):
            replacement.mark_diverged(tx, self.vm, other)

    @since(version=3)
    def _note_complete_copy(self, tx: Tx) -> None:
        """A new copy may have become complete just before it was given up. It can then be restored like an old one."""
        if self.disk == "up-to-date" and self.node in replacement.replaced_nodes(tx, self.vm):
            copy = (self.vm, self.node)
            tx.execute("DELETE FROM replica_incomplete WHERE vm = ? AND node = ?", copy)
            tx.execute("UPDATE replica SET created = 1, keeps = 1 WHERE vm = ? AND node = ? AND NOT created", copy)

    @since(version=3)
    def _follow_new_copy(self, tx: Tx) -> None:
        """Show what a new copy waits for. The word of the VM's node is enough to end the wait, and to delete a copy
        that was given up."""
        if step := replacement.describe_wait(tx, self.vm):
            operations.set_step(tx, f"{self.vm} copy", step)
        elif self.disk == "up-to-date" and self._has_current_peer(tx):
            operations.finish(tx, f"{self.vm} copy", 1)
        has_vm = tx.one("SELECT 1 FROM vm WHERE id = ? AND node = ?", (self.vm, self.node)) is not None
        if has_vm and self.is_primary and self.disk == "up-to-date":
            replacement.release_incomplete_copies(tx, self.vm, peer=self.peer)

    def shows_current_copy(self) -> bool:
        """Return whether this copy has caught up after an error. A secondary reports itself as up to date only
        after a comparison with the other copy, unless there is none."""
        return self.disk == "up-to-date" and (self.is_primary or bool(self.connection))

    def _update_replica_set(self, tx: Tx) -> None:
        """Update the flags of the copy and of its set from this report.

        A user's choice of a copy is cleared once it has had its effect: later, that copy may lack what the other one
        has.
        """
        copy, is_connected = (self.vm, self.node), self.connection == "connected"
        if self.disk != "missing":
            tx.execute("UPDATE replica SET created = 1 WHERE vm = ? AND node = ? AND created = 0", copy)
        if self.is_primary:
            tx.execute("UPDATE replica_set SET forced = '' WHERE vm = ? AND forced = ?", copy)
        elif is_connected and self.disk == "up-to-date":
            tx.execute("UPDATE replica_set SET discards = '' WHERE vm = ? AND discards = ?", copy)

    @since(version=3)
    def _end_discarding(self, tx: Tx) -> None:
        """End the permission to overwrite the other copy, whose own agent may be down. A late report ends none."""
        sql = "UPDATE replica_set SET discards = '' WHERE vm = ? AND attempt = ? AND discards <> ''"
        tx.execute(sql, (self.vm, self.equal_in_attempt))
        if tx.one("SELECT 1 FROM replica_set WHERE vm = ? AND attempt = ?", (self.vm, self.equal_in_attempt)):
            replicas.forget_last_write(tx, self.vm)

    @since(version=2, before=legacy.track_writes)
    def _track_writes(self, tx: Tx) -> None:
        """Record which copy may lack writes. A node also speaks for the other one, whose agent may not be running."""
        copy = (self.vm, self.node)
        if self.is_primary and tx.one("SELECT 1 FROM vm WHERE id = ? AND node = ?", copy):
            self._track_lone_writes(tx)
            if self.connection != "connected":
                replicas.forget_last_write(tx, self.vm)
        if self.disk == "missing" and (self.is_primary or self.problem_code in failures.PROBLEM_CODES):
            _set_detached(tx, *copy, detached=True)
        elif self.shows_current_copy():
            _set_detached(tx, *copy, detached=False)
        other = replicas.other_node(tx, *copy)
        if self.peer_disk == "missing" and other and self.peer in ("", other):
            _set_detached(tx, self.vm, other, detached=True)
        if self.disk != "missing":
            tx.execute("UPDATE replica SET attach_requested = 0 WHERE vm = ? AND node = ? AND attach_requested", copy)

    def _track_lone_writes(self, tx: Tx) -> None:
        if self.peer_disk == "up-to-date":
            tx.execute("UPDATE replica_set SET wrote_alone = 0 WHERE vm = ?", (self.vm,))
            return
        # A node whose only disk was detached before has written nothing by itself.
        had_no_disk = self.disk != "up-to-date" and replicas.is_detached(tx, self.vm, self.node)
        if not had_no_disk or len(replicas.device_paths(tx, self.vm)) > 1:
            tx.execute("UPDATE replica_set SET wrote_alone = 1 WHERE vm = ?", (self.vm,))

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


def _set_detached(tx: Tx, vm: str, node: str, *, detached: bool) -> None:
    sql = "UPDATE replica SET detached = ?1 WHERE vm = ?2 AND node = ?3 AND detached <> ?1"
    if tx.execute(sql, (int(detached), vm, node)):
        kind, name = "vm.copy-failed" if detached else "vm.copy-restored", _name(tx, vm)
        tx.event(kind, "vm", vm, event_text(kind, name=name, node=nodes.node_name(tx, node)))


def _name(tx: Tx, vm: str) -> str:
    return str(tx.value("SELECT name FROM replica_set WHERE vm = ?", (vm,)))


@action(
    "POST /v1/vms/{vm}/replicas/kept",
    permission="replica.report",
    summary="Report whether a copy that its VM no longer uses has all its data",
    audit="report the retained copy of VM {vm} on node {node}",
    response=dict[str, bool],
    levels=(3,),
)
class ReportKeptCopy(Command, frozen=True, kw_only=True):
    """Sent by the VM's node after a deletion or `ha unprotect`. The other copy is then deleted, or retained."""

    vm: Vm
    node: Node
    is_current: Annotated[bool, field("This copy is known to have every write.")]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        other = tx.value(
            "SELECT node FROM replica WHERE vm = ? AND node <> ? AND undecided = 1 ORDER BY node", (self.vm, self.node)
        )
        if other is None:
            return {"accepted": False}
        sql = "UPDATE replica SET undecided = 0, keeps = ? WHERE vm = ? AND node = ?"
        tx.execute(sql, (int(not self.is_current), self.vm, other))
        if not self.is_current:
            names = {"node": nodes.node_name(tx, self.node), "other": nodes.node_name(tx, other)}
            kind = "vm.standby-copy-retained" if self._deletes_own_copy(tx) else "vm.copies-retained"
            tx.event(kind, "vm", self.vm, event_text(kind, name=_name(tx, self.vm), **names))
        return {"accepted": True}

    @since(level=4, before=lambda command, tx: False)
    def _deletes_own_copy(self, tx: Tx) -> bool:
        return tx.one("SELECT 1 FROM replica WHERE vm = ? AND node = ? AND NOT keeps", (self.vm, self.node)) is not None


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
        if row is None:  # if the copy was a replaced one, the node begins its new one now
            tx.execute("DELETE FROM replica_replaced WHERE vm = ? AND node = ?", (self.vm, self.node))
            return {"vm": self.vm}
        name = _name(tx, self.vm)
        for disk in disks_in_copy(tx, self.vm, self.node) if row["keeps"] else ():
            storage.insert_retained_disk(
                tx,
                self.node,
                disk.backing,
                pool=disk.pool,
                size_bytes=disk.size_bytes,
                image="",
                vm_name=name,
                vm=self.vm,
            )
        tx.execute("DELETE FROM replica WHERE vm = ? AND node = ?", (self.vm, self.node))
        nodes.delete_report_numbers(tx, f"replica {self.vm}")
        return {"vm": self.vm}

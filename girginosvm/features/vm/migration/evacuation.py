"""Moves the VMs of a node away for its maintenance, and back afterwards."""

from __future__ import annotations

from functools import partial
from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.records import cordons_of
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.shared import activity
from girginosvm.features.shared.host_turns import keeps_stopped_vms
from girginosvm.features.vm.migration.automatic.plan import Move, Urgency
from girginosvm.features.vm.migration.handover import can_hand_over, moves_offline
from girginosvm.features.vm.migration.planning.addresses import address_conflict
from girginosvm.features.vm.migration.planning.companions import companions_of, has_busy_companion, without_companions
from girginosvm.features.vm.migration.planning.target_choice import has_target, standby_of
from girginosvm.features.vm.migration.planning.way_back import must_stay, require_rules_kept
from girginosvm.features.vm.migration.start import start_migration
from girginosvm.features.vm.pause.records import RUNS_OR_RESTS, is_hibernated
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

VmId = Annotated[str, field("ID of the VM.", max_length=64)]
Node = Annotated[str, field("ID of the reporting node.", max_length=64)]
_MOVABLE: Final = f"""SELECT vm.* FROM vm JOIN vm_found f ON f.vm = vm.id
  WHERE {{condition}} AND {{state}} AND vm.doomed = '' AND vm.adopted = 0
  AND NOT {activity.has_work("vm.id", activity.MIGRATION)}
  ORDER BY vm.memory_bytes, vm.id"""
_RUNNING: Final = f"vm.power = 'on' AND {RUNS_OR_RESTS} AND f.generation = vm.generation"
_OFF: Final = "f.state IN ('stopped', 'crashed')"


def is_evacuated(db: Reader | Tx, node: str) -> bool:
    """Return whether a node is being evacuated, so that its VMs have to move away."""
    return any(cordon.moves_vms for cordon in cordons_of(db, node))


def return_later(tx: Tx, vm: str, node: str, *, target: str = "") -> None:
    """Let a VM move to ``node`` when that has no cordon and can take it.

    ``target`` is the node that the VM moves to now. If it was to return there anyway, it stays there.
    """
    if not tx.one("SELECT 1 FROM vm_home WHERE vm = ? AND node = ?", (vm, target)):
        tx.execute("INSERT OR REPLACE INTO vm_home VALUES (?, ?)", (vm, node))


def lacks_uplink(db: Reader | Tx, vm: str, node: str) -> bool:
    """Return whether a node has reported that a bridge of the VM has no link."""
    sql = (
        "SELECT 1 FROM vm_nic n JOIN network ON network.id = n.network JOIN lost_uplink u ON u.bridge = network.bridge "
        "WHERE n.vm = ? AND u.node = ? LIMIT 1"
    )
    return db.one(sql, (vm, node)) is not None


def cancel_arrivals(tx: Tx, node: str) -> None:
    """Cancel the migrations from other nodes to this one."""
    tx.execute("UPDATE vm_migration SET cancelled = 1 WHERE target = ? AND source <> target", (node,))


def can_move_to_standby(reader: Reader, vm: str, *, uses_reserve: bool = False, target: str = "") -> bool:
    """Return whether the standby node of a VM, or else ``target``, could take it now."""
    row = get_vm(reader, vm)
    is_address_taken = address_conflict(reader, vm, target or standby_of(reader, row))
    waits = not uses_reserve and has_busy_companion(reader, vm)
    return not (is_address_taken or waits) and has_target(reader, row, target=target, uses_reserve=uses_reserve)


@action(
    "POST /v1/vms/{vm}/migration/away",
    permission="vm.report",
    summary="Move a VM away from a node that is being evacuated",
    audit="move VM {vm} away from node {node}",
    response=OperationStarted,
    levels=(2,),
)
class MoveVmAway(Command, frozen=True, kw_only=True):
    """Sent by the node. The VM returns when the node's maintenance has ended."""

    vm: VmId
    node: Node

    def apply(self, tx: Tx) -> OperationStarted:
        nodes.require_own_node(tx, self.node)
        if not is_evacuated(tx, self.node):
            raise Conflict(
                "evacuation-over",
                phrase("node {node} is no longer being evacuated", node=nodes.node_name(tx, self.node)),
            )
        companions = companions_of(tx, get_vm(tx, self.vm))
        started = start_migration(tx, self.vm)
        # A VM that was moved several times returns to where a user had it.
        for vm in (self.vm, *(other.id for other in companions)):
            tx.execute("DELETE FROM vm_home WHERE vm = ? AND node NOT IN (SELECT id FROM node)", (vm,))
            tx.execute("INSERT INTO vm_home VALUES (?, ?) ON CONFLICT DO NOTHING", (vm, self.node))
        return started


@action(
    "POST /v1/vms/{vm}/migration/home",
    permission="vm.report",
    summary="Let a VM return to its node after maintenance",
    audit="let VM {vm} return to node {node}",
    response=OperationStarted,
    levels=(2,),
)
class BringVmBack(Command, frozen=True, kw_only=True):
    """Cancels the planned return of a VM. Sent by the VM's former node."""

    vm: VmId
    node: Node

    def apply(self, tx: Tx) -> OperationStarted:
        nodes.require_own_node(tx, self.node)
        if not tx.one("SELECT 1 FROM vm_home WHERE vm = ? AND node = ?", (self.vm, self.node)):
            raise Conflict("evacuation-over", phrase("VM {vm} does not return to this node", vm=self.vm))
        require_rules_kept(tx, self.vm, self.node)
        return start_migration(tx, self.vm, target=self.node)


def wanted_moves(reader: Reader, node: str) -> list[Move]:
    """Return the moves away from a node that is being evacuated, or else those back to it: the running VMs, the
    smallest first, and then the ones that are off."""
    if is_evacuated(reader, node):
        rows, keeps_stopped = _movable_vms(reader, "vm.node = ?", node), keeps_stopped_vms(reader, node)
        return [_move_away(reader, row, node) for row in rows if not (keeps_stopped and moves_offline(reader, row))]
    return [
        _move_back(reader, row, node)
        for row in due_returns(reader, node)
        if not (lacks_uplink(reader, row.id, node) or must_stay(reader, row.id, node))
    ]


def due_returns(reader: Reader, node: str) -> list[Vm]:
    """Return the VMs that have left a node, and whose return waits neither for a cordon nor for their own state."""
    if reader.one("SELECT 1 FROM node_cordon WHERE node = ? LIMIT 1", (node,)):
        return []
    return _movable_vms(reader, "vm.id IN (SELECT vm FROM vm_home WHERE node = ?) AND vm.node <> ?", node, node)


def _move_away(reader: Reader, row: Vm, node: str) -> Move:
    return Move(
        row.id,
        MoveVmAway(vm=row.id, node=node),
        Urgency.REQUESTED,
        is_possible=partial(has_target, row=row),
        reports_refusal=not moves_offline(reader, row),  # a VM that is off loses nothing if it stays
        pauses_after_failure=True,
    )


def _move_back(reader: Reader, row: Vm, node: str) -> Move:
    return Move(
        row.id,
        BringVmBack(vm=row.id, node=node),
        Urgency.ROUTINE,
        is_possible=partial(_can_return, row=row, node=node),
        # After a boot it is usual that a replica has to catch up first, so that is no error to report.
        reports_refusal=not (replicas.uses_replicas(reader, row.id) or moves_offline(reader, row)),
        pauses_after_failure=True,
    )


def _can_return(reader: Reader, row: Vm, node: str) -> bool:
    """Return whether a VM can move back to ``node`` now.

    The node of a replicated VM has to confirm the connection, since the other report may be from before a boot.
    """
    sql = "SELECT 1 FROM replica_found WHERE vm = ? AND node = ? AND connection = 'connected'"
    is_ready = not replicas.uses_replicas(reader, row.id) or reader.one(sql, (row.id, row.node)) is not None
    return is_ready and not has_busy_companion(reader, row.id) and has_target(reader, row, target=node)


def _movable_vms(reader: Reader, condition: str, *params: str) -> list[Vm]:
    off = reader.load(Vm, _MOVABLE.format(condition=condition, state=_OFF), params)
    running = reader.load(Vm, _MOVABLE.format(condition=condition, state=_RUNNING), params)
    off = [row for row in off if can_hand_over(reader, row) or moves_offline(reader, row)]
    return without_companions(reader, [*running, *(row for row in off if not is_hibernated(reader, row.id))])

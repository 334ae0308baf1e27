"""The command with which a node takes a clone one step towards another node."""

from typing import Annotated, Final

from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Problem
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase, reason_of
from girginosvm.features.cluster.chore.runner import Chore, Findings, LookAgain
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.operation.records import find_operation
from girginosvm.features.shared import activity
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.vm.migration.start import start_migration
from girginosvm.features.vm.snapshot.clone_targets import CloneTarget, delete_target, find_target, store_target
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.records import Vm, find_observed, has_delete_protection
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.suspensions import is_suspended
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_NEXT_STEP_MS: Final = 1000  # one step can make the next one due without a change of the watched tables
_DUE: Final = f"""SELECT c.vm FROM clone_target c CROSS JOIN vm ON vm.id = c.vm JOIN vm_found f ON f.vm = c.vm
  WHERE vm.node = ? AND vm.doomed = '' AND (f.generation >= vm.generation OR f.problem_code <> '')
  AND vm.node NOT IN (SELECT node FROM node_away)
  AND c.vm NOT IN ({activity.vms_with(*activity.CHANGES)}) ORDER BY c.vm"""


def due_clones(db: Database, node: str) -> list[str]:
    """Return the clones on a node whose copy or move has ended."""
    return db.column(_DUE, (node,))


@action(
    "POST /v1/vms/{vm}/clone/advance",
    permission="vm.report",
    summary="Begin or end the move of a clone to its node",
    audit="advance the move of the clone {vm}",
    response=dict[str, str],
    levels=(3,),
)
class AdvanceClone(Command, frozen=True, kw_only=True):
    """A clone that cannot move is deleted, unless a user has changed it since its disks were copied."""

    vm: Annotated[str, field("ID of the clone.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        target = find_target(tx, self.vm)
        if target is None or self.vm not in due_clones(tx, self.node):
            return {"vm": self.vm}
        clone = get_vm(tx, self.vm)
        if clone.node == target.target:
            _arrive(tx, clone, target)
        elif (move := find_operation(tx, target.migration)) and move.problem_code:
            _give_up(tx, clone, target, move.problem_code, move.problem)
        elif (found := find_observed(tx, self.vm)) and found.problem_code:
            _give_up(tx, clone, target, found.problem_code, found.problem)
        else:
            _begin_move(tx, clone, target)
        return {"vm": self.vm}


def _begin_move(tx: Tx, clone: Vm, target: CloneTarget) -> None:
    try:
        with tx.savepoint():
            move = start_migration(tx, clone.id, target=target.target, pool=target.pool)
    except Problem as problem:
        _give_up(tx, clone, target, problem.code, reason_of(problem))
        return
    # Each end of a migration raises the generation by one.
    store_target(tx, replace(target, migration=move.operation, generation=target.generation + 1))
    operations.set_step(tx, target.subject, message("step.copying", node=nodes.node_name(tx, target.target)))


def _arrive(tx: Tx, clone: Vm, target: CloneTarget) -> None:
    delete_target(tx, clone.id)
    was_stopped = bool(clone.stop_mode) or is_suspended(tx, clone.id)
    if target.starts and not was_stopped:
        rows.next_generation(tx, clone.id, power="on")
        operations.change_subject(tx, target.operation, clone.id, clone.generation + 1)
    else:
        operations.finish(tx, target.subject, 1)


def _give_up(tx: Tx, clone: Vm, target: CloneTarget, code: str, reason: Message | str) -> None:
    delete_target(tx, clone.id)
    if clone.generation == target.generation and not has_delete_protection(tx, clone.id):
        rows.next_generation(tx, clone.id, doomed="purge")
        problem = phrase("the clone could not move, and is deleted: {reason}", reason=reason)
    else:
        node = nodes.node_name(tx, clone.node)
        problem = phrase("the clone could not move, and stays on node {node}: {reason}", node=node, reason=reason)
    operations.finish(tx, target.subject, 1, code=code, problem=problem.text, problem_message=problem)


def _due_steps(reader: Reader, node: str, now_ms: int) -> Findings:
    for vm in due_clones(reader, node):
        yield AdvanceClone(vm=vm, node=node)
        yield LookAgain(_NEXT_STEP_MS)


CLONE_MOVES: Final = Chore(
    "clone-move", on="each node", tables=("clone_target", *own_vms("vm_found")), every_s=30, due=_due_steps
)

"""Finds the VMs that a hard rule keeps together with a moving one, and the nodes that can take them all."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager

import msgspec

from girginosvm.core.errors import Conflict, Problem, Unavailable
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.cluster.node.placement_types import GroupMembers, PlacementRequest
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.shared import activity
from girginosvm.features.storage.pool.space import with_space
from girginosvm.features.vm.migration.handover import can_hand_over, moves_offline
from girginosvm.features.vm.migration.planning.space import space_needed
from girginosvm.features.vm.pause.records import runs_or_rests
from girginosvm.features.vm.placement_rule.loading import book_for
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


class PlannedMoves(msgspec.Struct, frozen=True):
    """What a plan has given to earlier VMs: the node of each, the memory by node, and the space by node and pool.

    ``vacated`` is a node that the plan treats as if its evacuation had begun.
    """

    nodes: dict[str, str] = {}
    memory: dict[str, int] = {}
    space: dict[str, Counter[str]] = {}
    vacated: str = ""

    def add(self, vm: str, node: str, memory_bytes: int, space: Mapping[str, int]) -> None:
        """Give a node to a further VM."""
        self.nodes[vm] = node
        self.memory[node] = self.memory.get(node, 0) + memory_bytes
        self.space[node] = self.space.get(node, Counter()) + Counter(space)


def companions_of(db: Reader | Tx, row: Vm) -> list[Vm]:
    """Return the VMs that move along with this one. Some of them may still be on their way to its node."""
    book = book_for(db, (row.id,))
    return [get_vm(db, vm) for vm in book.companions(row.id) if book.members[vm].node == row.node]


def has_busy_companion(db: Reader | Tx, vm: str) -> bool:
    """Return whether a move that can wait would disturb work on a companion of the VM, such as its backup."""
    return any(activity.is_busy(db, other, *activity.ALL_WORK) for other in book_for(db, (vm,)).companions(vm))


def without_companions(db: Reader | Tx, rows: Iterable[Vm]) -> list[Vm]:
    """Return these VMs without those that an earlier one takes along."""
    left = {row.id: row for row in rows}
    book = book_for(db, left)
    for vm in list(left):
        for other in book.companions(vm) if vm in left else ():
            left.pop(other, None)
    return list(left.values())


def taken_along(tx: Tx, vm: str) -> OperationStarted | None:
    """Return the migration of a VM that an earlier one of the same batch has taken along, or None."""
    row = tx.one(
        "SELECT o.id, m.target FROM vm_migration m JOIN operation o ON o.subject_id = m.vm AND o.kind = 'vm.migrate' "
        "AND o.created_index = m.created_index WHERE m.vm = ? AND m.created_index = ?",
        (vm, tx.index),
    )
    return OperationStarted(vm, row["id"], row["target"]) if row else None


@contextmanager
def taking_along(row: Vm, other: Vm) -> Iterator[None]:
    """Turn the reason why a companion cannot move into the reason why the VM cannot."""
    try:
        yield
    except Problem as problem:
        detail = phrase(
            "a placement rule keeps VM {name} together with {other}, which cannot move: {reason}",
            name=row.name,
            other=other.name,
            reason=problem.cause,
        )
        if isinstance(problem, Unavailable):
            raise Unavailable("vm-busy", detail, retry_after_s=5) from problem
        raise Conflict("rule-forbids", detail, hint=f"girginosvm vm placement rule list --vm {row.name}") from problem


def with_companions(
    db: Reader | Tx,
    row: Vm,
    request: PlacementRequest,
    needs_of: Callable[[Vm, list[str]], tuple[PlacementRequest, dict[str, GroupMembers]]],
    planned: PlannedMoves,
) -> PlacementRequest:
    """Return the request without the nodes that cannot take the VM's companions as well.

    ``needs_of(vm, moved)`` returns what placement needs to know of a companion that moves after these other VMs.
    """
    if not (companions := companions_of(db, row)):
        return request
    excluded, moved, all_nodes = dict(request.excluded), [*planned.nodes, row.id], nodes.node_names(db)
    memory, space = request.memory_bytes, Counter(space_needed(db, row, target=request.node))
    for other in companions:
        with taking_along(row, other):
            _require_able_to_leave(db, other, row.node)
            needs, members = needs_of(other, moved)
        disks = space_needed(db, other, target=needs.node)
        taken_space = {node: space + planned.space.get(node, Counter()) for node in all_nodes}
        taken_memory = {node: memory + planned.memory.get(node, 0) for node in all_nodes}
        result = nodes.preview_placement(db, *with_space(db, needs, disks, taken_space), members, taken_memory)
        for each in (each for each in result.candidates if each.code):
            excluded.setdefault(each.node, ("rule-forbids", _refusal(other, each.code)))
        memory, space, moved = memory + needs.memory_bytes, space + Counter(disks), [*moved, other.id]
    return msgspec.structs.replace(request, excluded=excluded)


def _require_able_to_leave(db: Reader | Tx, row: Vm, node: str) -> None:
    if row.node != node:
        raise Unavailable("vm-busy", phrase("VM {name} or its disks are being moved", name=row.name), retry_after_s=5)
    if not (runs_or_rests(db, row.id) or can_hand_over(db, row) or moves_offline(db, row)):
        raise Conflict("vm-off", phrase("cannot migrate VM {name}: it is not running", name=row.name))


def _refusal(other: Vm, code: str) -> PlacementMessage:
    cause = {"memory-short": "-memory", "pool-full": "-space", "elsewhere": "-copy"}.get(code, "")
    return PlacementMessage(f"companion{cause}", {"name": other.name})

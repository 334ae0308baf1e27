"""Commands with which nodes record a plan, start or drop its moves, and say how busy they are."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.monitoring.balance import moves
from girginosvm.features.monitoring.balance.plan_types import PlannedMove
from girginosvm.features.monitoring.balance.records import StoredMove, load_policy, waiting_moves
from girginosvm.features.monitoring.balance.waits import require_no_wait, unsettled_nodes, wait_error
from girginosvm.features.vm.migration.automatic.plan import has_free_slot
from girginosvm.state.tx import Tx

_MAX_PLAN_AGE_MS: Final = 60_000
Node = Annotated[str, field("ID of the reporting node.", max_length=64)]
Number = Annotated[int, field("Number of the move.", ge=1, le=2**63 - 1)]


@action(
    "POST /v1/balance/moves",
    permission="balance.report",
    summary="Record the moves of a plan",
    audit="record a plan of balancing",
    response=dict[str, tuple[PlannedMove, ...]],
    levels=(4,),
)
class RecordBalancePlan(Command, frozen=True, kw_only=True):
    """Sent by the leader, or by the node that a user has asked. Of two plans for the same node, the first counts."""

    moves: Annotated[tuple[PlannedMove, ...], field("The moves, in order.", min_length=1, max_length=100)]
    is_automatic: Annotated[bool, field("No user has asked for it.")]
    measured_at_ms: Annotated[int, field("Log time at which the nodes were asked for their load.", ge=0)]

    def apply(self, tx: Tx) -> dict[str, tuple[PlannedMove, ...]]:
        require_no_wait(tx, is_automatic=self.is_automatic)
        involved = {side.id for move in self.moves for side in (move.source, move.target)}
        usable = nodes.node_names(tx).keys() - unsettled_nodes(tx)
        if tx.log_time_ms - self.measured_at_ms > _MAX_PLAN_AGE_MS or not involved <= usable:
            raise wait_error(moves.CHANGED)
        for move in self.moves:
            moves.store(tx, move, is_automatic=self.is_automatic)
        tx.event("balance.planned", "cluster", "", event_text("balance.planned", count=len(self.moves)))
        return {"moves": self.moves}


def _own_move(tx: Tx, node: str, number: int) -> StoredMove | None:
    nodes.require_own_node(tx, node)
    return next(
        (each for each in waiting_moves(tx, tx.log_time_ms) if (each.number, each.source) == (number, node)), None
    )


@action(
    "POST /v1/balance/moves/start",
    permission="balance.report",
    summary="Start a move of balancing",
    audit="start move {number} of balancing",
    response=dict[str, bool],
    levels=(4,),
)
class StartBalanceMove(Command, frozen=True, kw_only=True):
    """Sent by the source. The move goes on waiting if other nodes have taken the slots of its target."""

    node: Node
    number: Number

    def apply(self, tx: Tx) -> dict[str, bool]:
        move = _own_move(tx, self.node, self.number)
        if move is None or not has_free_slot(tx, move.target):
            return {"accepted": False}
        require_no_wait(tx, is_automatic=move.is_automatic)
        moves.start(tx, move)
        return {"accepted": True}


@action(
    "POST /v1/balance/moves/drop",
    permission="balance.report",
    summary="Give up a move of balancing",
    audit="give up move {number} of balancing",
    response=dict[str, bool],
    levels=(4,),
)
class DropBalanceMove(Command, frozen=True, kw_only=True):
    """Sent by the source if the move was refused, or if the load has changed while it waited."""

    node: Node
    number: Number
    reason: Annotated[Message, field("Code and values of the reason.")]

    def apply(self, tx: Tx) -> dict[str, bool]:
        if move := _own_move(tx, self.node, self.number):
            moves.drop(tx, move, self.reason)
        return {"accepted": move is not None}


@action(
    "POST /v1/balance/busy",
    permission="balance.report",
    summary="Report how busy a node is",
    audit="report the load of node {node}",
    response=dict[str, bool],
    levels=(4,),
)
class ReportBusyLevel(Command, frozen=True, kw_only=True):
    """Sent at most every ten minutes, and only after a change. New VMs prefer the nodes with the lowest level."""

    node: Node
    level: Annotated[int, field("0: quiet or not known; 1: busy; 2: short.", ge=0, le=2)]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        tx.execute("DELETE FROM node_busy WHERE node = ?", (self.node,))
        if self.level and load_policy(tx).places_by_load:
            tx.insert("node_busy", node=nodes.get_node(tx, self.node).id, level=self.level)
        return {"accepted": True}

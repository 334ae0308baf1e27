"""The requests that read the state of balancing, and the one that applies a plan."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

import msgspec

from girginosvm.core.action import AgentRequest, Query, action
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.monitoring.balance.figures import NodeFigures
from girginosvm.features.monitoring.balance.records import EXPIRY_MS, StoredMove, load_policy
from girginosvm.features.monitoring.balance.responses import (
    BalancePlan,
    BalanceStatus,
    MoveState,
    PastBalanceMove,
    describe_settings,
)
from girginosvm.features.monitoring.balance.waits import reason_to_wait
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_OPERATIONS: Final = "SELECT o.* FROM balance_vm b JOIN operation o ON o.id = b.operation WHERE move = ? ORDER BY o.id"


class RecentLoad(msgspec.Struct, frozen=True):
    """``figures`` is null unless the node has measured its load for the last minutes without a gap."""

    figures: NodeFigures | None


class _Operation(Record, frozen=True, kw_only=True):
    id: str
    state: str
    problem: str
    problem_message: str = ""


@action(
    "GET /v1/nodes/{node}/recent-load",
    permission="balance.read",
    summary="Show the load of a node as balancing sees it",
    response=RecentLoad,
)
class ShowRecentLoad(AgentRequest, frozen=True, kw_only=True):
    """What the node and its VMs have needed in the last minutes."""

    node: Annotated[NameOrId, field("Node, by name or ID.", resource="node")]


@action(
    "GET /v1/balance/plan",
    cli="balance plan",
    permission="balance.read",
    summary="Show which moves would relieve a node or repair a rule violation",
    response=BalancePlan,
    examples=("girginosvm cluster balance status --plan",),
)
class ShowBalancePlan(AgentRequest, frozen=True, kw_only=True):
    """Shows for each move its reason, the bytes to copy, and the load of both nodes before and after the move. A VM
    moves only if the processors or the memory of its node have been overloaded for minutes, or if a placement rule is
    violated. Nothing is changed.
    """


@action(
    "POST /v1/balance/apply",
    cli="balance apply",
    permission="balance.apply",
    summary="Make a plan, and carry out its moves",
    response=BalancePlan,
    examples=("girginosvm cluster balance apply", "girginosvm cluster balance apply --vm web01"),
)
class ApplyBalance(AgentRequest, frozen=True, kw_only=True):
    """The plan is made anew from the present load, and has at most 32 moves. They run in the background as live
    migrations, two at a time on each node; `cluster balance status` shows them."""

    idempotent: ClassVar[bool] = True

    vms: Annotated[
        tuple[Annotated[str, field("", max_length=127)], ...],
        field("Only the moves of these VMs; empty: all.", resource="vm", flag="vm", separated=True, max_length=100),
    ] = ()


@action(
    "GET /v1/balance",
    cli="balance status",
    permission="balance.read",
    summary="Show the settings of balancing, and its moves",
    response=BalanceStatus,
    examples=("girginosvm cluster balance status",),
)
class ShowBalance(Query, frozen=True, kw_only=True):
    """Lists the waiting, running and past moves, each with its reason and its result."""

    etag_rows = (("balance_policy", "one"),)
    count: Annotated[int, field("How many moves to show.", flag="limit", former_flag="count", ge=1, le=1000)] = 40

    def fetch(self, reader: Reader) -> BalanceStatus:
        policy = load_policy(reader)
        waits = reason_to_wait(reader, is_automatic=policy.is_automatic) if reader.has_table("balance_move") else None
        rows = reader.load(StoredMove, "SELECT * FROM balance_move ORDER BY number DESC LIMIT ?", (self.count,))
        return BalanceStatus(
            **msgspec.structs.asdict(describe_settings(policy)),
            waits=waits.text if waits else "",
            waits_said=waits,
            busy_nodes=reader.column("SELECT name FROM node JOIN node_busy ON node = id ORDER BY name"),
            moves=[_describe(reader, row) for row in rows],
        )


def _describe(reader: Reader, row: StoredMove) -> PastBalanceMove:
    planned, operations = row.planned, reader.load(_Operation, _OPERATIONS, (row.number,))
    state, problem = _result(operations) if row.state == "started" else _before_start(row, reader.log_time_ms)
    return PastBalanceMove(
        **msgspec.structs.asdict(planned),
        reason=planned.reason_said.text,
        number=row.number,
        state=state,
        at=rfc3339(row.at_ms),
        actor="" if row.is_automatic else row.actor,
        operations=[each.id for each in operations],
        problem=problem.text if problem else "",
        problem_said=problem,
    )


def _before_start(row: StoredMove, now_ms: int) -> tuple[MoveState, Message | None]:
    if row.state == "dropped":
        return "dropped", decode_message(row.why, "")
    return (
        ("waiting", None) if row.at_ms > now_ms - EXPIRY_MS else ("dropped", phrase("it did not begin within an hour"))
    )


def _result(operations: list[_Operation]) -> tuple[MoveState, Message | None]:
    if any(each.state == "running" for each in operations):
        return "moving", None
    if failed := next((each for each in operations if each.state == "failed"), None):
        return "failed", (failed.problem_message and decode_message(failed.problem_message, "")) or clauses(
            [failed.problem]
        )
    return "done" if operations else "ended", None

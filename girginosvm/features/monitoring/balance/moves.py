"""Stores, starts and drops the moves of a plan."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.errors import Conflict
from girginosvm.core.parsing.units import format_size
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import encode_message
from girginosvm.features.monitoring.balance.guests import LEAVES_SNAPSHOTS, find_guest
from girginosvm.features.monitoring.balance.plan_types import PlannedMove
from girginosvm.features.monitoring.balance.records import DAY_MS, StoredMove, waiting_moves
from girginosvm.features.monitoring.balance.rule_effects import effects_of
from girginosvm.features.vm.migration.former_files.plan import count_staying
from girginosvm.features.vm.migration.former_files.rows import moving_files
from girginosvm.features.vm.migration.start import start_migration
from girginosvm.features.vm.placement_rule.loading import book_for, book_with, group_rules
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx

CHANGED: Final = phrase("the cluster has changed since the plan was made")
_KEPT_MOVES: Final = 1000


def store(tx: Tx, move: PlannedMove, *, is_automatic: bool) -> None:
    """Add a move, which its source node then starts. Old ones make room for it."""
    number = 1 + (tx.value("SELECT max(number) FROM balance_move") or 0)
    tx.insert(
        "balance_move",
        number=number,
        source=move.source.id,
        target=move.target.id,
        details=msgspec.json.encode(move, order="deterministic").decode(),
        is_automatic=int(is_automatic),
        actor=tx.actor.name,
        state="waiting",
        why="",
        at_ms=tx.log_time_ms,
    )
    for vm in move.vm_ids:
        tx.insert("balance_vm", vm=get_vm(tx, vm).id, move=number, operation="")
    for old in tx.column(
        "SELECT number FROM balance_move WHERE number <= ? AND at_ms < ? ORDER BY number LIMIT 2",
        (number - _KEPT_MOVES, tx.log_time_ms - 2 * DAY_MS),
    ):
        tx.execute("DELETE FROM balance_vm WHERE move = ?", (old,))
        tx.execute("DELETE FROM balance_move WHERE number = ?", (old,))


def start(tx: Tx, move: StoredMove) -> None:
    """Start the migrations of a move. Raises the reason if it is no longer right or possible."""
    planned = move.planned
    if reason := _obstacle_of_vms(tx, planned) or _obstacle_of_rules(tx, planned):
        raise Conflict("balance-waits", reason)
    start_migration(tx, planned.vm_ids[0], target=move.target)
    for row in (get_vm(tx, vm) for vm in planned.vm_ids):
        if count_staying(tx, row, move.target, {file.path for file in moving_files(tx, row.id)}):
            raise Conflict("balance-waits", LEAVES_SNAPSHOTS)
        operation = tx.value(
            "SELECT max(id) FROM operation WHERE subject_id = ? AND state = 'running' AND kind = 'vm.migrate'",
            (row.id,),
        )
        tx.execute("UPDATE balance_vm SET operation = ? WHERE vm = ? AND move = ?", (operation, row.id, move.number))
        text = event_text(
            "balance.move-began",
            name=row.name,
            target=planned.target.name,
            size=format_size(planned.cost_bytes),
            why=[planned.reason_said],
        )
        tx.event("balance.move-began", "vm", row.id, text)
    tx.execute("UPDATE balance_move SET state = 'started', at_ms = ? WHERE number = ?", (tx.log_time_ms, move.number))


def drop(tx: Tx, move: StoredMove, why: Message) -> None:
    """Give up a move that has not begun."""
    sql = "UPDATE balance_move SET state = 'dropped', why = ?, at_ms = ? WHERE number = ?"
    tx.execute(sql, (encode_message(why, max_length=500), tx.log_time_ms, move.number))


def drop_moves_of(tx: Tx, node: str) -> None:
    """Give up the waiting moves from and to a node that is removed."""
    for move in waiting_moves(tx, tx.log_time_ms):
        if node in (move.source, move.target):
            drop(tx, move, CHANGED)


def _obstacle_of_vms(tx: Tx, move: PlannedMove) -> Message | None:
    guests = [guest for vm in move.vm_ids if (guest := find_guest(tx, vm)) and guest.node == move.source.id]
    is_for_load = move.cause != "rule"
    if len(guests) < len(move.vm_ids) or (is_for_load and not any(guest.runs for guest in guests)):
        return CHANGED
    return next(
        filter(None, (each.obstacle() or (each.load_obstacle() if is_for_load else None) for each in guests)), None
    )


def _obstacle_of_rules(tx: Tx, move: PlannedMove) -> Message | None:
    rules = list(book_for(tx, move.vm_ids).rules)
    for row in (get_vm(tx, vm) for vm in move.vm_ids):
        rules += group_rules(tx, "project = ? AND anti_affinity = ?", row.project, row.anti_affinity)
    book, (first, *others) = book_with(tx, rules), move.vm_ids
    effects = effects_of(book, move.vm_ids, move.target.id)
    if sorted(book.companions(first)) != sorted(others) or (move.cause == "rule" and not effects.mended):
        return CHANGED
    rule = effects.obstacle(is_for_rule=move.cause == "rule")
    return phrase("a move would go against placement rule {rule}", rule=rule.name) if rule else None

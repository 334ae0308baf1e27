"""Chooses which of the moves that a node wants may begin now."""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from typing import Final, NamedTuple

from girginosvm.core.action import Command
from girginosvm.features.shared import activity
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record

# So many migrations run from and to any node at a time; ``host_slots.py`` adds more on a fast one. Drills and balancing
# are in no hurry, and keep to this number: the outcomes of ``MoveForDrill`` and ``StartBalanceMove`` depend on it.
MIN_SLOTS: Final = 2
# If its last migration has failed, a VM is tried again after this time.
_RETRY_MS: Final = 10 * 60 * 1000
# A cancellation is no fault that could repeat itself. It delays only a move that the cluster has begun by itself, and
# for the same reason as now: otherwise that move would begin again at once.
_RECENT_FAILURE: Final = """SELECT problem_code, problem, finished_at_ms + ?2 AS retry_at_ms FROM (
  SELECT * FROM operation WHERE subject_id = ?1 AND kind = 'vm.migrate' ORDER BY created_index DESC, id LIMIT 1
) WHERE state = 'failed' AND finished_at_ms + ?2 > ?3 AND (problem_code <> 'migration-cancelled' OR ?4
  OR EXISTS (SELECT 1 FROM vm_home WHERE vm = ?1) AND created_at_ms >= (
    SELECT min(at_ms) FROM node_cordon WHERE moves_vms AND node = (SELECT node FROM vm WHERE id = ?1)))"""


class Urgency(enum.Enum):
    """What a move gives way to. Only a routine one waits for a backup; the others cancel it."""

    ROUTINE = enum.auto()  # a return, a drill or balancing, which waits for all work on its VM, and for urgent moves
    REQUESTED = enum.auto()  # a user wants the node empty
    URGENT = enum.auto()  # the VM cannot stay on its node


class Move(NamedTuple):
    """A move that a node wants, with the command that starts it."""

    vm: str
    command: Command
    urgency: Urgency
    # Whether a node could take the VM now. That takes long to find out, so it is asked as late as possible.
    is_possible: Callable[[Reader], bool] = lambda reader: True
    # If it is not possible, it is tried after all others, so that the node reports the refusal.
    reports_refusal: bool = False
    # Whether it waits for a while after a failed migration of the VM.
    pauses_after_failure: bool = False
    # False for a replicated VM without a guest: nothing is copied, so any number of them move at a time.
    needs_slot: bool = True


class Choice(NamedTuple):
    """The moves that begin now, and whether an urgent one lacks nothing but a slot."""

    moves: list[Move]
    is_urgent_waiting: bool


class Failure(Record, frozen=True, kw_only=True):
    """Why a migration has failed, and when its VM is tried again."""

    problem_code: str
    problem: str
    retry_at_ms: int


def count_migrations(db: Database, node: str, other: str = "") -> int:
    """Return the number of migrations from or to a node, or either of two."""
    sql = "SELECT count(*) FROM vm_migration WHERE source IN (?1, ?2) OR target IN (?1, ?2)"
    return int(db.value(sql, (node, other or node)))


def has_free_slot(db: Database, node: str) -> bool:
    """Return whether balancing may begin a further migration from or to a node."""
    return count_migrations(db, node) < MIN_SLOTS


def have_free_slot(db: Database, node: str, other: str) -> bool:
    """Return whether two nodes together have fewer migrations than any one may have."""
    return count_migrations(db, node, other) < MIN_SLOTS


def duration_ms(db: Database, node: str, one_by_one_ms: int) -> int:
    """Return how long a node needs for moves that would take this long one after the other."""
    return one_by_one_ms // max(MIN_SLOTS, count_migrations(db, node))


def recent_failure(reader: Reader, vm: str, *, is_return: bool) -> Failure | None:
    """Return the failure of the last migration of a VM, or None if it did not fail or the VM may be tried again."""
    return reader.load_one(Failure, _RECENT_FAILURE, (vm, _RETRY_MS, reader.log_time_ms, is_return))


def due_moves(reader: Reader, wanted: Iterable[Move]) -> list[Move]:
    """Return the moves that wait neither for other work on their VM nor for the end of a pause."""
    return [
        move
        for move in wanted
        if not (move.urgency is Urgency.ROUTINE and activity.is_busy(reader, move.vm, *activity.ALL_WORK))
        and not (
            move.pauses_after_failure and recent_failure(reader, move.vm, is_return=move.urgency is Urgency.ROUTINE)
        )
    ]


def choose(reader: Reader, wanted: Sequence[Move], *, taken_slots: int, slots: int = MIN_SLOTS) -> Choice:
    """Fill the free slots with due moves, in their order. Impossible ones come last, so as not to hold up others."""
    free, due = max(0, slots - taken_slots), due_moves(reader, wanted)
    possible = (move for move in due if move.needs_slot and move.is_possible(reader))
    first = list(islice(possible, free))
    refused = [move for move in due if move.reports_refusal and move not in first]
    unlimited = [move for move in due if not move.needs_slot and move.is_possible(reader)]
    is_urgent_waiting = any(move.urgency is Urgency.URGENT for move in due) and next(possible, None) is not None
    return Choice([*first, *refused[: free - len(first)], *unlimited], is_urgent_waiting)

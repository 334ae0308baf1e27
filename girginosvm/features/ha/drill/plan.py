"""Decides from the database when a drill is due, and how it has ended."""

from __future__ import annotations

from typing import Final, NamedTuple

from girginosvm.core.errors import Problem
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation.records import Operation
from girginosvm.features.ha.drill.proof_records import DrillRun, Result, find_run
from girginosvm.features.ha.failover.queries import protection_of
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.shared_disks.records import has_only_fenced_disks, pools_of
from girginosvm.features.shared import activity
from girginosvm.features.vm.migration.automatic.plan import have_free_slot
from girginosvm.features.vm.migration.evacuation_status import is_return_refused
from girginosvm.features.vm.migration.planning.companions import has_busy_companion
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_DAY_MS: Final = 86_400_000
_COMPARISON_INTERVAL_MS: Final = 30 * _DAY_MS
_CHECK_PATIENCE_MS: Final = 30_000  # a VM that has just moved is protected again within seconds
_MOVE_PATIENCE_MS: Final = 30 * 60_000
_REFUSAL_PATIENCE_MS: Final = 60_000  # just after a move, the reports of the two nodes may still be old
# A node compares one VM at a time. A comparison without a result is repeated after a day.
_DUE: Final = f"""SELECT vm.id FROM vm JOIN replica_set s ON s.vm = vm.id
LEFT JOIN drill_result r ON r.vm = vm.id AND r.depth = 'compare'
WHERE vm.node = ?1 AND s.verifiable AND vm.doomed = '' AND ifnull(r.ended_at_ms, 0) <= ?2
  AND max(vm.created_at_ms, ifnull(max(r.passed_at_ms, r.failed_at_ms), 0)) <= ?3
  AND vm.id NOT IN ({activity.vms_with(*activity.CHANGES)})
  AND NOT EXISTS (SELECT 1 FROM schedule WHERE vm = vm.id AND what = 'drill compare')
  AND NOT EXISTS (SELECT 1 FROM drill_run d JOIN replica c ON c.node IN (d.home, d.standby)
    WHERE d.depth = 'compare' AND c.vm = vm.id)
  AND 2 = (SELECT count(*) FROM replica c JOIN replica_found f USING (vm, node) WHERE c.vm = vm.id AND removing = 0
    AND f.disk = 'up-to-date' AND f.connection = 'connected')
ORDER BY ifnull(r.ended_at_ms, 0), vm.id LIMIT 1"""
_MOVES: Final = """SELECT * FROM operation WHERE subject_id = ? AND kind = 'vm.migrate' AND created_index >= ?
ORDER BY created_index, id"""


class Verdict(NamedTuple):
    """How a drill has ended, and why it has not passed."""

    result: Result
    reason: Message | None = None


PASSED: Final = Verdict("passed")
OVERTAKEN: Final = Verdict("skipped", phrase("the VM was stopped or moved, or its copies have changed"))
_BUSY_TOO_LONG: Final = Verdict("skipped", phrase("the VM or its nodes were busy for too long"))
NOT_IN_SYNC: Final = phrase("the other copy of its disks is not connected, or not up to date")


def failure(problem: Problem) -> Verdict:
    """Return the end of a drill that has met an error."""
    return Verdict("failed", problem.reported_message or clauses([problem.detail[:1000]]))


@since(level=3, before=lambda db, node: "")
def due_comparison(db: Reader | Tx, node: str) -> str:
    """Return the VM whose copies a node should compare now, or an empty text."""
    return str(db.value(_DUE, (node, db.log_time_ms - _DAY_MS, db.log_time_ms - _COMPARISON_INTERVAL_MS)) or "")


def is_obsolete(db: Reader | Tx, run: DrillRun) -> bool:
    """Return whether a drill is no longer about the VM as it is. A comparison continues wherever the VM is."""
    vm = get_vm(db, run.vm)
    if vm.deletion or set(protections.nodes_of(db, run.vm)) != {run.home, run.standby} - {""}:
        return True
    return run.depth != "compare" and (vm.power != "on" or (vm.node != run.home and not run.moved_index))


def worker_of(reader: Reader, run: DrillRun) -> str:
    """Return the node that has to work on a drill."""
    is_on_standby = run.depth == "boot" and early_end(reader, run) is None
    return run.standby if is_on_standby else get_vm(reader, run.vm).node


def is_turn_of(reader: Reader, run: DrillRun, node: str) -> bool:
    """Return whether a node should go on with a drill that it has begun."""
    is_open = find_run(reader, run.vm, run.created_index) is not None and early_end(reader, run) is None
    return is_open and worker_of(reader, run) == node


def early_end(reader: Reader, run: DrillRun) -> Verdict | None:
    """Return how a drill ends that cannot go on, or None."""
    if is_obsolete(reader, run):
        return OVERTAKEN
    if not run.standby:
        return Verdict("failed", why_no_standby(reader, run.vm))
    if run.depth == "boot" and run.standby in nodes.unreachable_nodes(reader):
        return Verdict("failed", message("ha.standby-unreachable", standby=nodes.node_name(reader, run.standby)))
    return None


def why_no_standby(reader: Reader, vm: str) -> Message:
    """Return what a VM without a standby node lacks."""
    if not has_only_fenced_disks(reader, vm):
        return message("ha.not-replicated")
    if protections.has_shared_standby(reader, vm):
        return message("ha.no-standby", pools=", ".join(pool.name for pool in pools_of(reader, vm)))
    return phrase("other nodes can use its disks, but it is not prepared for a failover: girginosvm ha protect")


def judge_check(reader: Reader, run: DrillRun, now_ms: int) -> Verdict | None:
    """Return whether the VM would be taken over, or None while an obstacle may still go away."""
    protection = protection_of(reader, run.vm)
    if not protection.messages:
        return PASSED
    if any(reason.code in ("ha.stopped", "ha.migrating") for reason in protection.messages):
        return OVERTAKEN
    return Verdict("failed", clauses(protection.messages[:3])) if now_ms - run.at_ms >= _CHECK_PATIENCE_MS else None


def is_busy(db: Reader | Tx, vm: str) -> bool:
    """Return whether a VM is being changed or moved, which goes before a drill."""
    return activity.is_busy(db, vm, *activity.CHANGES)


def may_move(db: Reader | Tx, run: DrillRun) -> bool:
    """Return whether a `switch` can begin its migration now. That would cancel a backup."""
    if run.depth != "switch" or run.moved_index or is_obsolete(db, run) or _stays_away(db, run):
        return False
    is_busy = activity.is_busy(db, run.vm, *activity.ALL_WORK) or has_busy_companion(db, run.vm)
    return have_free_slot(db, run.home, run.standby) and not is_busy


def _stays_away(db: Reader | Tx, run: DrillRun) -> bool:
    """Return whether the VM would not come back: its node takes no VMs, or it is only there for a while."""
    is_guest = db.one("SELECT 1 FROM vm_home WHERE vm = ? AND node <> ?", (run.vm, run.home))
    return bool(is_guest or db.one("SELECT 1 FROM node_cordon WHERE node = ? LIMIT 1", (run.home,)))


def judge_switch(reader: Reader, run: DrillRun, now_ms: int) -> Verdict | None:
    """Return how the two migrations have ended, or None while they have not."""
    if _stays_away(reader, run):
        return Verdict("skipped", phrase("a node of the VM is cordoned or in maintenance"))
    if not run.moved_index:
        is_late = now_ms - run.at_ms >= _MOVE_PATIENCE_MS
        return _BUSY_TOO_LONG if is_late else None
    moves = reader.load(Operation, _MOVES, (run.vm, run.moved_index))
    if any(move.state == "running" for move in moves):
        return None
    if failed := next((move for move in moves if move.state == "failed"), None):
        reason = decode_message(failed.problem_message, "") if failed.problem_message else clauses([failed.problem])
        return Verdict("skipped" if failed.problem_code in ("migration-cancelled", "overtaken") else "failed", reason)
    return _judge_return(reader, run, moves, now_ms)


def _judge_return(reader: Reader, run: DrillRun, moves: list[Operation], now_ms: int) -> Verdict | None:
    if get_vm(reader, run.vm).node == run.home:
        return PASSED if len(moves) > 1 else OVERTAKEN
    if len(moves) != 1:
        return OVERTAKEN
    if not reader.one("SELECT 1 FROM vm_home WHERE vm = ?", (run.vm,)):
        return Verdict("skipped", phrase("the VM stays on its new node; its events say why"))
    away_ms = now_ms - (moves[0].finished_at_ms or 0)
    is_due = away_ms >= _REFUSAL_PATIENCE_MS and not activity.is_busy(reader, run.vm, *activity.ALL_WORK)
    if away_ms < _MOVE_PATIENCE_MS and not (is_due and is_return_refused(reader, run.vm, run.home)):
        return None
    if activity.is_busy(reader, run.vm, activity.BACKUP):  # the VM returns after it
        return _BUSY_TOO_LONG
    node = nodes.node_name(reader, run.home)
    return Verdict(
        "failed", phrase("the VM has not returned; girginosvm node maintenance status {node} says why", node=node)
    )

"""Begins and ends drills in the log."""

from __future__ import annotations

import msgspec

from girginosvm.core.errors import Conflict, NotFound, Unavailable
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.core.texts.stored_messages import encode_message
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.operation.records import Operation
from girginosvm.features.ha.drill.proof_records import KIND, DrillRun, Result, find_run
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.shared_disks.records import has_only_fenced_disks
from girginosvm.features.vm.passthrough.service import refuse_live_migration
from girginosvm.features.vm.schedule.attached_actions import Depth
from girginosvm.features.vm.snapshot.commands import supports_snapshots
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm, require_not_migrating
from girginosvm.state.tx import Tx


def require_prepared(tx: Tx, vm: Vm, depth: Depth) -> None:
    """Raise an error unless a VM can fail over, and has what a drill of this depth needs."""
    hint = f"girginosvm ha protect {vm.name}"
    is_shared = has_only_fenced_disks(tx, vm.id)
    if is_shared and depth == "compare":
        detail = phrase("VM {name} has no copies to compare: all nodes use the same disks", name=vm.name)
        instead = "boot" if supports_snapshots(tx, vm.id) else "switch"
        raise Conflict("drill-failed", detail, hint=f"girginosvm ha drill --run {vm.name} --depth {instead}")
    if is_shared and depth == "boot" and not supports_snapshots(tx, vm.id):
        detail = phrase("VM {name} cannot have a trial boot: its storage pool has no snapshots", name=vm.name)
        raise Conflict("drill-failed", detail, hint=f"girginosvm ha drill --run {vm.name} --depth switch")
    if not fences.can_fail_over(tx, vm.id):
        detail = (
            phrase("VM {name} is not prepared for a failover", name=vm.name)
            if is_shared
            else phrase("the disks of VM {name} are not replicated", name=vm.name)
        )
        raise NotFound("not-replicated", detail, hint=hint)
    if depth == "switch":
        refuse_live_migration(tx, vm)
    if depth == "compare" and not tx.value("SELECT verifiable FROM replica_set WHERE vm = ?", (vm.id,)):
        detail = phrase("the copies of VM {name} are from before release 0.3.0, and cannot be compared", name=vm.name)
        raise Conflict("drill-failed", detail, hint=clauses([f"girginosvm ha unprotect {vm.name}", hint]))


def lacks_guest(tx: Tx, vm: Vm, depth: Depth) -> bool:
    """Return whether a drill would prove nothing, since a VM that is off is not taken over."""
    return depth != "compare" and tasks.kept_power(tx, vm) != "on"


def begin_drill(tx: Tx, vm: Vm, depth: Depth) -> str:
    """Let the nodes of a VM carry out a drill, and return its operation. Raises the reason before any change."""
    require_prepared(tx, vm, depth)
    require_not_migrating(tx, vm)
    tasks.require_no_task(tx, vm)
    if lacks_guest(tx, vm, depth):
        hint = phrase("start it first: girginosvm vm start {name}", name=vm.name)
        raise Conflict("vm-off", phrase("this drill needs VM {name} to be running", name=vm.name), hint=hint)
    # A comparison takes hours, and runs beside the other drills.
    if tx.one("SELECT 1 FROM drill_run WHERE vm = ? AND (depth = 'compare') = ?", (vm.id, depth == "compare")):
        raise Unavailable("vm-busy", phrase("another drill of VM {name} is under way", name=vm.name), retry_after_s=10)
    standby = protections.standby_node(tx, vm.id, vm.node)
    run = DrillRun(vm=vm.id, depth=depth, created_index=tx.index, at_ms=tx.log_time_ms, home=vm.node, standby=standby)
    tx.insert("drill_run", **msgspec.structs.asdict(run))
    return operations.start(
        tx, kind=KIND, resource="vm", subject_id=_subject(run), name=vm.name, node=vm.node, generation=tx.index
    )


def begin_scheduled_drill(tx: Tx, vm: Vm, depth: Depth) -> str:
    """Like ``begin_drill``, but return an empty text if the drill would prove nothing."""
    return "" if vm.deletion or lacks_guest(tx, vm, depth) else begin_drill(tx, vm, depth)


def record_move(tx: Tx, run: DrillRun) -> None:
    """Record that this log entry begins the migration of a `switch`."""
    tx.execute("UPDATE drill_run SET moved_index = ? WHERE vm = ? AND depth = ?", (tx.index, run.vm, run.depth))


def end_drill(tx: Tx, run: DrillRun, result: Result, reason: Message | None) -> None:
    """End a drill and its operation. One that was skipped leaves the earlier result as it is."""
    key, values = (run.vm, run.depth), {"name": get_vm(tx, run.vm).name, "depth": run.depth}
    tx.execute("DELETE FROM drill_run WHERE vm = ? AND depth = ?", key)
    tx.execute(
        "INSERT INTO drill_result (vm, depth, ended_at_ms) VALUES (?, ?, ?) "
        "ON CONFLICT DO UPDATE SET ended_at_ms = excluded.ended_at_ms",
        (*key, tx.log_time_ms),
    )
    if result == "passed":
        tx.execute("UPDATE drill_result SET passed_at_ms = ended_at_ms, problem = '' WHERE vm = ? AND depth = ?", key)
        tx.event("vm.drill-passed", "vm", run.vm, event_text("vm.drill-passed", **values))
        operations.finish(tx, _subject(run), run.created_index)
        return
    reason = reason or phrase("the drill was cancelled")
    kind, code = ("vm.drill-failed", "drill-failed") if result == "failed" else ("vm.drill-skipped", "cancelled")
    if result == "failed":
        sql = "UPDATE drill_result SET failed_at_ms = ended_at_ms, problem = ? WHERE vm = ? AND depth = ?"
        tx.execute(sql, (encode_message(reason), *key))
    tx.event(kind, "vm", run.vm, event_text(kind, why=[reason], **values))
    operations.finish(tx, _subject(run), run.created_index, code=code, problem=reason.text, problem_message=reason)


def cancel_drill(tx: Tx, operation: Operation) -> bool:
    """End the drill of an operation, and return whether it has one. A VM that is on its way still returns."""
    run = find_run(tx, operation.subject_id.partition("/")[0], operation.generation) if operation.kind == KIND else None
    if run is not None:
        end_drill(tx, run, "skipped", None)
    return run is not None


def _subject(run: DrillRun) -> str:
    return operations.part_of(run.vm, run.depth)

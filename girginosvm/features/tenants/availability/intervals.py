"""Keeps an open interval for each VM, and begins a new one when a command has changed why it runs or does not."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from girginosvm.core.access import TENANT_KIND, Role
from girginosvm.core.action import Command
from girginosvm.features.tenants.availability import gaps, present, reasons
from girginosvm.features.tenants.availability.reasons import VmFacts
from girginosvm.features.tenants.availability.records import DELETING, NEW, UP, Interval
from girginosvm.features.tenants.usage.intervals import OPEN_MS, RETENTION_MS
from girginosvm.features.vm.pause.records import find_hibernation, find_pause
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def record_changes(tx: Tx, command: Command) -> None:
    """Bring the gaps and intervals up to date with what a command has changed."""
    for node in tx.column("SELECT id FROM availability_change WHERE kind = 'node' ORDER BY kind, id"):
        gaps.begin_gap(tx, node)
    before, vms = present.open_intervals(tx), present.changed_vms(tx)
    gone = sorted(before.keys() - {vm.vm for vm in vms})
    awaited = set(present.awaited_vms(tx)) if gone else set()
    tx.execute("DELETE FROM availability_change WHERE true")
    for vm in vms:
        if vm.vm in before or not vm.is_deleting:
            _follow(tx, vm, before.get(vm.vm))
    for old in (before[vm] for vm in gone):
        if old.vm in awaited and old.reason not in (NEW, DELETING):
            _succeed(tx, old, replace(old, node="", reason="restore", is_starting=False))
        else:  # only the statements of customers show a deleted VM
            _succeed(tx, old, None)
            tx.execute("DELETE FROM availability_interval WHERE vm = ? AND +customer = ''", (old.vm,))


def _follow(tx: Tx, vm: VmFacts, old: Interval | None) -> None:
    stop_reason = _stop_reason(tx, vm, old)
    reason = reasons.present_reason(vm, old.reason if old else "", stop_reason, level=tx.level)
    new = Interval(
        vm=vm.vm,
        from_ms=old.from_ms if old else 0,
        until_ms=OPEN_MS,
        customer=vm.customer,
        node=vm.node,
        reason=reason,
        is_starting=reasons.is_starting(vm, reason),
        stop_reason=stop_reason,
    )
    if old and old.is_starting and reason == "start-failed":  # it was due to run since the request
        old = replace(old, reason=reason, is_starting=False)
        _store(tx, old)
    _succeed(tx, old, new)
    if old and old.node != vm.node and reasons.is_taken_over(vm):
        _record_outage(tx, vm.vm, _failure_ms(tx, vm.vm, old.node))


@since(level=5, before=lambda tx, old: "stopped")
def _stop_reason_for_new_owner(tx: Tx, old: Interval | None) -> str:
    """A customer who gets a VM that is off has no failure by that. A guest's own shutdown keeps its reason."""
    return "" if old and old.reason == "shut-down" else "stopped"


def _stop_reason(tx: Tx, vm: VmFacts, old: Interval | None) -> str:
    """Return on whose behalf a VM is switched off or paused; empty if no user has asked for that."""
    rest = find_pause(tx, vm.vm) if vm.power == "on" else find_hibernation(tx, vm.vm)
    if rest and not vm.is_suspended and vm.state != "running":  # this counts as a stop by the same user
        return "stopped-by-operator" if rest.by_operator and vm.customer else "stopped"
    if vm.power == "on":
        return ""
    earlier = old.stop_reason if old and old.customer == vm.customer else _stop_reason_for_new_owner(tx, old)
    if vm.is_suspended or not tx.one(
        "SELECT 1 FROM operation WHERE subject_id = ? AND state = 'running' AND kind = 'vm.stop' AND created_index = ?",
        (vm.vm, tx.index),
    ):
        return earlier
    actor = tx.actor
    is_operator = not (actor.is_node or actor.kind in (TENANT_KIND, "system") or actor.role is Role.BILLING)
    was_down = old is not None and old.reason in ("stopped", "shut-down", NEW) and not old.is_starting
    if is_operator and not (earlier or was_down) and (vm.customer or vm.is_in_maintenance):
        return "stopped-by-operator"
    return earlier if is_operator and earlier else "stopped"


def _succeed(tx: Tx, old: Interval | None, new: Interval | None) -> None:
    """Let one open interval follow another. An interval that would have no length is not kept."""
    if old == new:
        return
    if old and new and replace(old, stop_reason=new.stop_reason) == new:
        _store(tx, new)
        return
    if old:
        tx.execute("DELETE FROM availability_interval WHERE vm = ? AND until_ms = ?", (old.vm, OPEN_MS))
        if old.from_ms < tx.log_time_ms:
            _store(tx, replace(old, until_ms=tx.log_time_ms))
        _delete_expired(tx)
    if new:
        _store(tx, replace(new, from_ms=tx.log_time_ms))


def _failure_ms(tx: Tx, vm: str, node: str) -> int:
    """Return the last sign of life of the node from which this command has taken a VM over."""
    seen_ms = tx.value("SELECT max(contact_at_ms) FROM ha_decision WHERE vm = ? AND created_index = ?", (vm, tx.index))
    return seen_ms or gaps.open_gap_since_ms(tx, node) or tx.log_time_ms


def _record_outage(tx: Tx, vm: str, since_ms: int) -> None:
    """Correct the intervals since a failure, in which the VM was taken to be running or starting."""
    for wrong in tx.load(
        Interval,
        "SELECT * FROM availability_interval WHERE vm = ? AND until_ms > ? AND until_ms <= ? "
        "AND (reason = ? OR is_starting) ORDER BY vm, until_ms",
        (vm, since_ms, tx.log_time_ms, UP),
    ):
        _store(tx, replace(wrong, from_ms=max(wrong.from_ms, since_ms), reason="failover", is_starting=False))
        if wrong.from_ms < since_ms:
            _store(tx, replace(wrong, until_ms=since_ms))


def _store(tx: Tx, interval: Interval) -> None:
    tx.execute("DELETE FROM availability_interval WHERE vm = ? AND until_ms = ?", (interval.vm, interval.until_ms))
    tx.insert("availability_interval", **msgspec.structs.asdict(interval))


def _delete_expired(tx: Tx) -> None:
    """Delete the oldest expired intervals. More go than have just ended, so the table needs no other pruning."""
    tx.execute(
        "DELETE FROM availability_interval WHERE (until_ms, vm) IN "
        "(SELECT until_ms, vm FROM availability_interval WHERE until_ms < ? ORDER BY until_ms, vm LIMIT 3)",
        (tx.log_time_ms - RETENTION_MS,),
    )

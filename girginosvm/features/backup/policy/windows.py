"""Opens and closes the window in which a policy requests backups."""

from __future__ import annotations

from girginosvm.core.texts.messages import event_text
from girginosvm.features.backup.policy import selection
from girginosvm.features.backup.policy.records import RESOURCE, Policy
from girginosvm.features.shared import activity
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def open_window(tx: Tx, policy: Policy, ends_ms: int) -> None:
    """Let every selected VM get a new backup until that time, and let the backups of deleted VMs expire."""
    tx.execute(
        "UPDATE backup_policy SET opened_ms = ?, ends_ms = ?, deleted_before_ms = ? WHERE name = ?",
        (tx.log_time_ms, ends_ms, policy.settings.deleted_before_ms(tx.log_time_ms), policy.name),
    )
    _renew_roster(tx, policy, tx.log_time_ms)
    text = event_text("backup.policy-started", name=policy.name, time=rfc3339(ends_ms))
    tx.event("backup.policy-started", RESOURCE, policy.name, text)


def open_due_window(tx: Tx, policy: Policy) -> None:
    """Open the window that is due, for the time that is left of it. All that are over get one event."""
    cron, window_ms = policy.settings.times, policy.settings.window_ms
    if tx.log_time_ms < policy.next_ms + window_ms:
        open_window(tx, policy, policy.next_ms + window_ms)
        next_ms = cron.next_after(tx.log_time_ms)
    else:
        text = event_text("backup.policy-missed", name=policy.name, time=rfc3339(policy.next_ms))
        tx.event("backup.policy-missed", RESOURCE, policy.name, text)
        _renew_roster(tx, policy, policy.next_ms)
        _record_result(tx, policy, "missed", policy.next_ms)
        next_ms = cron.next_after(tx.log_time_ms - window_ms)
    tx.execute("UPDATE backup_policy SET next_ms = ? WHERE name = ?", (next_ms, policy.name))


def close_window(tx: Tx, policy: Policy, *, missing_vms: int, lacks_center: bool) -> None:
    """End the open window, and record what it has left without a backup."""
    kind, name = "backup.policy-incomplete", policy.name
    if missing_vms:
        tx.event(kind, RESOURCE, name, event_text(kind, name=name, count=missing_vms))
    if lacks_center:
        tx.event(kind, RESOURCE, name, event_text("backup.policy-incomplete.center", name=name))
    is_complete = not missing_vms and not lacks_center
    if is_complete:
        tx.event("backup.policy-done", RESOURCE, name, event_text("backup.policy-done", name=name))
    _record_result(tx, policy, "done" if is_complete else "incomplete", policy.opened_ms)


def reset_after_restore(tx: Tx, _: str) -> None:
    """Close all windows without a result, and keep the present backups: the original cluster may still list them."""
    tx.execute("UPDATE backup_policy SET ends_ms = 0, deleted_before_ms = 0, inherited_index = ?", (tx.index,))


@since(level=5)
def _renew_roster(tx: Tx, policy: Policy, began_ms: int) -> None:
    """Record the VMs that a window has to back up. A new VM whose disks are still being written waits for the next."""
    selected, name = selection.selected(policy.settings.selection), policy.name
    tx.execute("INSERT OR IGNORE INTO backup_roster VALUES (?, ?)", (name, began_ms))
    tx.execute(
        f"DELETE FROM backup_roster_vm WHERE policy = ? AND vm NOT IN (SELECT id FROM vm WHERE {selected.sql})",
        (name, *selected.values),
    )
    tx.execute(
        f"INSERT OR IGNORE INTO backup_roster_vm SELECT ?, id, ? FROM vm WHERE {selected.sql} "
        f"AND id NOT IN ({activity.vms_with(activity.RESTORE, activity.CLONE)}) ORDER BY id",
        (name, began_ms, *selected.values),
    )


def _record_result(tx: Tx, policy: Policy, result: str, began_ms: int) -> None:
    tx.execute(
        "UPDATE backup_policy SET ends_ms = 0, result = ?, expected_ms = max(expected_ms, ?) WHERE name = ?",
        (result, began_ms, policy.name),
    )

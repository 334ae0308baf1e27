"""The commands with which nodes carry a policy out. Each concerns one window or one VM, however large the cluster is.

A node's clock only says when to send them. They check everything again by the time of the log, so that sending one
twice, too early or from several nodes changes nothing.
"""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import InUse, Problem
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.backup.center_backup import service as center_backups
from girginosvm.features.backup.center_backup.records import StoredBackup as StoredArchive
from girginosvm.features.backup.check.wishes import add_wish
from girginosvm.features.backup.copies.service import request_copy
from girginosvm.features.backup.destination.service import may_write
from girginosvm.features.backup.policy import selection, windows
from girginosvm.features.backup.policy.records import CENTER, Policy, find_policy
from girginosvm.features.backup.policy.retention import Dating
from girginosvm.features.backup.policy.superfluous import (
    COPY_DATINGS,
    MAX_DELETIONS,
    as_candidates,
    counted_from,
    datings_of,
    own_archives,
    own_copied_archives,
    own_vm_backups,
    superfluous,
)
from girginosvm.features.backup.vm_backup import service as vm_backups
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx

Answer = dict[str, bool]
PolicyName = Annotated[str, field("Name of the policy.", max_length=63)]
NodeId = Annotated[str, field("ID of the reporting node.", max_length=64)]
Subject = Annotated[str, field("ID of the VM; empty: the center.", max_length=64)]


def get_active_policy(tx: Tx, name: str, node: str) -> Policy | None:
    """Return the policy for which a node sends a step, or None if it does not run."""
    require_own_node(tx, node)
    policy = find_policy(tx, name)
    return policy if policy is not None and policy.settings.enabled and not is_paused(tx) else None


@action(
    "POST /v1/backup-policies/{policy}/window/open",
    permission="backuppolicy.report",
    summary="Open the window of a backup policy that is due",
    audit="open the window of backup policy {policy}",
    response=Answer,
    levels=(3,),
)
class OpenBackupWindow(Command, frozen=True, kw_only=True):
    """A window that is over already is recorded as missed."""

    policy: PolicyName
    node: NodeId

    def apply(self, tx: Tx) -> Answer:
        policy = get_active_policy(tx, self.policy, self.node)
        if policy is None or policy.ends_ms or tx.log_time_ms < policy.next_ms:
            return {"changed": False}
        windows.open_due_window(tx, policy)
        return {"changed": True}


@action(
    "POST /v1/backup-policies/{policy}/window/close",
    permission="backuppolicy.report",
    summary="Close the window of a backup policy",
    audit="close the window of backup policy {policy}",
    response=Answer,
    levels=(3,),
)
class CloseBackupWindow(Command, frozen=True, kw_only=True):
    """Sent when all backups are made, when the time is over, or when the next window is due. The sender counts the
    VMs, which would take too long in an entry."""

    policy: PolicyName
    node: NodeId
    opened_ms: Annotated[int, field("When the window was opened.", ge=0, le=2**62)]
    missing_vms: Annotated[int, field("Number of VMs that have no backup from it.", ge=0, le=2**31)]

    def apply(self, tx: Tx) -> Answer:
        policy = get_active_policy(tx, self.policy, self.node)
        if policy is None or not policy.ends_ms or policy.opened_ms != self.opened_ms:
            return {"changed": False}
        lacks_center = selection.lacks_center_backup(tx, policy, policy.opened_ms)
        if (self.missing_vms or lacks_center) and tx.log_time_ms < min(policy.ends_ms, policy.next_ms):
            return {"changed": False}
        windows.close_window(tx, policy, missing_vms=self.missing_vms, lacks_center=lacks_center)
        return {"changed": True}


@action(
    "POST /v1/backup-policies/{policy}/attempts",
    permission="backuppolicy.report",
    summary="Request a backup that a policy needs",
    audit="request a backup for backup policy {policy}",
    response=Answer,
    levels=(3,),
)
class AttemptPolicyBackup(Command, frozen=True, kw_only=True):
    """Sent by the node that will make the backup. A refusal counts as a failed attempt."""

    policy: PolicyName
    node: NodeId
    vm: Subject

    def apply(self, tx: Tx) -> Answer:
        policy = get_active_policy(tx, self.policy, self.node)
        if policy is None or not policy.is_open(tx.log_time_ms) or not self._is_due(tx, policy):
            return {"changed": False}
        earlier = tx.value(
            "SELECT count FROM backup_attempt WHERE policy = ? AND vm = ? AND at_ms >= ?",
            (policy.name, self.vm, policy.opened_ms),
        )
        count = 1 + (earlier or 0)
        tx.execute(
            "INSERT OR REPLACE INTO backup_attempt VALUES (?, ?, ?, ?, ?, ?)",
            (policy.name, self.vm, self.node, tx.log_time_ms, count, self._request(tx, policy, is_first=count == 1)),
        )
        return {"changed": True}

    def _is_due(self, tx: Tx, policy: Policy) -> bool:
        if self.vm == CENTER:
            return selection.is_center_due(tx, policy, tx.log_time_ms)
        return bool(selection.due_vms(tx, policy, self.node, tx.log_time_ms, only=self.vm))

    def _request(self, tx: Tx, policy: Policy, *, is_first: bool) -> str:
        """Return the operation of the backup, or an empty text if it was refused."""
        if self.vm == CENTER:
            if not may_write(tx, policy.destination):
                return ""
            return center_backups.request_center_backup(
                tx, node=self.node, destination=policy.destination, policy=policy.name
            ).operation
        try:
            started = vm_backups.request_backup(
                tx,
                self.vm,
                policy.destination,
                policy=policy.name,
                bandwidth_bytes_s=policy.settings.bandwidth_mib_s * MIB,
                deadline_ms=policy.ends_ms,
            )
        except Problem as problem:  # raised before any change
            if is_first:
                why = as_value(problem.detail, problem.detail_message)
                text = event_text("vm.backup-failed", name=get_vm(tx, self.vm).name, why=why)
                tx.event("vm.backup-failed", "vm", self.vm, text, code=problem.code)
            return ""
        add_wish(tx, started.backup, verify=bool(policy.settings.verify))
        return started.operation


@action(
    "POST /v1/backup-policies/{policy}/retention",
    permission="backuppolicy.report",
    summary="Delete the backups that a new one has made superfluous",
    audit="apply the retention of backup policy {policy}",
    response=Answer,
    levels=(3, 4),
)
class ApplyRetention(Command, frozen=True, kw_only=True):
    """Sent after a backup of the policy has succeeded. It deletes at most the oldest 20. The others, and those that
    are being read or cannot be deleted, stay until the next success."""

    policy: PolicyName
    node: NodeId
    vm: Subject

    def apply(self, tx: Tx) -> Answer:
        policy = get_active_policy(tx, self.policy, self.node)
        attempt = tx.one(
            "SELECT o.created_at_ms, o.subject_id FROM backup_attempt a JOIN operation o ON o.id = a.operation "
            "WHERE a.policy = ? AND a.vm = ? AND o.state = 'done'",
            (self.policy, self.vm),
        )
        if policy is None or attempt is None:
            return {"changed": False}
        datings = datings_of(tx, policy.settings)
        if not may_write(tx, policy.destination):
            pass  # it has become read-only since the backup
        elif self.vm == CENTER:
            center_backups.remove_replaced(tx, attempt["subject_id"], policy.opened_ms)
            _delete_archives(tx, policy, own_archives(tx, policy), attempt["subject_id"], datings)
        else:
            _delete_vm_backups(tx, policy, self.vm, attempt["created_at_ms"], datings)
        tx.execute("DELETE FROM backup_attempt WHERE policy = ? AND vm = ?", (self.policy, self.vm))
        if copy := policy.settings.copy:
            request_copy(
                tx,
                policy.destination,
                copy.destination,
                self.node,
                scope="center" if self.vm == CENTER else "vm",
                vm=self.vm,
                policy=policy.name,
                bandwidth_bytes_s=policy.settings.bandwidth_mib_s * MIB,
            )
        return {"changed": True}


def apply_retention_to_copies(tx: Tx, name: str, destination: str, vm: str) -> None:
    """Delete the copies that the newest one of a VM or of the center has made superfluous at the second destination."""
    first = find_policy(tx, name)
    policy = first.for_copies() if first and first.settings.enabled and not is_paused(tx) else None
    if first is None or policy is None or policy.destination != destination:
        return
    if vm == CENTER:
        _delete_copied_archives(tx, policy, first.destination)
    elif past := [each for each in own_vm_backups(tx, policy, vm) if each.taken_at_ms <= tx.log_time_ms]:
        _delete_vm_backups(tx, policy, vm, past[-1].taken_at_ms, COPY_DATINGS)


def _delete_copied_archives(tx: Tx, policy: Policy, source: str) -> None:
    """A copy that this window has replaced goes when its successor has arrived."""
    own = own_copied_archives(tx, policy, source, tx.log_time_ms)
    present = {row.name for row in center_backups.backups_of_policy(tx, policy.name, source)}
    replaced = [row for row in own[1:] if row.taken_at_ms >= policy.opened_ms and row.name not in present]
    for row in replaced:
        center_backups.remove_center_backup(tx, row)
    if own:
        _delete_archives(tx, policy, [row for row in own if row not in replaced], own[0].id, COPY_DATINGS)


def _delete_vm_backups(tx: Tx, policy: Policy, vm: str, requested_ms: int, datings: Sequence[Dating]) -> None:
    own = own_vm_backups(tx, policy, vm)
    new = counted_from(policy, own, requested_ms, tx.log_time_ms)
    for backup in superfluous(policy, own, new, datings, tx.log_time_ms)[:MAX_DELETIONS]:
        with contextlib.suppress(InUse):  # raised before any change
            vm_backups.remove_backup(tx, backup)


def _delete_archives(tx: Tx, policy: Policy, own: list[StoredArchive], new: str, datings: Sequence[Dating]) -> None:
    rows = {row.id: row for row in own}
    for archive in superfluous(policy, as_candidates(own), new, datings, tx.log_time_ms)[:MAX_DELETIONS]:
        center_backups.remove_center_backup(tx, rows[archive])

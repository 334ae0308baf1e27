"""Deletes the backups that a policy has made of VMs which users have deleted long enough ago."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from girginosvm.core.action import Command, action
from girginosvm.features.backup.destination.service import may_write
from girginosvm.features.backup.policy.records import Policy
from girginosvm.features.backup.policy.steps import Answer, NodeId, PolicyName, get_active_policy
from girginosvm.features.backup.policy.superfluous import MAX_DELETIONS
from girginosvm.features.backup.vm_backup.service import remove_backup
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

# A deletion that has failed is tried again in the next window.
_EXPIRED_SQL: Final = """SELECT id, destination FROM vm_backup b INDEXED BY vm_backup_of_deleted_vm
WHERE policy = ? AND vm_deleted_at_ms > 0 AND vm_deleted_at_ms < ?
  AND (destination = ? AND created_index > ? OR destination = ? AND created_index > ?)
  AND ifnull((SELECT first_index FROM backup_place p WHERE p.id = b.id), created_index) > ?
  AND NOT protected AND deleter = ''
  AND NOT EXISTS (SELECT 1 FROM backup_use u JOIN operation o ON o.id = u.operation
    WHERE u.backup = b.id AND o.state = 'running')
  AND NOT EXISTS (SELECT 1 FROM operation o
    WHERE o.subject_id = b.id AND o.kind = 'vm.backup-delete' AND o.created_at_ms >= ?)
ORDER BY vm_deleted_at_ms, id LIMIT ?"""


def expired_backups(db: Database, policy: Policy) -> list[str]:
    """Return the IDs of the next backups of deleted VMs that the policy deletes, also those of their copies."""
    return list(find_expired(db, policy, lambda place: may_write(db, place), MAX_DELETIONS))


def find_expired(db: Database, policy: Policy, is_included: Callable[[str], bool], limit: int = -1) -> dict[str, str]:
    """Return the destination of each expired backup by its ID, for those of the policy's two that are included."""
    places: list[str | int] = []
    for each in (policy, policy.for_copies()):
        places += (each.destination, each.arrival_index) if each and is_included(each.destination) else ("", 0)
    values = policy.name, policy.deleted_before_ms, *places, policy.spared_index, policy.opened_ms, limit
    return db.mapping(_EXPIRED_SQL, values)


@action(
    "POST /v1/backup-policies/{policy}/expiry",
    permission="backuppolicy.report",
    summary="Delete the expired backups of deleted VMs",
    audit="delete the expired backups of backup policy {policy}",
    response=Answer,
    levels=(3,),
)
class ExpireBackups(Command, frozen=True, kw_only=True):
    """It deletes at most 20, and is sent again while there are more."""

    policy: PolicyName
    node: NodeId

    def apply(self, tx: Tx) -> Answer:
        policy = get_active_policy(tx, self.policy, self.node)
        backups = expired_backups(tx, policy) if policy else []
        for backup in backups:
            remove_backup(tx, backup)
        return {"changed": bool(backups)}

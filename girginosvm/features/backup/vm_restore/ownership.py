"""Keeps a restore from giving a VM the data or the access of another customer."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import customer_of_project, had_other_customer
from girginosvm.features.backup.vm_backup.places import first_index
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.network.firewall.records import find_firewall
from girginosvm.features.network.firewall.rules import FirewallRule, named_groups
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.records import Database
from girginosvm.state.versions import since


def may_inherit_login(db: Database, backup: StoredBackup, project: str) -> bool:
    """Return whether a new VM in this project gets the SSH keys and the user-data of a backup.

    It does not if the project of the backup has changed hands since, or if the VM has left that project's customer.
    """
    source = db.one("SELECT customer, customer_since_index FROM project WHERE name = ?", (backup.project,))
    if source is None:
        return True
    customer = db.value("SELECT customer FROM project WHERE name = ?", (project,))
    return source["customer_since_index"] <= first_index(db, backup) and source["customer"] in (None, customer)


def may_return_login(db: Database, backup: StoredBackup, vm: Vm) -> bool:
    """Return whether a VM that is restored in place gets them back: not from before it came to its customer."""
    owned_since = db.value("SELECT since_index FROM vm_owner WHERE vm = ?", (vm.id,)) or 0
    return owned_since <= first_index(db, backup) and may_inherit_login(db, backup, vm.project)


@since(level=4, before=lambda *_: False)
def is_of_other_customer(db: Database, backup: StoredBackup) -> bool:
    """Return whether a backup belongs to another customer than its VM does, or did when it was deleted or lost."""
    owner, project = (
        customer_of_project(db, backup.project),
        db.value("SELECT project FROM vm WHERE id = ?", (backup.vm,)),
    )
    if project is None and owner is not None:
        sql = "SELECT project FROM usage_interval WHERE object = ? AND from_ms > ? ORDER BY until_ms DESC LIMIT 1"
        project = db.value(sql, (backup.vm, backup.taken_at_ms))
    if project is None or (customer := customer_of_project(db, project)) == owner:
        return False
    # A backup of the operator can have a customer's data only if its VM had a customer before.
    return owner is not None or had_other_customer(db, backup.vm, customer.id if customer else None, backup.taken_at_ms)


def require_same_customer(db: Database, backup: StoredBackup, *, is_allowed: bool) -> list[Message]:
    """Raise ``disk-of-other-customer`` for the backup of another customer, or return a remark if that is allowed."""
    if not is_of_other_customer(db, backup):
        return []
    detail = phrase(
        "the backup belongs to project {project}, but its VM has changed its customer since", project=backup.project
    )
    if not is_allowed:
        raise SafetyCheckFailed("disk-of-other-customer", detail, hint="--other-customer")
    return [detail]


@since(level=4, before=lambda *_: False)
def has_changed_hands(db: Database, backup: StoredBackup) -> bool:
    """Return whether the project of a backup has been taken from the customer for whom the backup was made."""
    sql = """SELECT 1 FROM usage_interval u JOIN project p ON p.name = u.project WHERE object = ? AND project = ?
      AND until_ms >= ? AND u.customer NOT IN ('', ifnull(p.customer, '')) LIMIT 1"""
    had_other = db.value(sql, (backup.vm, backup.project, backup.taken_at_ms))
    return bool(had_other) and not may_inherit_login(db, backup, backup.project)


def without_security_groups(db: Database, backup: StoredBackup) -> StoredBackup:
    """Return a backup as a tenant restores it: security groups are the provider's, so the new VM is in none.

    A rule that names a group stays if the group exists, and the rule blocks or the original VM still has it.
    """
    spec, original = backup.spec, find_firewall(db, backup.vm)
    if spec.firewall is None:
        return backup
    present = original.confirmed_policy.rules if original else ()

    def stays(rule: FirewallRule) -> bool:
        groups = named_groups([rule])
        exist = all(db.one("SELECT 1 FROM security_group WHERE name = ?", (name,)) for name in groups)
        return not groups or (exist and (rule.action != "accept" or rule in present))

    firewall = replace(spec.firewall, groups=(), rules=tuple(filter(stays, spec.firewall.rules)))
    return replace(backup, spec_json=msgspec.json.encode(replace(spec, firewall=firewall)).decode())

"""Keeps a VM that is created from a backup from inheriting access that its owner must not have or give."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from girginosvm.features.backup.vm_backup.places import first_index
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.network.firewall.records import find_firewall
from girginosvm.features.network.firewall.rules import FirewallRule, named_groups
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.records import Database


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

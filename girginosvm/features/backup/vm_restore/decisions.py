"""Gives a VM that a confined user has restored what operators have decided for its original since the backup."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.backup.vm_restore.ownership import has_changed_hands
from girginosvm.features.network.firewall import service as firewalls
from girginosvm.features.network.firewall.records import find_firewall, group_named
from girginosvm.features.network.firewall.rules import OPEN, FirewallPolicy, FirewallRule, named_groups
from girginosvm.features.vm.hardware.plan_change import limits_of_operator
from girginosvm.features.vm.vm.options import VmOptions, change_options, decode_options, get_options
from girginosvm.features.vm.vm.records import Vm, find_vm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@since(level=5, before=lambda *_: list[Message]())
def inherit_decisions(tx: Tx, backup: StoredBackup, vm: Vm) -> list[Message]:
    """Give a new VM the limits and the security groups that its original has, or had last. Returns remarks.

    A VM that is in groups gets the whole firewall of its original, as a clone does: older rules could defeat a group.
    """
    if not tx.actor.is_confined:
        return []
    remarks = []
    if not has_changed_hands(tx, backup) and (original := _last_settings(tx, backup, vm)):
        options, policy = original
        change_options(tx, vm.id, lambda restored: _with_limits(tx, restored, options))
        if policy.groups or named_groups(policy.rules):
            firewalls.store(tx, vm.id, policy)
            if policy != backup.spec.firewall:
                remarks.append(phrase("it has the latest firewall of its original, which uses security groups"))
    stored, saved = find_firewall(tx, vm.id), backup.spec.firewall or OPEN
    if set(saved.groups) - set(stored.policy.groups if stored else ()):
        remarks.append(phrase("it is not in all security groups that its backup names; ask an administrator for them"))
    return remarks


def _last_settings(tx: Tx, backup: StoredBackup, vm: Vm) -> tuple[VmOptions, FirewallPolicy] | None:
    """Return the options and the firewall of the original, unless it has left the project or nothing is known."""
    if vm.id != backup.vm and (original := find_vm(tx, backup.vm)):
        stored = find_firewall(tx, original.id)
        settings = get_options(tx, original.id), stored.confirmed_policy if stored else OPEN
        return settings if original.project == vm.project else None
    row = tx.one("SELECT options, firewall FROM deleted_vm WHERE vm = ? AND project = ?", (backup.vm, vm.project))
    if row is None:
        return None
    policy = msgspec.json.decode(row["firewall"], type=FirewallPolicy) if row["firewall"] else OPEN
    return decode_options(row["options"]), _without_trust(tx, policy)


def _without_trust(tx: Tx, policy: FirewallPolicy) -> FirewallPolicy:
    """Keep only the security groups that block traffic, and the blocking rules that name a group.

    The others give the VM access, which no operator could withdraw while the VM was deleted.
    """

    def blocks(name: str) -> bool:
        group = group_named(tx, name)
        return group is not None and any(rule.action != "accept" for rule in group.rules)

    def stays(rule: FirewallRule) -> bool:
        names = named_groups([rule])
        return not names or (rule.action != "accept" and all(group_named(tx, name) for name in names))

    return replace(policy, groups=tuple(filter(blocks, policy.groups)), rules=tuple(filter(stays, policy.rules)))


def _with_limits(tx: Tx, restored: VmOptions, original: VmOptions) -> VmOptions:
    if restored.plan == original.plan:
        return replace(restored, limits=original.limits)
    return replace(restored, limits=replace(restored.limits, **limits_of_operator(tx, original)))

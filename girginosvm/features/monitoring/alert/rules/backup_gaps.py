"""Rules about states in which nothing fails, and yet no backup would help."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.policy.records import RESOURCE, all_policies
from girginosvm.features.backup.policy.status import NO_BACKUP_TAG, own_disk_policies, vm_states
from girginosvm.features.backup.vm_backup.records import FOUND_BY_SCAN
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command

# Time for the rest of a set-up, or for a pause that is wanted.
_DELAY_S: Final = 86_400


def _without_policy(situation: Situation) -> Iterator[Cause]:
    """A cluster that has never used a policy has other means. A disabled policy has an alert of its own."""
    policies = all_policies(situation.db)
    of_own_policy = "SELECT 1 FROM vm_backup WHERE policy <> '' AND NOT instr(policy, ?) LIMIT 1"
    if not policies and not situation.db.one(of_own_policy, (FOUND_BY_SCAN,)):
        return
    for vm in vm_states(situation.db, policies):
        if vm.state == "no-policy":
            message = phrase("no backup policy selects VM {name}", name=vm.name)
            remedy = "girginosvm backup policy list"
        elif vm.state == "unsupported":
            message = phrase("VM {name} was adopted: girginosvm does not back it up", name=vm.name)
            remedy = f"girginosvm vm convert {vm.name}"
        else:
            continue
        advice = phrase("{command}; if it needs no backup, give it the tag {tag}", command=remedy, tag=NO_BACKUP_TAG)
        yield Cause(resource="vm", object=vm.id, name=vm.name, message=message, advice=advice)


def _disabled(situation: Situation) -> Iterator[Cause]:
    for name in (policy.name for policy in all_policies(situation.db) if not policy.settings.enabled):
        message = phrase("backup policy {name} is disabled", name=name)
        advice = command(f"girginosvm backup policy set {name} --enabled")
        yield Cause(resource=RESOURCE, object=name, name=name, message=message, advice=advice)


def _own_disk(situation: Situation) -> Iterator[Cause]:
    for name, destination in own_disk_policies(situation.db):
        message = phrase(
            (
                "the backups of policy {name} would be lost with their host: destination "
                "{destination} is on a local disk of that host"
            ),
            name=name,
            destination=destination,
        )
        advice = command(
            f"girginosvm backup policy set {name} --copy-to DESTINATION; girginosvm backup policy run {name}"
        )
        yield Cause(resource=RESOURCE, object=name, name=name, message=message, advice=advice)


RULES: Final = (
    Rule(
        name="backup-no-policy",
        description=phrase("a VM is in no backup policy, or was adopted and cannot be backed up"),
        severity="warning",
        delay_s=_DELAY_S,
        find=_without_policy,
        overview="girginosvm vm backup status",
        interval_s=900,
        limit=10,
    ),
    Rule(
        name="backup-policy-disabled",
        description=phrase("a backup policy is disabled"),
        severity="warning",
        delay_s=_DELAY_S,
        find=_disabled,
        overview="girginosvm backup policy list",
        interval_s=300,
    ),
    Rule(
        name="backup-on-own-disk",
        description=phrase("a backup policy keeps backups only on local disks of the nodes"),
        severity="warning",
        delay_s=_DELAY_S,
        find=_own_disk,
        overview="girginosvm vm backup status --filter state=own-disk",
        interval_s=900,
    ),
)

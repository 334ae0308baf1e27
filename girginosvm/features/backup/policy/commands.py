"""Commands that create, change, run and delete backup policies."""

from __future__ import annotations

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.copies import service as copies
from girginosvm.features.backup.policy import windows
from girginosvm.features.backup.policy.change import changed_policy
from girginosvm.features.backup.policy.fields import PolicyFields
from girginosvm.features.backup.policy.queries import BackupPolicy, PolicyRef, describe, with_selection
from girginosvm.features.backup.policy.records import RESOURCE, Policy, find_policy, get_policy
from girginosvm.features.backup.vm_backup import runs
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@action(
    "POST /v1/backup-policies",
    cli="backup policy set",
    permission="backuppolicy.change",
    summary="Create or change a backup policy",
    audit="set backup policy {name}",
    response=BackupPolicy,
    levels=(3, 4, 5),
    positionals=("name",),
    examples=(
        'girginosvm backup policy set nightly --destination s3-prod --all --center --cron "0 1 * * *"',
        "girginosvm backup policy set shop-db --destination s3-prod --tag db --project shop --match all",
        'girginosvm backup policy set nightly --cron "0 1 * * *" --schedule-zone America/Los_Angeles',
        "girginosvm backup policy set nightly --keep-daily 14 --window 4h --bandwidth 200",
        "girginosvm backup policy set nightly --keep-deleted 90d --dry-run",
        "girginosvm backup policy set nightly --keep-yearly 3 --time-zone Europe/Istanbul --verify",
        "girginosvm backup policy set nightly --copy-to s3-prod --copy-keep daily=7,monthly=12",
        "girginosvm backup policy set nightly --no-enabled",
    ),
)
class SetBackupPolicy(PolicyFields, Command, frozen=True, kw_only=True):
    """Settings that you leave out stay as they are. --all, --project, --tag and --vm together replace the selection of
    VMs, and with --match also its plans. A VM needs to meet only one of these options, unless you add `--match all`. If
    you give no number of backups to keep, a new policy keeps 7 daily and 4 weekly backups. Old backups of an existing
    VM are deleted only after the policy has made a new backup of that VM. If a change lets the policy delete more
    backups, the command line says how many, and a terminal asks first; `POST /v1/backup-policy-previews` counts
    them."""

    def apply(self, tx: Tx) -> BackupPolicy:
        old, new = find_policy(tx, self.name), changed_policy(tx, self, tx.log_time_ms, tx.index)
        before, copy = old.settings.copy if old else None, new.settings.copy
        if before and not (copy and copy.destination == before.destination):
            copies.stop_policy(tx, self.name)
        _store(tx, new)
        if old is not None and old.settings.enabled and not new.settings.enabled:
            _stop(tx, self.name)
        kind = "backup.policy-changed" if old else "backup.policy-added"
        policy = _answer(tx, get_policy(tx, self.name))
        logged = msgspec.to_builtins(new.settings) | {"keep_inherited": policy.keep_inherited}
        tx.event(kind, RESOURCE, self.name, event_text(kind, name=self.name), settings=logged)
        return policy


@since(level=5, before=describe)
def _answer(tx: Tx, policy: Policy) -> BackupPolicy:
    return with_selection(tx, policy)


def _store(tx: Tx, policy: Policy) -> None:
    tx.execute(
        "INSERT INTO backup_policy (name, created_index, destination, settings, next_ms, deleted_before_ms, "
        "inherited_index) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7) ON CONFLICT DO UPDATE SET destination = ?3, "
        "settings = ?4, next_ms = ?5, deleted_before_ms = ?6, inherited_index = ?7",
        (
            policy.name,
            policy.created_index,
            policy.destination,
            policy.settings_json,
            policy.next_ms,
            policy.deleted_before_ms,
            policy.inherited_index,
        ),
    )


def _stop(tx: Tx, policy: str) -> None:
    """Close the window of a policy, and cancel its backups of VMs. Each node has only a few of them at a time."""
    tx.execute("UPDATE backup_policy SET ends_ms = 0 WHERE name = ?", (policy,))
    for vm in tx.column("SELECT vm FROM backup_run WHERE policy = ? ORDER BY vm", (policy,)):
        runs.cancel_by_user(tx, vm)


@action(
    "POST /v1/backup-policies/{policy}/run",
    cli="backup policy run",
    permission="backuppolicy.run",
    summary="Open the window of a backup policy now",
    audit="run backup policy {policy}",
    response=BackupPolicy,
    levels=(3,),
)
class RunBackupPolicy(Command, frozen=True, kw_only=True):
    """Everything that the policy selects gets a new backup, and old backups are deleted as usual. The command does not
    wait: `backup policy show` has the progress. The next scheduled window stays as it is."""

    policy: PolicyRef

    def apply(self, tx: Tx) -> BackupPolicy:
        policy = get_policy(tx, self.policy)
        if is_paused(tx):
            detail = phrase("backup policies are paused until the restore of the center is confirmed")
            raise Conflict("backup-policy-paused", detail, hint="girginosvm cluster restored")
        if not policy.settings.enabled:
            detail = phrase("backup policy {name} is disabled", name=policy.name)
            raise Conflict("backup-policy-paused", detail, hint=f"girginosvm backup policy set {policy.name} --enabled")
        windows.open_window(tx, policy, tx.log_time_ms + policy.settings.window_ms)
        return describe(tx, get_policy(tx, self.policy))


@action(
    "DELETE /v1/backup-policies/{policy}",
    cli="backup policy rm",
    permission="backuppolicy.change",
    summary="Delete a backup policy; its backups stay",
    audit="delete backup policy {policy}",
    response=dict[str, str],
    levels=(3,),
)
class RemoveBackupPolicy(Command, frozen=True, kw_only=True):
    """The policy's running backups of VMs are cancelled. Its existing backups are never deleted automatically, not even
    by a new policy with the same name."""

    policy: PolicyRef

    def apply(self, tx: Tx) -> dict[str, str]:
        name = get_policy(tx, self.policy).name
        _stop(tx, name)
        copies.stop_policy(tx, name)
        tx.execute("DELETE FROM backup_attempt WHERE policy = ?", (name,))
        tx.execute("DELETE FROM backup_policy WHERE name = ?", (name,))
        tx.event("backup.policy-removed", RESOURCE, name, event_text("backup.policy-removed", name=name))
        return {"policy": name}

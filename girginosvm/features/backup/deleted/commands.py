"""Commands that bring a deleted backup back, and change the rules for deletions."""

from __future__ import annotations

import contextlib
from typing import Annotated, Final

from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import parse_duration_s
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.deleted import service
from girginosvm.features.backup.deleted.queries import BackupDeletionRules, as_text, describe
from girginosvm.features.backup.deleted.records import Rules, get_deleted, is_being_purged, load_rules
from girginosvm.features.backup.vm_backup.losses import make_check_due
from girginosvm.state.tx import Tx

_MIN_KEEP_S: Final = 3600  # this also refuses 6m, which could be meant as months
_MAX_KEEP_S: Final = 365 * 86_400


@action(
    "POST /v1/deleted-backups/{backup}/undelete",
    cli="backup undelete",
    permission="vmbackup.undelete",
    summary="Bring a deleted backup back",
    audit="bring back the deleted backup {backup}",
    response=dict[str, str],
    levels=(4,),
    examples=("girginosvm vm backup undelete 5d0c9a1e",),
)
class UndeleteBackup(Command, frozen=True, kw_only=True):
    """The backup returns to the list with its former ID. If a policy has made the backup, the policy's next run may
    delete it again: protect the backup, or correct the policy."""

    backup: Annotated[
        str,
        field(
            "ID in `vm backup list --deleted`, or its first characters.",
            resource="deleted-backup",
            min_length=1,
            max_length=63,
        ),
    ]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_deleted(tx, self.backup)
        if is_being_purged(tx, row.id):
            raise Conflict("backup-unusable", phrase("backup {backup} is being deleted", backup=row.id))
        service.bring_back(tx, row)
        if row.kind == "vm":  # no check has looked at it meanwhile
            make_check_due(tx, row.backup)
        return {"backup": row.id, "name": row.name}


@action(
    "POST /v1/backup-deletion",
    cli="backup deletion set",
    permission="backupdeletion.change",
    summary="Set how long deleted backups can be brought back, and who may delete",
    audit="change the rules for the deletion of backups",
    response=BackupDeletionRules,
    levels=(4,),
    examples=("girginosvm backup deletion set --keep-for 7d --admin-only",),
)
class SetDeletionRules(Command, frozen=True, kw_only=True):
    """A longer time applies at once. A shorter time applies only after the old time has passed once, so that a stolen
    token cannot destroy backups sooner. Backups that are already deleted keep their expiry time."""

    keep: Annotated[
        str,
        field(
            "How long deleted backups are kept: 1h to 365d, or off.",
            duration="days",
            flag="keep-for",
            former_flag="keep",
            max_length=40,
        ),
    ] = ""
    admin_only: Annotated[
        bool | None,
        field("Only administrators may end the protection of a backup, or delete a backup that a policy has made."),
    ] = None

    def validate(self) -> None:
        if self.keep:
            _keep_ms(self.keep)

    def apply(self, tx: Tx) -> BackupDeletionRules:
        rules = load_rules(tx)
        if self.keep:
            rules = _with_time(rules, _keep_ms(self.keep), tx.log_time_ms)
        if self.admin_only is not None:
            rules = replace(rules, admin_only=self.admin_only)
        tx.execute(
            "UPDATE deletion_rules SET keep_ms = ?, former_keep_ms = ?, former_until_ms = ?, admin_only = ?",
            (rules.keep_ms, rules.former_keep_ms, rules.former_until_ms, int(rules.admin_only)),
        )
        text = event_text("backup.deletion-set", keep=as_text(rules.keep_ms))
        tx.event("backup.deletion-set", "backup", "", text, admin_only=rules.admin_only)
        return describe(rules, tx.log_time_ms)


def _with_time(rules: Rules, keep_ms: int, now_ms: int) -> Rules:
    """Before the first destination there is nothing to protect. Repeating a request does not restart its wait."""
    present_ms = rules.delay_ms(now_ms)
    if keep_ms >= present_ms or not rules.has_begun:
        return replace(rules, keep_ms=keep_ms, former_keep_ms=0, former_until_ms=0)
    if keep_ms >= rules.keep_ms:
        return replace(rules, keep_ms=keep_ms)
    return replace(rules, keep_ms=keep_ms, former_keep_ms=present_ms, former_until_ms=now_ms + present_ms)


def _keep_ms(text: str) -> int:
    if text.strip().lower() == "off":
        return 0
    with contextlib.suppress(ValueError):
        if _MIN_KEEP_S <= (seconds := parse_duration_s(text)) <= _MAX_KEEP_S:
            return 1000 * seconds
    detail = phrase("{value} is neither off nor a duration from 1h to 365d, such as 7d", value=repr(text))
    raise Invalid("body-invalid", detail, errors=(field_error("/keep", detail),))

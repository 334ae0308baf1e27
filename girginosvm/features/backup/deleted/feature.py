"""The manifest of the feature ``deleted_backup``."""

from typing import Final

from girginosvm.core.holdings import LEFT_OUT, Block, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.deleted import commands, purge, queries, records, schema, service

MANIFEST: Final = Feature(
    name="deleted_backup",
    resolvers={"deleted-backup": records.resolve},
    object_names={"deleted-backup": "SELECT id, id AS name FROM deleted_backup"},
    actions=(
        queries.ListDeletedBackups,
        queries.ShowDeletionRules,
        commands.UndeleteBackup,
        commands.SetDeletionRules,
        purge.PurgeDeletedBackups,
    ),
    schema=schema.CHANGES,
    admin_permissions=("backupdeletion.change",),
    holdings=(
        Holding(
            "deleted_backup",
            vm=Keep(),
            project=Keep(),
            destination=Call(service.forget_destination),
            backup_key=Block(
                phrase("these deleted backups need it"),
                hint="girginosvm vm backup list --deleted",
                named_by="name",
                where="key = ?1",
            ),
            restore=Call(service.inherit),
            orders=service.inherit,
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        Holding(
            "backup_key_hold",
            backup_key=(
                Block(
                    phrase("backups that were recently removed from the list still need this key"),
                    hint=phrase("try again when the time in girginosvm backup deletion show has passed"),
                    named_by="key",
                    where="key = ?1 AND until_ms > (SELECT at_ms FROM machine_state)",
                ),
                Delete(where="key = ?1"),
            ),
        ),
    ),
    reconcilers=purge.PURGE.reconcilers,
    event_messages={
        "backup.deletion-set": "the rules for deleting backups were changed; retention of deleted backups: {keep}",
        "backup.undeleted": "the deleted backup {name} of the center was brought back",
        "vm.backup-undeleted": "the deleted backup {backup} of VM {name} was brought back",
    },
)

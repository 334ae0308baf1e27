"""The command that verifies a backup."""

from girginosvm.core.action import Command, action
from girginosvm.features.backup_check import service
from girginosvm.features.vm_backup.service import BackupRef, BackupStarted
from girginosvm.state.tx import Tx


@action(
    "POST /v1/vm-backups/{backup}/verify",
    cli="vm backup verify",
    permission="vmbackup.verify",
    summary="Read all data of a backup, and look for damage",
    audit="verify backup {backup}",
    response=BackupStarted,
    status=202,
    levels=(3,),
    examples=("girginosvm vm backup verify 7c9e6679",),
)
class VerifyVmBackup(Command, frozen=True, kw_only=True):
    """The backups of a VM at a destination share their data, so all of them are verified. Damaged ones are marked in
    `vm backup list`, and their repository is repaired so that the next backup is complete. The operation fails if this
    backup is damaged."""

    backup: BackupRef

    def apply(self, tx: Tx) -> BackupStarted:
        return service.request_verification(tx, self.backup)

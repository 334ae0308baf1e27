"""The command that verifies a backup."""

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.check import service
from girginosvm.features.backup.restore_test.service import DEFAULT_TIMEOUT_S, request_test
from girginosvm.features.backup.vm_backup.service import BackupRef, BackupStarted
from girginosvm.state.tx import Tx


@action(
    "POST /v1/vm-backups/{backup}/verify",
    cli="vm backup verify",
    permission="vmbackup.verify",
    summary="Read all data of a backup; --boot-test restores and boots it",
    audit="verify backup {backup}",
    response=BackupStarted,
    status=202,
    levels=(3,),
    examples=("girginosvm vm backup verify 7c9e6679", "girginosvm vm backup verify 7c9e6679 --boot-test"),
)
class VerifyVmBackup(Command, frozen=True, kw_only=True):
    """The backups of a VM at a destination share their data, so all of them are verified. Damaged backups are marked in
    `vm backup list`, and their repository is repaired so that the next backup is complete. The operation fails if this
    backup is damaged. With `--boot-test`, this backup is instead restored to a temporary VM without network, which is
    started and deleted again; `vm backup show` has the result."""

    backup: BackupRef
    boot: Annotated[
        bool,
        field(
            "Run a restore test: wait until the restored guest's agent answers.", flag="boot-test", former_flag="boot"
        ),
    ] = False
    boot_timeout_s: Annotated[
        int,
        field(
            "How long the restore test waits for the guest agent; 0: 10 minutes.",
            ge=0,
            le=3600,
            flag="boot-timeout",
            unit="seconds",
        ),
    ] = 0

    def validate(self) -> None:
        if self.boot_timeout_s and not self.boot:
            detail = phrase("--boot-timeout has no effect without --boot-test")
            raise Invalid("body-invalid", detail, errors=(field_error("/boot_timeout_s", detail),))

    def apply(self, tx: Tx) -> BackupStarted:
        if self.boot:
            return request_test(tx, self.backup, self.boot_timeout_s or DEFAULT_TIMEOUT_S)
        return service.request_verification(tx, self.backup)

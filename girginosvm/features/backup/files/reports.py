"""The command that records a download."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.backup.vm_backup.service import BackupRef, get_usable_backup
from girginosvm.state.tx import Tx


@action(
    "POST /v1/vm-backups/{backup}/files/downloads",
    permission="vmbackup.report",
    summary="Record that a file in a backup is downloaded",
    audit="download {path} from backup {backup}",
    response=dict[str, str],
    levels=(3,),
)
class RecordFileDownload(Command, frozen=True, kw_only=True):
    """Sent by a node before it sends the first byte."""

    backup: BackupRef
    filesystem: Annotated[str, field("The file system that the user has chosen.", max_length=1024)] = ""
    path: Annotated[str, field("The file or directory, without symbolic links.", max_length=16_384)]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_usable_backup(tx, self.backup)
        path = f"{self.filesystem}:{self.path}" if self.filesystem else self.path
        text = event_text("vm.backup-file-downloaded", path=path, backup=row.id, name=row.vm_name)
        tx.event("vm.backup-file-downloaded", "vm", row.vm, text, backup=row.id)
        return {"backup": row.id}

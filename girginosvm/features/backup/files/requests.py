"""Requests for the files in a backup of a VM."""

from typing import Annotated, ClassVar

from girginosvm.core.action import AgentRequest, StreamingRequest, action
from girginosvm.core.fields import field
from girginosvm.features.backup.files.responses import BackupFiles
from girginosvm.features.backup.vm_backup.service import BackupRef

GuestPath = Annotated[
    str, field("A file or directory of the guest. `\\xNN` is any byte, and `\\\\` a backslash.", max_length=4096)
]
Filesystem = Annotated[
    str, field("Read only this file system, such as /dev/sdb1. Default: all, as the guest mounts them.", max_length=300)
]
Limit = Annotated[int, field("Maximum number of rows.", ge=1, le=1000)]
Cursor = Annotated[str, field("Get the next page: the value `next` of the previous page.", max_length=4096)]


@action(
    "GET /v1/vm-backups/{backup}/files",
    cli="vm backup files",
    permission="vmbackup.files",
    summary="List or download the files in a backup of a VM",
    response=BackupFiles,
    positionals=("path",),
    examples=(
        "girginosvm vm backup files 0192f3a1",
        "girginosvm vm backup files 0192f3a1 /etc",
        "girginosvm vm backup files 0192f3a1 /etc/fstab --output fstab",
        "girginosvm vm backup files 0192f3a1 /www --filesystem /dev/sdb1 --output www.tar",
    ),
)
class ListBackupFiles(AgentRequest, frozen=True, kw_only=True):
    """Without a path, it lists the file systems. Opening a backup takes a while, during which the API answers 503
    `backup-opening`. The backup then stays open for five minutes after each request."""

    backup: BackupRef
    path: GuestPath = ""
    filesystem: Filesystem = ""
    limit: Limit = 1000
    cursor: Cursor = ""


@action(
    "GET /v1/vm-backups/{backup}/files/content",
    permission="vmbackup.files",
    summary="Download a file in a backup of a VM, or a directory as a tar file",
)
class DownloadBackupFile(StreamingRequest, frozen=True, kw_only=True):
    """The event log records each download. After an error in the middle, the connection ends before the response is
    complete."""

    media_type: ClassVar[str] = "application/octet-stream"

    backup: BackupRef
    path: GuestPath = "/"
    filesystem: Filesystem = ""


@action(
    "GET /v1/vm-backups/{backup}/files/relay",
    permission="vmbackup.report",
    summary="Pass a question about files to the worker of this node",
)
class RelayBackupFiles(StreamingRequest, frozen=True, kw_only=True):
    """Sent by the node that has a user's request. The response has the worker's messages, which show a broken end."""

    media_type: ClassVar[str] = "application/octet-stream"

    backup: BackupRef
    path: GuestPath = ""
    filesystem: Filesystem = ""
    wants_content: Annotated[bool, field("Send the content instead of a list.")] = False
    limit: Limit = 1
    after: Cursor = ""

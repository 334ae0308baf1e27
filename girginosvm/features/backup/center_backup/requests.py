"""Requests about archives of the center that a node answers itself, also without a quorum."""

from typing import Annotated

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field
from girginosvm.features.backup.center_backup import responses
from girginosvm.features.backup.center_backup.commands import BackupName


@action(
    "GET /v1/backups",
    cli="backup list",
    permission="backup.read",
    summary="List the backups of the center",
    response=responses.CenterBackups,
    examples=("girginosvm-center cluster backup list", "girginosvm-center cluster backup list --destination s3-prod"),
)
class ListCenterBackups(AgentRequest, frozen=True, kw_only=True):
    """Lists the archives on all nodes and destinations that the cluster knows of. `vm backup list` shows the backups of
    VMs."""

    destination: Annotated[
        str,
        field(
            "Look at this destination instead, and show the archives of all clusters there.",
            resource="destination",
            max_length=63,
        ),
    ] = ""


@action(
    "GET /v1/backups/{name}",
    cli="backup show",
    permission="backup.read",
    summary="Show where a backup of the center is",
    response=responses.CenterBackups,
)
class ShowCenterBackup(AgentRequest, frozen=True, kw_only=True):
    """The daily archives of several nodes have the same name."""

    name: BackupName


@action(
    "POST /v1/backups/{name}/download",
    cli="backup download",
    permission="backup.download",
    summary="Copy a backup of the center from a destination to this node",
    response=responses.DownloadedBackup,
    examples=("girginosvm cluster backup download center-2026-05-18-031500-3fa2.tar.zst --destination s3-prod",),
)
class DownloadCenterBackup(AgentRequest, frozen=True, kw_only=True):
    """The file goes to /var/backups, and stays encrypted. It may be the backup of another cluster."""

    name: BackupName
    destination: Annotated[
        str,
        field(
            "Where the archive is; empty: where `cluster backup list` shows it.", resource="destination", max_length=63
        ),
    ] = ""
    overlapping: Annotated[
        bool,
        field(
            "Accept an archive that may come from a rehearsal: its restored cluster ran at the same time "
            "as the original."
        ),
    ] = False


@action(
    "POST /v1/backups/restore",
    cli="restore",
    permission="backup.restore",
    summary="Restore the center from a backup",
    response=responses.CenterRestore,
    destructive=True,
    positionals=("file",),
    examples=(
        "girginosvm-center cluster backup restore /var/backups/center-2026-05-18.tar.zst --dry-run",
        "girginosvm-center cluster backup restore /var/backups/center-2026-05-18.tar.zst --key-file /root/recovery.key",
        "girginosvm-center cluster backup restore /var/backups/center-2026-05-18.tar.zst --key-file "
        "/root/recovery.key --rehearsal",
    ),
)
class RestoreCenter(AgentRequest, frozen=True, kw_only=True):
    """Run it as root on the node. The node becomes the only member of the archive's cluster, with its users, tokens and
    settings; the node's present state is kept in a separate directory. VMs are not affected: this host keeps its VMs,
    and the other hosts bring their VMs back when they join again."""

    other_statuses = ((202, "The restore has begun."),)

    file: Annotated[str, field("The archive on this host.", min_length=1, max_length=4096)]
    key: Annotated[
        str,
        field(
            "File with the recovery key; - is standard input. Default: the keys that this node has.",
            file="key-file",
            max_length=65_536,
        ),
    ] = ""
    replace_cluster: Annotated[bool, field("Restore even if a cluster with a quorum is running.")] = False
    rehearsal: Annotated[
        bool,
        field(
            "Restore for practice while the original cluster runs: destinations are read-only, and no "
            "alerts or e-mail are sent."
        ),
    ] = False
    confirm: Annotated[bool, field("Confirm the restore. Without it, the node only shows what it would do.")] = False

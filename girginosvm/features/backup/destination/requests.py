"""Requests that the agent answers itself, because they contact a destination or need a key in plain text."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.backup.destinations import DestinationKind
from girginosvm.core.fields import Name, field
from girginosvm.features.backup.destination.responses import CheckedDestination, DestinationAccess, ShownRecoveryKey
from girginosvm.features.backup.destination.service import DestinationRef

_MAX_FILE: Final = 16_384
_Text = Annotated[str, field("", max_length=1000)]
_File = Annotated[str, field("", max_length=_MAX_FILE)]
TypedKey = Annotated[str, field("The recovery key.", flag="key", secret="seal", min_length=1, max_length=_MAX_FILE)]


class DestinationFields(AgentRequest, frozen=True, kw_only=True):
    """The settings and secrets of all kinds. None: not given."""

    idempotent = True

    path: Annotated[_Text | None, field("Directory: of the host, on the server, or in the bucket or drive.")] = None
    host: Annotated[_Text | None, field("ftp, sftp: name or address of the server.")] = None
    port: Annotated[Annotated[int, field("", ge=1, le=65535)] | None, field("ftp, sftp: its port.")] = None
    url: Annotated[
        _Text | None,
        field("webdav, rest: URL of the directory. s3: URL of the service, unless it is AWS.", flag="endpoint"),
    ] = None
    user: Annotated[_Text | None, field("ftp, sftp, webdav, rest: user name.")] = None
    password: Annotated[_Text | None, field("ftp, sftp, webdav, rest: password.", secret="seal")] = None
    private_key: Annotated[
        _File | None, field("sftp: private key without a passphrase.", secret="seal", file="private-key")
    ] = None
    host_key: Annotated[_Text | None, field("sftp: fingerprint of the server's host key, SHA256:...")] = None
    bucket: Annotated[_Text | None, field("s3: a bucket that exists.")] = None
    bucket_in_host: Annotated[
        bool | None, field("s3: put the bucket in the host name instead of the path (virtual-hosted style).")
    ] = None
    region: Annotated[_Text | None, field("s3: its region.")] = None
    access_key: Annotated[_Text | None, field("s3: ID of the access key.")] = None
    secret_key: Annotated[_Text | None, field("s3: secret access key.", secret="seal")] = None
    client_id: Annotated[_Text | None, field("gdrive: ID of your OAuth client.")] = None
    client_secret: Annotated[_Text | None, field("gdrive: secret of your OAuth client.", secret="seal")] = None
    drive_token: Annotated[
        _File | None, field("gdrive: output of `rclone authorize`.", secret="seal", file="drive-token")
    ] = None
    service_account: Annotated[
        _File | None, field("gdrive: key of a service account, JSON.", secret="seal", file="service-account")
    ] = None
    shared_drive: Annotated[_Text | None, field("gdrive: ID of a shared drive.")] = None
    ca_cert: Annotated[
        _File | None, field("ftp, s3, webdav, rest: certificate of the server's CA, PEM.", file="ca-cert")
    ] = None
    insecure: Annotated[
        bool | None, field("ftp, s3, webdav, rest: connect without TLS. Others can then read the credentials.")
    ] = None
    connections: Annotated[
        Annotated[int, field("", ge=0, le=100)] | None,
        field("ftp, sftp, s3, webdav: how many connections each node may use at a time; 0: no limit."),
    ] = None
    append_only: Annotated[
        bool | None,
        field(
            "The cluster only adds files there, and deletes nothing except its own locks. You prune the "
            "destination from another host."
        ),
    ] = None
    read_only: Annotated[bool | None, field("The cluster only reads there: it scans, checks and restores.")] = None


@action(
    "POST /v1/backup-destinations",
    cli="backup destination add",
    permission="destination.change",
    summary="Add a destination for backups",
    response=CheckedDestination,
    status=201,
    positionals=("name",),
    examples=(
        "girginosvm backup destination create nas --kind local --path /mnt/backup",
        "girginosvm backup destination create s3-prod --kind s3 --bucket backups --region eu-central-1 "
        "--access-key AKIAEXAMPLE --secret-key-file secret.txt",
    ),
)
class AddDestination(DestinationFields, frozen=True, kw_only=True):
    """The destination is added only if the connected node can write, read and delete a file there. Then all other nodes
    run the same test. At a read-only destination, the test only lists files."""

    name: Name
    kind: Annotated[DestinationKind, field("Kind of the destination; rest is restic's REST server.")]
    at: Annotated[_Text | None, field("s3: only read, and show a versioned bucket as it was at this time.")] = None


@action(
    "POST /v1/backup-destinations/{destination}/settings",
    cli="backup destination set",
    permission="destination.change",
    summary="Change a destination",
    response=CheckedDestination,
    examples=("girginosvm backup destination set s3-prod --access-key AKIAEXAMPLE --secret-key-file secret.txt",),
)
class SetDestination(DestinationFields, frozen=True, kw_only=True):
    """Settings that you leave out stay as they are. The new settings are stored only if they work on the connected
    node. No files are moved: before you change the path or the server, copy the files to the new location."""

    destination: DestinationRef
    name: Annotated[Name | None, field("New name.")] = None


_CreatesMarker = Annotated[
    bool, field("Create the marker file and the directory where they are missing, for example on a new node.")
]


@action(
    "POST /v1/backup-destinations/{destination}/test",
    cli="backup destination test",
    permission="destination.test",
    summary="Write, read and delete a file at a destination, from every node",
    response=CheckedDestination,
)
class CheckDestination(AgentRequest, frozen=True, kw_only=True):
    """The test fails if any node cannot use the destination, and shows each node's reason. At an append-only
    destination, it also checks whether the server refuses a deletion. Afterwards the space is measured again."""

    destination: DestinationRef
    create_marker: _CreatesMarker = False


@action(
    "GET /v1/backup-destinations/{id}/access",
    permission="destination.test",
    summary="Try a destination from the connected node",
    response=DestinationAccess,
)
class CheckAccess(AgentRequest, frozen=True, kw_only=True):
    """Nodes ask each other for it."""

    id: Annotated[str, field("ID of the destination.", max_length=64)]
    index: Annotated[int, field("First wait until this log entry is applied.", ge=0, le=2**63 - 1)] = 0
    create_marker: _CreatesMarker = False


@action(
    "POST /v1/backup-keys/show",
    cli="backup key show",
    permission="recoverykey.show",
    summary="Show the recovery key, which decrypts all backups",
    response=ShownRecoveryKey,
)
class ShowRecoveryKey(AgentRequest, frozen=True, kw_only=True):
    """Keep it outside the cluster: without it, no backup can be restored after the cluster is lost. The event log
    records each time that the key is shown."""

    id: Annotated[str, field("ID of a key; empty: the newest one of this cluster.", max_length=64)] = ""


@action(
    "POST /v1/backup-keys/confirm",
    cli="backup key confirm",
    permission="recoverykey.change",
    summary="Prove that you have a copy of the recovery key",
    response=dict[str, str],
    examples=("girginosvm backup key confirm --key-file recovery-key.txt",),
)
class ConfirmRecoveryKey(AgentRequest, frozen=True, kw_only=True):
    """Type or paste the key from your copy. Case, blanks and line breaks do not matter."""

    idempotent = True

    recovery_key: TypedKey


@action(
    "POST /v1/backup-keys",
    cli="backup key add",
    permission="recoverykey.change",
    summary="Add the recovery key of another cluster, to read its backups",
    response=dict[str, str],
    status=201,
    examples=("girginosvm backup key add --key-file old-cluster.txt",),
)
class AddRecoveryKey(AgentRequest, frozen=True, kw_only=True):
    """New backups do not use it."""

    idempotent = True

    recovery_key: TypedKey


@action(
    "POST /v1/backup-keys/rotate",
    cli="backup key rotate",
    permission="recoverykey.change",
    summary="Use a new recovery key for new backups",
    response=dict[str, str],
    status=201,
)
class RotateRecoveryKey(AgentRequest, frozen=True, kw_only=True):
    """The new key is used once you have confirmed it, unless `backup key set` says otherwise. The next backup of each
    VM then begins a new repository, and sends all its data. Older backups still need the older key, so keep it."""

    idempotent = True

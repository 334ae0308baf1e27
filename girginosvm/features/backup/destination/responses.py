"""What the API shows of destinations and recovery keys."""

from __future__ import annotations

import msgspec

from girginosvm.core.backup.destinations import Deletion, DestinationKind, DestinationMode
from girginosvm.core.texts.messages import Message
from girginosvm.features.backup.destination.records import KeyOrigin
from girginosvm.features.backup.destination.state import StateName


class Destination(msgspec.Struct, frozen=True, kw_only=True):
    """``credentials``: the names of the secrets that are stored. ``host_key``: the fingerprint of the pinned key.
    ``own_disk``: it is a directory on no network file system, so other nodes cannot restore from it.
    ``connections``: how many each node may open to it; 0 is no limit. ``mode``: what the cluster may do there.
    ``at``: the time at which a bucket is read. ``has_marker``: it is used only while it has the marker file.

    ``deletion``: what the server of an append-only one has done with the deletion of a test file. ``used_bytes``: the
    backups of all clusters there, without old versions. Where each node has a directory, it is their sum,
    ``free_bytes`` is the least of a node, and ``measured_at`` the oldest time.

    ``state``: what its last contacts say: `unknown` before the first, `ok`, `unreachable`, `refused` (the credentials),
    `unwritable` or `full`, with ``failing_since`` and ``problem``. ``failing_only_on``: the nodes that fail, if it
    works on others. ``answered_at`` is renewed at most once an hour."""

    id: str
    name: str
    kind: DestinationKind
    location: str
    state: StateName
    answered_at: str | None
    failing_since: str | None
    failing_only_on: list[str]
    problem: str
    problem_said: Message | None
    path: str
    host: str
    port: int | None
    url: str
    user: str
    bucket: str
    bucket_in_host: bool
    region: str
    access_key: str
    client_id: str
    shared_drive: str
    host_key: str
    has_ca_cert: bool
    insecure: bool
    connections: int
    mode: DestinationMode
    append_only: bool
    read_only: bool
    at: str | None
    has_marker: bool
    deletion: Deletion | None
    deletion_tested_at: str | None
    used_bytes: int | None
    free_bytes: int | None
    measured_at: str | None
    own_disk: bool
    credentials: list[str]
    created_at: str


class Destinations(msgspec.Struct, frozen=True):
    """A page of destinations."""

    items: list[Destination]
    next: str
    applied_index: int


class DestinationAccess(msgspec.Struct, frozen=True, kw_only=True):
    """Whether a node could write, list, read and delete a file at a destination, and otherwise why not."""

    node: str
    ok: bool
    problem: str = ""
    problem_said: Message | None = None


class CheckedDestination(msgspec.Struct, frozen=True, kw_only=True):
    """A destination with the result of each node. ``key_confirmed``: a copy of the recovery key is confirmed.

    ``deletion``: what the server of an append-only one has just done with the deletion of a test file.
    """

    id: str
    name: str
    location: str
    own_disk: bool
    key_confirmed: bool
    nodes: list[DestinationAccess]
    deletion: Deletion | None = None
    deletion_problem: str = ""
    read_only: bool = False


class ListedRecoveryKey(msgspec.Struct, frozen=True, kw_only=True):
    """``current``: new backups use it. ``waiting``: they will once it is confirmed. ``confirmed_at``: when an
    administrator has shown to have a copy. ``confirm_first``: the cluster's setting, that a rotated key waits."""

    id: str
    current: bool
    waiting: bool
    confirm_first: bool
    origin: KeyOrigin
    created_at: str
    confirmed_at: str | None


class RecoveryKeys(msgspec.Struct, frozen=True):
    """A page of recovery keys."""

    items: list[ListedRecoveryKey]
    next: str
    applied_index: int


class ShownRecoveryKey(msgspec.Struct, frozen=True, kw_only=True):
    """``key`` decrypts backups. ``confirmed``: an administrator has shown to have a copy."""

    id: str
    key: str
    confirmed: bool

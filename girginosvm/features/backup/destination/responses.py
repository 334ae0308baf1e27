"""What the API shows of destinations and recovery keys."""

from __future__ import annotations

import msgspec

from girginosvm.core.backup.destinations import DestinationKind, DestinationMode
from girginosvm.core.texts.messages import Message
from girginosvm.features.backup.destination.records import KeyOrigin


class Destination(msgspec.Struct, frozen=True, kw_only=True):
    """``credentials``: the names of the secrets that are stored. ``host_key``: the fingerprint of the pinned key.
    ``own_disk``: it is a directory on no network file system, so other nodes cannot restore from it.
    ``connections``: how many each node may open to it; 0 is no limit. ``mode``: what the cluster may do there."""

    id: str
    name: str
    kind: DestinationKind
    location: str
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
    """A destination with the result of each node. ``key_confirmed``: a copy of the recovery key is confirmed."""

    id: str
    name: str
    location: str
    own_disk: bool
    key_confirmed: bool
    nodes: list[DestinationAccess]


class ListedRecoveryKey(msgspec.Struct, frozen=True, kw_only=True):
    """``current``: new backups use it. ``confirmed_at``: when an administrator has shown to have a copy."""

    id: str
    current: bool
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

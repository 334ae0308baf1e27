"""Answers about backups of the center."""

from typing import Literal

import msgspec


class CenterBackup(msgspec.Struct, frozen=True, kw_only=True):
    """An archive is on ``destination``, or else in the file ``path`` on ``node``.

    ``cluster`` is the ID of the cluster that it restores. ``daily``: a node has made it by itself. ``line``:
    `original`, or the time of the restore that its cluster came from; only for an archive at a destination.
    ``overlaps``: an older line has still written there after that restore, so this one may be a rehearsal.
    """

    name: str
    taken_at: str
    state: Literal["running", "ready", "deleting"] = "ready"
    size_bytes: int
    destination: str = ""
    node: str = ""
    path: str = ""
    cluster: str
    daily: bool = False
    release: str = ""
    line: str = ""
    overlaps: bool = False


class CenterBackups(msgspec.Struct, frozen=True):
    """The newest first."""

    items: list[CenterBackup]


class CenterBackupWork(msgspec.Struct, frozen=True):
    """The name of an archive, and the operation that writes or deletes it."""

    name: str
    operation: str


class DownloadedBackup(msgspec.Struct, frozen=True):
    """The file on the node that has answered."""

    node: str
    path: str
    size_bytes: int


class CenterRestore(msgspec.Struct, frozen=True, kw_only=True):
    """What an archive has, and what its restore does to this node.

    ``users``, ``tokens``, ``tenants`` and ``tenant_tokens`` work after the restore. ``line``: `original`, or the time
    of the restore that the archive's cluster came from. ``own_vms``: the VMs on this host, which it keeps. ``refused``:
    why the restore would be refused. ``member`` is the node's new ID, and ``old_state`` the directory with its state
    from before; both are empty after a dry run.
    """

    done: bool = False
    cluster: str
    taken_at: str
    taken_on: str
    release: str
    level: int
    nodes: list[str]
    vms: int
    users: list[str]
    tokens: list[str]
    tenants: list[str] = []
    tenant_tokens: list[str] = []
    line: str = ""
    rehearsal: bool = False
    own_vms: int
    refused: str = ""
    member: str = ""
    old_state: str = ""

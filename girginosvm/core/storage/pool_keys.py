"""Data types for encrypted pools. Each of their disks opens with a key of its host, and with one of the cluster."""

from __future__ import annotations

import hashlib
import secrets
from typing import Final, Literal

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

# Where a host keeps its key. Missing: it has none that works. Empty: it has found no encrypted disks of the pool.
KeyPlace = Literal["", "tpm", "file", "missing"]
NO_CRYPTSETUP: Final = phrase("cryptsetup is not installed; install the package cryptsetup (on Debian: cryptsetup-bin)")


class ClusterKeys(msgspec.Struct, frozen=True, kw_only=True):
    """What the cluster knows about the encrypted pool that was created with the name ``pool``.

    It has several ``keys`` if hosts have brought theirs. ``other_hosts``: those of the other nodes, whose disks this
    host may see on a SAN. ``command``: the command line that unlocks the pool on this node.
    """

    pool: str
    keys: tuple[str, ...] = ()
    other_hosts: tuple[str, ...] = ()
    command: str = ""

    def __repr__(self) -> str:
        return f"ClusterKeys(pool={self.pool!r})"


class Encryption(msgspec.Struct, frozen=True, kw_only=True):
    """The state of an encrypted pool on the host with the ID ``host``.

    ``is_ready``: all of it is unlocked and active. ``lacks_cluster_key``: only the host's key opens some of its disks.
    ``problem``: why the host's key is missing, or why it is not sealed although the host has a TPM.
    """

    host: str
    host_key: KeyPlace = ""
    is_ready: bool = False
    lacks_cluster_key: bool = False
    problem: Message | None = None


def new_key() -> str:
    """Return 256 random bits as a text."""
    return secrets.token_hex(32)


def key_id(key: str) -> str:
    """Return a text that tells a random key from others, and does not reveal it."""
    return hashlib.sha256(f"girginosvm pool key {key}".encode()).hexdigest()[:16]


def unlock_command(pool: str, node: str) -> str:
    """Return the command line that unlocks a pool on a node, and gives its host a key again."""
    return f"girginosvm storage pool unlock {pool} --node {node}"

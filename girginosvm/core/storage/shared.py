"""Data types of storage pools that all nodes reach: Ceph (RBD), NFS, and a LUN (``lun.py``)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, Literal

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.platform import host_names
from girginosvm.core.storage.ceph_redundancy import Redundancy
from girginosvm.core.texts.phrases import phrase

RBD_PREFIX: Final = "rbd:"
# Each NFS pool is mounted below this directory, under its name.
NFS_DIRECTORY: Final = "/var/lib/girginosvm/nfs"


def rbd_pool_path(name: str) -> str:
    """Return the path of the storage pool ``name`` on Ceph. Its disks are ``rbd:NAME/IMAGE``."""
    return f"{RBD_PREFIX}{name}"


def nfs_pool_path(name: str) -> str:
    """Return the path of the storage pool ``name`` on NFS, which is where every node mounts it."""
    return f"{NFS_DIRECTORY}/{name}"


def cannot_open_in_full_pool(path: str) -> HostError:
    """Return the refusal to start a guest, or to give it a disk, in the full pool on Ceph with this path."""
    detail = phrase(
        "storage pool {name} is full, so Ceph lets no guest open a disk; delete data, add OSDs or raise its quota",
        name=path.removeprefix(RBD_PREFIX),
    )
    return HostError("disk-full", detail)


def key_not_stored(reason: str) -> HostError:
    """Return the problem of a host whose libvirt does not take the key of a pool on Ceph."""
    names = host_names()
    detail = phrase(
        "no VM of this pool can start on this node: {reason}; install {package}, and run: systemctl restart {units}",
        reason=reason,
        package=names.secret_driver,
        units=names.secret_services,
    )
    return HostError("pool-unsuitable", detail)


class CephSettings(msgspec.Struct, frozen=True, kw_only=True, tag="ceph"):
    """Where a pool of Ceph is. With ``fsid``, monitors of another Ceph cluster are refused."""

    monitors: tuple[str, ...]  # HOST or HOST:PORT; an IPv6 address is in brackets
    pool: str
    user: str  # without "client."
    fsid: str = ""


class NfsSettings(msgspec.Struct, frozen=True, kw_only=True, tag="nfs"):
    """Where an NFS export is."""

    server: str
    export: str


class LunSettings(msgspec.Struct, frozen=True, kw_only=True, tag="lun"):
    """Which LUN a pool is on, and whether its fence resets the LUN."""

    wwid: str
    trust_abort: bool = False  # the administrator vouches that the array's PREEMPT AND ABORT waits for slow writes
    reports_aborts: bool = True  # the bit TAS: other hosts learn at once that a reset has aborted their writes


class SharedPoolSpec(msgspec.Struct, frozen=True, kw_only=True):
    """What a host needs to reach a shared pool. ``key`` is that of the Ceph user, in base64."""

    path: str
    settings: CephSettings | NfsSettings | LunSettings
    node: str  # the ID of this node
    key: str = ""

    def __repr__(self) -> str:
        return f"SharedPoolSpec({self.path!r}, {self.settings!r})"


class SharedPoolState(msgspec.Struct, frozen=True, kw_only=True):
    """What a shared pool has just answered to this host."""

    identity: str  # Ceph's fsid; empty on NFS
    health: Literal["ok", "warning", "error", "unknown"] = "unknown"
    health_detail: str = ""  # in the words of the storage
    is_full: bool = False  # writes of guests wait or fail
    is_delaying: bool = False  # the probe was answered, but requests for other data of this pool may wait
    redundancy: Redundancy | None = None  # None on NFS
    lease_s: int = 0  # NFS: how long the server keeps the locks of a failed host; 0 if that is not known
    key_problem: str = ""  # Ceph: why libvirt has not taken the key, without which no guest starts on this host


class DiskClient(msgspec.Struct, frozen=True, kw_only=True):
    """A connection to Ceph that has a disk open, or owns its lock."""

    address: str  # IP:0/NONCE, as the blocklist takes it
    is_local: bool  # it comes from an address of this host
    has_lock: bool = False
    is_connected: bool = True  # otherwise only its lock is left: its host has failed, or is cut off


# Puts clients of Ceph into the log before they write, or raises a Problem; they must not write then. The arguments are
# the ID of their VM (empty for the process of the pool), and their addresses by the path of the pool.
RecordClients = Callable[[str, dict[str, tuple[str, ...]]], Awaitable[None]]

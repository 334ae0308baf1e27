"""The interface of the driver for shared pools. The rules of ``hypervisor/drivers.py`` apply."""

from __future__ import annotations

from collections.abc import Collection
from typing import Protocol

from girginosvm.core.storage.lun import LunLog
from girginosvm.core.storage.shared import DiskClient, RecordClients, SharedPoolSpec, SharedPoolState


class SharedPools(Protocol):
    """The connections of this host to Ceph, NFS and LUNs, and their fences. The disks belong to ``Volumes``.

    Every call has a time limit. While a pool is not connected or does not answer, the calls of all drivers for it raise
    HostError ``pool-unavailable``, and delay no call for another pool.
    """

    async def connect(self, spec: SharedPoolSpec) -> None:
        """Make a pool usable for all drivers and for guests, or change its settings. Changes nothing in the pool.

        Raises HostError ``pool-unavailable``, ``pool-access-denied`` (key, rights) or ``pool-unsuitable``."""

    async def disconnect(self, path: str) -> None:
        """Remove all that ``connect`` has set up on this host."""

    async def connected(self) -> tuple[str, ...]:
        """Return the paths of the pools that are set up on this host, without a question to their storage."""

    async def probe(self, path: str) -> SharedPoolState:
        """Ask the storage now. Raises HostError, as ``connect`` does, if it serves no data."""

    async def serves_data(self, path: str) -> bool:
        """Return whether the connections that this host already has to a pool get data, although a probe has failed.

        Guests need neither the monitors of Ceph, nor a quick answer from a busy NFS server."""

    async def read_notes(self, path: str) -> dict[str, str]:
        """Return the short texts that nodes have left in a pool, by name, such as the cluster that it belongs to."""

    async def write_note(self, path: str, name: str, text: str | None) -> None:
        """Store a note in a pool, or delete it with None. Its name has letters, digits and hyphens."""

    def set_recorder(self, record: RecordClients) -> None:
        """Name the function that the drivers call before a new client of Ceph can write to a disk of a VM."""

    def set_lun_log(self, log: LunLog) -> None:
        """Name the log that the drivers ask before they activate or change a volume on a LUN."""

    async def open_disks(self, paths: Collection[str]) -> None:
        """Make disks ready to be opened on this host. Drivers call it before a guest or a program opens one.

        A volume on a LUN is recorded and activated, unless it is; other disks need nothing. Raises HostError if this
        node may not have one."""

    async def grow_pool(self, path: str) -> None:
        """Give a pool on a LUN all space that this host's gate has."""

    async def admit(self, vm: str, disks: Collection[str]) -> None:
        """Record this host's clients of those ``disks`` that are on Ceph. Drivers call it before they resume a guest.

        Raises HostError if such a disk has no client from this host, or if the clients cannot be recorded."""

    async def clients(self, disk: str) -> tuple[DiskClient, ...]:
        """Return the watchers of a disk on Ceph, and the owner of its lock. An isolated client may be missing."""

    async def guest_users(self, path: str) -> dict[str, tuple[str, ...]]:
        """Return the Ceph users with which each guest of this host has opened disks of a pool, by the ID of its VM."""

    async def fence(self, path: str, addresses: Collection[str], disks: Collection[str]) -> None:
        """Return when these clients of Ceph can never write again, and their locks on ``disks`` are broken.

        After an error, the fence may still take effect."""

    async def release(self, path: str, addresses: Collection[str]) -> None:
        """Take clients whose processes have ended off the blocklist of Ceph."""

    async def is_locked(self, disk: str) -> bool:
        """Return whether a QEMU on any host holds a lock of a disk on NFS, also one whose guest has only arrived.

        The question changes the storage. Linux's server keeps the locks of a host that has been silent for its lease,
        but drops all of them when another host tests one. All guests of the silent host then fail."""

    async def open_trial(self, disk: str) -> str:
        """Open a scratch disk for writing as a guest does, to prove the fence. Returns the client's address on Ceph.

        On NFS it raises HostError ``disk-locked`` while another host has the disk open."""

    async def write_trial(self, disk: str) -> bool:
        """Write to the disk of ``open_trial``. Returns False only if the storage has refused this client."""

    async def close_trial(self, disk: str) -> None:
        """End the client of ``open_trial``, if there is one."""

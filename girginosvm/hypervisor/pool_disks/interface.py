"""The interface of the driver that gives whole disks to storage pools."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

from girginosvm.core.storage.pool_disks import DiskOrder, DiskSurvey
from girginosvm.core.storage.pool_keys import ClusterKeys, Encryption


class PoolDisks(Protocol):
    """``vm_disks`` has the name of each VM of the host, running or not, by the paths of its disks."""

    async def survey(self, vm_disks: Mapping[str, str]) -> DiskSurvey:
        """Read all disks and RAID arrays now, and change nothing. That wakes the unused ones."""
        ...

    async def build(self, order: DiskOrder, vm_disks: Mapping[str, str]) -> None:
        """Create or enlarge the thin pool of the order. The same order continues after an interruption.

        Raises HostError ``disk-not-empty``, without a write to any disk, if one of them cannot be used, and
        ``pool-locked`` if the host cannot unlock the disks that the pool has.
        """
        ...

    async def release(self, pool: str, vm_disks: Mapping[str, str], keys: Sequence[str] = ()) -> None:
        """Delete the volume group of a pool, so that its disks count as empty. Continues after an interruption.

        Raises HostError ``disk-not-empty`` if it has a logical volume besides the thin pool.

        Of an encrypted pool, the LUKS headers and the host's key are erased. Raises HostError ``pool-locked`` if
        neither that key nor one of the cluster's ``keys`` opens it, since it may have volumes.
        """
        ...

    def pools_with_keys(self) -> list[str]:
        """Return the names of the encrypted pools for which this host keeps a key."""
        ...

    async def unlock(self, cluster: ClusterKeys) -> Encryption:
        """Unlock and activate a pool with this host's key. If it stays locked, ``Volumes`` raises ``pool-locked``.

        It runs no program for a pool that it has unlocked before, or of which the host has neither disks nor a key.
        """
        ...

    async def enrol(self, cluster: ClusterKeys) -> None:
        """Unlock a pool with a key of the cluster, and give this host a key that works. It can be repeated.

        Raises HostError ``pool-locked``, without a change, if no key opens one of its disks.
        """
        ...

    async def add_cluster_key(self, cluster: ClusterKeys) -> None:
        """Give the first key of the cluster to the disks that none of them opens, in place of their second key."""
        ...

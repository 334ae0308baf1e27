"""Decides whether writes to the disks of a storage pool fail for lack of space."""

from typing import Final

from girginosvm.core.host.host_types import PoolFacts
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.kinds import kind_of

# With less free space, what a full pool has stopped would be stopped again at once.
_MIN_FREE_BYTES: Final = 64 * MIB


def is_full(pool: PoolFacts) -> bool:
    """Return whether a pool is full. A thick LVM pool never is: its volumes have all their space from the beginning."""
    return pool.free_bytes < min(_MIN_FREE_BYTES, pool.capacity_bytes // 20) and kind_of(pool.path).is_thin

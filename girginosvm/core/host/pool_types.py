"""Data types with which a node tells whether a storage pool is the one that it has used before."""

from __future__ import annotations

from typing import Final

import msgspec

# The errors of a pool whose disks cannot be seen now. Nothing in it counts as deleted, or as never created.
POOL_AWAY_CODES: Final = frozenset({"pool-unavailable", "pool-locked", "pool-unreadable", "volume-group-missing"})


def accept_command(pool: str = "POOL", node: str = "NODE") -> str:
    """Return the command line that accepts the replaced disk of a pool. A driver knows neither name."""
    return f"girginosvm storage pool accept {pool} --node {node}"


class PoolHistory(msgspec.Struct, frozen=True, kw_only=True):
    """What the database knows about a pool on this node.

    ``was_reported`` and ``disks``, the paths of the disks that were created in it, identify a pool that an earlier
    release has used. ``is_accepted``: an administrator has said that whatever is at its path now is the pool.
    """

    was_reported: bool = False
    disks: tuple[str, ...] = ()
    is_accepted: bool = False

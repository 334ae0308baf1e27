"""How much space a replicated disk needs."""

from __future__ import annotations

from girginosvm.core.parsing.units import MIB


def backing_bytes(size_bytes: int) -> int:
    """Return the size of the volume that holds a replicated disk of ``size_bytes``, in whole MiB.

    Behind the data is DRBD's metadata: 36 KiB, and for each other copy a bitmap of 1/32768 of the volume. There is room
    for three other copies.
    """
    needed = size_bytes + size_bytes // 8192 + MIB
    return -(-needed // MIB) * MIB

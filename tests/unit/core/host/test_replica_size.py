"""Room for DRBD's metadata."""

from __future__ import annotations

import pytest

from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.parsing.units import GIB, MIB, TIB


@pytest.mark.parametrize("size_bytes", [MIB, 10 * GIB, 128 * MIB, 2 * TIB + 4096])
def test_backing_volume_has_room_for_metadata_of_three_peers(size_bytes: int) -> None:
    volume = backing_bytes(size_bytes)
    # The layout of drbdmeta(8): a bit for every 4 KiB and peer, in blocks of 4 KiB; superblock and activity log.
    bitmap = -(-volume // (8 * 4096 * 4096)) * 4096
    assert volume - 3 * bitmap - 36 * 1024 >= size_bytes
    assert volume % MIB == 0


def test_backing_volume_size_is_stable() -> None:
    """Commands of the log use it, so it can never change."""
    assert [backing_bytes(size) for size in (MIB, 80 * GIB)] == [3 * MIB, 80 * GIB + 11 * MIB]

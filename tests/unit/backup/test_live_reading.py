"""What a live restore reads through: the server, the read-ahead, and the map for its progress."""

from __future__ import annotations

import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from girginosvm.backup.read_ahead import ReadAhead
from girginosvm.core.backup.live_restores import DataMap
from girginosvm.hypervisor.backup.nbd import NbdConnection
from girginosvm.hypervisor.backup.nbd_server import NbdServer
from tests.support.repositories import MIB, MemoryDisk


def test_server_gives_any_range_but_only_for_the_name_of_the_export() -> None:
    disk = MemoryDisk(30 * MIB + 512)
    with tempfile.TemporaryDirectory() as directory, ThreadPoolExecutor(2) as threads:
        socket = Path(directory, "backup/a.nbd")
        with NbdServer({"name": ReadAhead(disk, MIB, threads)}).listen(socket), NbdConnection() as client:
            client.connect(str(socket), "name")
            for offset, length in ((0, disk.size_bytes), (MIB - 1, 2), (5, 1), (disk.size_bytes - 700, 700)):
                assert client.read(offset, length) == disk.read(offset, length)
            with NbdConnection() as other, pytest.raises(OSError, match="export"):
                other.connect(str(socket), "")


def test_progress_counts_only_data() -> None:
    data = DataMap.of(1000 * MIB, [(0, 2 * MIB), (999 * MIB, MIB)])
    assert [data.bytes_before(mib * MIB) for mib in (0, 500, 998)] == [0, 2 * MIB, 2 * MIB]
    assert data.total_bytes == 3 * MIB
    assert data.bytes_before(1000 * MIB) == pytest.approx(3 * MIB, rel=0.01)

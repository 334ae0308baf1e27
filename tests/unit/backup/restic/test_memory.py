"""The memory of a backup and of a restore is bounded, also for a large disk that is full of data."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from girginosvm.backup.restic.index_files import IndexFile
from girginosvm.backup.restic.packs import Pack, PackedBlob
from girginosvm.backup.restic.trees import ChunkList
from tests.support.repositories import DISK, MIB, directory_store, open_repository

TIB = 1 << 40
CHUNK_BYTES = 4 * MIB
CHUNKS_IN_PACK = 32


class LargeDisk:
    size_bytes = TIB

    def __init__(self, changed_bytes):
        self._ranges = [(0, changed_bytes)]

    def data_ranges(self):
        return [(0, TIB)]

    def changed_ranges(self):
        return self._ranges

    def read(self, offset, length):
        return os.urandom(length)


def invent_full_backup(root, monkeypatch):
    """Save the tree and the index of a TiB of data. Its packs are one sparse file, and are never read."""
    repository, chunks = open_repository(directory_store(root)), ChunkList(TIB, bytearray(os.urandom(TIB >> 17)))
    (root / "repository/data/00").mkdir()
    with (root / "pack").open("wb") as file:
        file.truncate(CHUNKS_IN_PACK * MIB + 1)
    packs = []
    for first in range(0, len(chunks), CHUNKS_IN_PACK):
        blobs = [PackedBlob(chunks[first + n].hex(), "data", n * MIB, MIB, CHUNK_BYTES) for n in range(CHUNKS_IN_PACK)]
        packs.append(Pack(f"{first:064x}", blobs))
        os.link(root / "pack", root / "repository/data/00" / packs[-1].id)
    for start in range(0, len(packs), 32):
        repository.documents.save("index", IndexFile(packs[start : start + 32]))
    monkeypatch.setattr("girginosvm.backup.restic.repository.write_file", lambda *_: chunks)
    return repository.write_snapshot({}, {DISK: b""}).snapshot_id


def back_up_and_read(root, parent):
    repository = open_repository(directory_store(root))
    summary = repository.write_snapshot({DISK: LargeDisk(512 * MIB)}, {}, parent)
    with repository.open_disk(summary.snapshot_id, DISK) as disk:
        assert len(disk.read(0, 16 * MIB)) == 16 * MIB
    status = dict(line.split(":") for line in Path("/proc/self/status").read_text().splitlines())
    print(summary.is_incremental, int(status["VmHWM"].split()[0]) // 1024)


@pytest.mark.soak
def test_a_full_disk_of_one_tib_needs_less_than_400_mib(tmp_path, monkeypatch):
    parent = invent_full_backup(tmp_path, monkeypatch)
    command = sys.executable, "-m", "tests.unit.backup.restic.test_memory", str(tmp_path), parent
    is_incremental, peak_mib = subprocess.run(command, capture_output=True, text=True, check=True).stdout.split()
    print(peak_mib, "MiB")
    assert is_incremental == "True"
    assert int(peak_mib) < 400


if __name__ == "__main__":
    back_up_and_read(Path(sys.argv[1]), sys.argv[2])

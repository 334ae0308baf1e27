"""Decides which chunks of a disk have to be read, and saves them."""

from __future__ import annotations

import itertools
from collections.abc import Iterable

from girginosvm.backup.restic.blob_writer import BlobWriter
from girginosvm.backup.restic.index import BlobTable
from girginosvm.backup.restic.threads import Progress, for_each
from girginosvm.backup.restic.trees import ChunkList
from girginosvm.core.backup.disks import ByteRange, DiskSource


class DiskWriter:
    """Each chunk is taken from the previous backup, known to be zeros, or read.

    The previous backup counts only if the size is the same, the source knows its changes, its zeros do not contradict
    them, and the repository still has every chunk. Otherwise all data is read, and still only new chunks are sent.
    """

    def __init__(self, source: DiskSource, previous: ChunkList | None, stored: BlobTable) -> None:
        self.chunks = ChunkList.of_zeros(source.size_bytes)
        self._source = source
        self._zero_chunks = self.chunks.zero_chunks()
        is_usable = previous is not None and previous.size_bytes == source.size_bytes and previous.has_fixed_chunks
        changes = source.changed_ranges() if previous is not None and is_usable and has_all(stored, previous) else None
        self.is_incremental = False
        self._to_read = has_data = self._mark(source.data_ranges())
        if previous is not None and changes is not None:
            changed = self._mark(changes)
            if not self._has_unlisted_zeros(previous, changed, has_data):
                self.is_incremental = True
                self._to_read = self._take_unchanged(previous, changed, has_data)

    @property
    def bytes_to_read(self) -> int:
        last = len(self.chunks) - 1
        beyond_end = self.chunks.chunk_bytes - self.chunks.range_of(last)[1] if self._to_read.endswith(b"\1") else 0
        return self._to_read.count(1) * self.chunks.chunk_bytes - beyond_end

    def write(self, blobs: BlobWriter, progress: Progress) -> None:
        zeros = {length: (bytes(length), chunk) for chunk, length in self._zero_chunks.items()}

        def save_chunk(number: int) -> None:
            offset, length = self.chunks.range_of(number)
            data = self._source.read(offset, length)
            if len(data) != length:
                raise ValueError(f"a disk returned {len(data)} bytes instead of {length}")
            if data != zeros[length][0]:
                self.chunks[number] = blobs.add("data", data)
            progress.add(length)

        for_each(itertools.compress(itertools.count(), self._to_read), save_chunk)
        for data, chunk in zeros.values():
            if chunk in self.chunks.ids:  # restic knows no holes, and needs the chunk
                blobs.add("data", data)

    def _has_unlisted_zeros(self, previous: ChunkList, changed: bytearray, has_data: bytearray) -> bool:
        """Whether data has vanished without a listed change, as when a disk was shrunk and enlarged again."""
        unchanged_holes = (number for number, marks in enumerate(map(max, changed, has_data, strict=True)) if not marks)
        return any(previous[number] not in self._zero_chunks for number in unchanged_holes)

    def _take_unchanged(self, previous: ChunkList, changed: bytearray, has_data: bytearray) -> bytearray:
        """Copy the IDs of unchanged chunks, and return the chunks to read. A discarded chunk need not be read."""
        for number, is_changed in enumerate(changed):
            if not is_changed:
                self.chunks[number] = previous[number]
        return bytearray(map(min, changed, has_data, strict=True))

    def _mark(self, ranges: Iterable[ByteRange]) -> bytearray:
        """Return a byte for each chunk: 1 if a range touches it."""
        marks, chunk_bytes = bytearray(len(self.chunks)), self.chunks.chunk_bytes
        for offset, length in ranges:
            first, end = offset // chunk_bytes, min(-(-(offset + length) // chunk_bytes), len(marks))
            if length:
                marks[first:end] = b"\1" * (end - first)
        return marks


def write_file(blobs: BlobWriter, content: bytes) -> ChunkList:
    """Save a small file."""
    chunks = ChunkList.of_zeros(len(content))
    for number in range(len(chunks)):
        offset, length = chunks.range_of(number)
        chunks[number] = blobs.add("data", content[offset : offset + length])
    return chunks


def has_all(stored: BlobTable, chunks: ChunkList) -> bool:
    return all(chunks[number] in stored for number in range(len(chunks)))

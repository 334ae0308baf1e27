"""Reads trees, files and disks. Every blob is authenticated, and compared with its ID."""

from __future__ import annotations

import functools
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Final, NamedTuple

from girginosvm.backup.restic import errors
from girginosvm.backup.restic.files import Documents
from girginosvm.backup.restic.index import Index, Location
from girginosvm.backup.restic.packs import BlobType, is_payload_of, open_blob
from girginosvm.backup.restic.threads import OnProgress, Progress, for_each
from girginosvm.backup.restic.trees import ChunkList, SnapshotFile, decode_tree
from girginosvm.core.backup.destinations import FileMissing
from girginosvm.core.backup.disks import ByteRange

type Write = Callable[[int, bytes], object]  # gets offset and data

_REQUEST_BYTES: Final = 8 << 20  # neighbours in a pack are loaded together, up to this size
_WINDOW_CHUNKS: Final = 1024  # so many chunks of a disk are sorted by their packs at a time
_CACHE_BYTES: Final = 64 << 20


class Wanted(NamedTuple):
    location: Location
    chunk: bytes
    offsets: list[int]  # where the disk has this chunk


class BlobReader:
    def __init__(self, documents: Documents, index: Index) -> None:
        self.index = index
        self._documents = documents

    def read_tree(self, snapshot: str) -> dict[str, ChunkList]:
        tree = self._documents.require("snapshots", snapshot, SnapshotFile).tree
        return decode_tree(self.read_blob("tree", bytes.fromhex(tree)))

    def read_blob(self, blob_type: BlobType, blob: bytes) -> bytes:
        """Return a blob from the first pack in which it is intact."""
        error = errors.chunk_missing(blob)
        for location in self.index.blobs[blob_type].find(blob):
            sealed = self._load(location.pack, location.offset, location.length)
            data = open_blob(self._documents.key, blob, sealed or b"", location.uncompressed_length)
            if data is not None:
                return data
            fault = errors.file_missing if sealed is None else errors.file_changed
            error = fault("data", self.index.packs[location.pack])
        raise error

    def locate(self, chunk: bytes) -> Location:
        """Return the first place of a chunk. Raises ``backup-damaged`` if the index has none."""
        if locations := self.index.blobs["data"].find(chunk):
            return locations[0]
        raise errors.chunk_missing(chunk)

    def group_requests(self, chunks: Iterable[bytes]) -> list[list[Wanted]]:
        """Sort chunks into groups that follow each other in a pack."""
        return _group_neighbours(Wanted(self.locate(chunk), chunk, []) for chunk in chunks)

    def read_neighbours(self, wanted: list[Wanted]) -> Iterator[tuple[Wanted, bytes]]:
        """Read chunks that follow each other in a pack with one request."""
        for item, sealed in self._load_neighbours(wanted):
            data = open_blob(self._documents.key, item.chunk, sealed, item.location.uncompressed_length)
            yield item, self.read_blob("data", item.chunk) if data is None else data

    def read_payloads(self, wanted: list[Wanted]) -> Iterator[tuple[Wanted, bytes | None]]:
        """Read neighbours as they are stored, compressed or not, but decrypted. A damaged one is None."""
        for item, sealed in self._load_neighbours(wanted):
            payload = self._documents.key.unseal(sealed)
            is_intact = payload is not None and is_payload_of(item.chunk, payload, item.location.uncompressed_length)
            yield item, payload if is_intact else None

    def _load_neighbours(self, wanted: list[Wanted]) -> Iterator[tuple[Wanted, memoryview]]:
        first, last = wanted[0].location, wanted[-1].location
        content = memoryview(self._load(first.pack, first.offset, last.offset + last.length - first.offset) or b"")
        for item in wanted:
            start = item.location.offset - first.offset
            yield item, content[start : start + item.location.length]

    def _load(self, pack: int, offset: int, length: int) -> bytes | None:
        try:
            return self._documents.store.load("data", self.index.packs[pack], offset, length)
        except FileMissing:
            return None


class StoredDisk:
    """A file of a snapshot, as a ``DiskSource``."""

    def __init__(self, reader: BlobReader, name: str, chunks: ChunkList | None) -> None:
        if chunks is None or not chunks.has_fixed_chunks:
            raise errors.entry_missing(name)
        self.size_bytes = chunks.size_bytes
        self.chunk_bytes = chunks.chunk_bytes
        self._reader = reader
        self._name = name
        self._chunks = chunks
        self._zero_chunks = chunks.zero_chunks()
        read_chunk = functools.partial(reader.read_blob, "data")
        self._read_chunk = functools.lru_cache(_CACHE_BYTES // chunks.chunk_bytes)(read_chunk)

    def data_ranges(self) -> Iterable[ByteRange]:
        return _merge(self._chunks.range_of(number) for number in self._data_chunks(range(len(self._chunks))))

    def zero_ranges(self) -> Iterable[ByteRange]:
        """Return the ranges that ``copy`` leaves out."""
        numbers = (number for number in range(len(self._chunks)) if self._chunks[number] in self._zero_chunks)
        return _merge(self._chunks.range_of(number) for number in numbers)

    def changed_ranges(self) -> None:
        return None

    def read(self, offset: int, length: int) -> bytes:
        if not 0 <= offset <= offset + length <= self.size_bytes:
            raise ValueError(f"{length} bytes at {offset} are outside of {self._name}")
        parts, end = [], offset + length
        while offset < end:
            number, start = divmod(offset, self._chunks.chunk_bytes)
            chunk, count = self._chunks[number], min(self._chunks.chunk_bytes - start, end - offset)
            if chunk in self._zero_chunks:
                parts.append(bytes(count))
            else:
                self._locate(number)
                parts.append(self._read_chunk(chunk)[start : start + count])
            offset += count
        return b"".join(parts)

    def require_chunks(self) -> None:
        """Raise ``backup-damaged`` if a chunk is not in the index. No chunk is read."""
        for number in self._data_chunks(range(len(self._chunks))):
            self._locate(number)

    def read_packs(self, packs: Collection[str]) -> None:
        """Read the chunks that the disk has in these packs. Raises ``backup-damaged``."""
        names = self._reader.index.packs
        chunks = (self._chunks[number] for number in self._data_chunks(range(len(self._chunks) if packs else 0)))
        wanted = {chunk for chunk in chunks if names[self._reader.locate(chunk).pack] in packs}

        def read(group: list[Wanted]) -> None:
            list(self._reader.read_neighbours(group))

        for_each(self._reader.group_requests(wanted), read)

    def copy(self, write: Write, on_progress: OnProgress | None = None) -> None:
        """Pass all chunks that are not zeros to ``write``, from several threads and not in order.

        A chunk that is not in the index is noticed before the first write.
        """
        numbers = self._data_chunks(range(len(self._chunks)))
        progress = Progress(sum(self._locate(number).content_length for number in numbers), on_progress)

        def copy_neighbours(wanted: list[Wanted]) -> None:
            for item, data in self._reader.read_neighbours(wanted):
                for offset in item.offsets:
                    write(offset, data)
                    progress.add(len(data))

        for_each(self._requests(), copy_neighbours)

    def _requests(self) -> Iterator[list[Wanted]]:
        for start in range(0, len(self._chunks), _WINDOW_CHUNKS):
            wanted: dict[bytes, Wanted] = {}
            for number in self._data_chunks(range(start, min(start + _WINDOW_CHUNKS, len(self._chunks)))):
                chunk = self._chunks[number]
                item = wanted.setdefault(chunk, Wanted(self._locate(number), chunk, []))
                item.offsets.append(number * self._chunks.chunk_bytes)
            yield from sorted(_group_neighbours(wanted.values()), key=lambda request: request[0].offsets[0])

    def _data_chunks(self, numbers: range) -> Iterator[int]:
        return (number for number in numbers if self._chunks[number] not in self._zero_chunks)

    def _locate(self, number: int) -> Location:
        location = self._reader.locate(self._chunks[number])
        if location.content_length != self._chunks.range_of(number)[1]:
            raise errors.entry_missing(self._name)
        return location


def _group_neighbours(wanted: Iterable[Wanted]) -> list[list[Wanted]]:
    groups: list[list[Wanted]] = []
    for item in sorted(wanted):
        if groups and _continues(groups[-1][0].location, groups[-1][-1].location, item.location):
            groups[-1].append(item)
        else:
            groups.append([item])
    return groups


def _continues(first: Location, last: Location, following: Location) -> bool:
    is_next = following.pack == last.pack and following.offset == last.offset + last.length
    return is_next and following.offset + following.length - first.offset <= _REQUEST_BYTES


def _merge(ranges: Iterable[ByteRange]) -> Iterator[ByteRange]:
    start = end = 0
    for offset, length in ranges:
        if offset != end:
            if end > start:
                yield start, end - start
            start = offset
        end = offset + length
    if end > start:
        yield start, end - start

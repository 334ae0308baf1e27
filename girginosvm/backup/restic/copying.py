"""Copies the blobs of a snapshot into another repository.

Whole files would not do: the two repositories are pruned separately, so their packs differ, and each has a master key
of its own. A blob is authenticated and compared with its ID, and is then encrypted again, but not compressed again.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from girginosvm.backup.restic.blob_writer import BlobWriter
from girginosvm.backup.restic.files import Documents
from girginosvm.backup.restic.index import BlobTable, Index
from girginosvm.backup.restic.packs import Pack, read_header
from girginosvm.backup.restic.reader import BlobReader, Wanted
from girginosvm.backup.restic.threads import OnProgress, Progress, for_each
from girginosvm.backup.restic.trees import ChunkList, decode_tree
from girginosvm.core.backup.destinations import FileMissing
from girginosvm.core.errors import Problem

_WINDOW_CHUNKS: Final = 4096  # so many chunks are sorted by their packs at a time


def copy_tree(reader: BlobReader, tree: bytes, stored: BlobTable, blobs: BlobWriter, report: OnProgress | None) -> int:
    """Save a tree and those of its chunks that are not ``stored``, and return how many bytes were read.

    A chunk that the source lacks is noticed before the first one is sent.
    """
    content = reader.read_blob("tree", tree)
    lacking = _lacking_chunks(content, stored)
    total_bytes = sum(reader.locate(lacking[number]).length for number in range(len(lacking)))
    progress = Progress(total_bytes, report)

    def requests() -> Iterator[list[Wanted]]:
        for start in range(0, len(lacking), _WINDOW_CHUNKS):
            numbers = range(start, min(start + _WINDOW_CHUNKS, len(lacking)))
            yield from reader.group_requests(lacking[number] for number in numbers)

    def copy_neighbours(wanted: list[Wanted]) -> None:
        for item, payload in reader.read_payloads(wanted):
            if payload is None:  # another pack may have it intact
                blobs.add("data", reader.read_blob("data", item.chunk))
            else:
                blobs.add_payload(item.chunk, payload, item.location.uncompressed_length)
            progress.add(item.location.length)

    try:
        for_each(requests(), copy_neighbours)
    except Problem:
        with suppress(Problem):  # if only the source has failed, the next attempt need not send this again
            blobs.flush()
        raise
    blobs.add("tree", content)
    blobs.flush()
    return total_bytes


def unindexed_packs(documents: Documents, index: Index) -> list[Pack]:
    """Return the complete packs that no index file lists: an attempt that was killed has sent them."""
    sizes, found = documents.store.list("data"), []

    def read(name: str) -> None:
        with suppress(FileMissing):
            if pack := read_header(documents.store, documents.key, name, sizes[name]):
                found.append(pack)

    for_each(sorted(sizes.keys() - set(index.packs)), read)
    return sorted(found, key=lambda pack: pack.id)


def _lacking_chunks(tree: bytes, stored: BlobTable) -> ChunkList:
    lacking, seen = ChunkList(0, bytearray()), BlobTable()
    for file in decode_tree(tree).values():
        for number in range(len(file)):
            if (chunk := file[number]) not in stored and chunk not in seen:
                seen.add(chunk)
                lacking.ids.extend(chunk)
    return lacking

"""Reads the index files of a repository with a few requests, however many backups have each left one.

An append-only destination lets nobody merge them. So a writer now and then adds a bundle: an index file that lists no
pack, and contains other index files byte for byte, also earlier bundles. restic ignores that content, and its prune
deletes bundles. A bundled file counts only while the destination lists it under the SHA-256 of these bytes. So a bundle
can neither bring back a file that is gone nor hide one (docs/adr/0128-cost-follows-the-work.md).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final

import msgspec

from girginosvm.backup.restic.files import Documents, load_file, name_of
from girginosvm.backup.restic.packs import Pack
from girginosvm.backup.restic.threads import THREADS
from girginosvm.core.backup.destinations import FileMissing

MAX_LOOSE_FILES: Final = 8  # a writer that finds so many outside of all bundles adds one
_MIN_BUNDLED_FILES: Final = 3
_MAX_BUNDLE_BYTES: Final = 4 << 20  # restic's index files have at most 8 MiB


class IndexFile(msgspec.Struct, omit_defaults=True):
    packs: list[Pack] | None = None
    bundled: tuple[bytes, ...] = msgspec.field(default=(), name="girginosvm_bundled")


class IndexFiles:
    """Reads the files that ``sizes`` lists. Without ``uses_bundles`` each is loaded, which finds all damaged ones.

    Afterwards ``loose`` has the smallest intact files that no bundle contains, as many as fit into one.
    """

    def __init__(self, documents: Documents, sizes: Mapping[str, int], *, uses_bundles: bool) -> None:
        self.loose: deque[bytes] = deque()
        self._loose_bytes = 0
        self._documents = documents
        self._unread = dict(sizes)
        self._uses_bundles = uses_bundles

    def read(self) -> Iterator[tuple[str, IndexFile | None]]:
        """Yield each file once, with its name. One that is damaged or gone is None."""
        # The largest first, since a bundle is larger than each file in it.
        waiting = deque(sorted(self._unread, key=lambda name: (-self._unread[name], name)))
        requests = 0
        with ThreadPoolExecutor(THREADS) as pool:
            while self._unread:
                # One at a time while the next ones are probably in a bundle; never so many that memory runs short.
                step = self._take(waiting, 1 if requests < 2 * MAX_LOOSE_FILES else THREADS)
                requests += len(step)
                for name, data in zip(step, pool.map(self._load, step), strict=True):
                    if name in self._unread:
                        yield from self._open(name, data)

    def _take(self, waiting: deque[str], count: int) -> list[str]:
        names: list[str] = []
        while waiting and len(names) < count:
            if (name := waiting.popleft()) in self._unread:
                names.append(name)
        return names

    def _load(self, name: str) -> bytes | None:
        try:
            return load_file(self._documents.store, "index", name)
        except FileMissing:
            return None

    def _open(self, name: str, data: bytes | None) -> Iterator[tuple[str, IndexFile | None]]:
        """Yield a file that was loaded, and the unread ones in it."""
        del self._unread[name]
        file = self._documents.decode(data, IndexFile)
        yield name, file
        if data is None or file is None:
            return
        self._note_loose(data)
        bundled = list(file.bundled) if self._uses_bundles else []
        while bundled:
            name = name_of(data := bundled.pop())
            if self._unread.get(name) == len(data):  # otherwise it is gone, or was cut off
                del self._unread[name]
                file = self._documents.decode(data, IndexFile)
                yield name, file
                bundled += file.bundled if file else ()

    def _note_loose(self, data: bytes) -> None:
        self.loose.append(data)
        self._loose_bytes += len(data)
        while self._loose_bytes > _MAX_BUNDLE_BYTES:
            self._loose_bytes -= len(self.loose.popleft())


def next_bundle(loose: Sequence[bytes]) -> IndexFile | None:
    """Return the bundle that is due, if any.

    A file joins the smallest ones only if they have half its size together, so that each is repeated a few times."""
    if len(loose) < MAX_LOOSE_FILES:
        return None
    chosen: list[bytes] = []
    size_bytes = 0
    for data in sorted(loose, key=len):
        if len(chosen) >= _MIN_BUNDLED_FILES and len(data) > 2 * size_bytes:
            break
        chosen.append(data)
        size_bytes += len(data)
    return IndexFile([], tuple(chosen))

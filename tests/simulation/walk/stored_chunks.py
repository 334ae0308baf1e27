"""The chunks of the repositories in memory. Each is stored once, so later snapshots share its damage."""

from __future__ import annotations

import zlib
from collections import defaultdict

from girginosvm.backup.restic import errors
from girginosvm.core.backup.check_jobs import PARTS, WHOLE


def place_of(repository):
    """The key of a repository in the archive."""
    return repository.destination.name, repository.path


def file_chunks(saved, names):
    return {f"{name} {zlib.crc32(saved.files[name]):08x}" for name in names if name in saved.files}


def disk_chunks(saved, names):
    """A disk has two chunks: one that the guest never changes, and one with the marker."""
    return {chunk for name in names for chunk in (f"{name} system", f"{name} data {saved.disks[name]}")}


def chunks_of(saved):
    return file_chunks(saved, saved.files) | disk_chunks(saved, saved.disks)


class Damage:
    """The chunks that cannot be read, by place. The index still lists a ``changed`` one, so no writer sends it again.
    A repair makes it ``missing``, and the next writer that needs it stores it anew."""

    def __init__(self, repositories):
        self._repositories = repositories
        self.changed, self.missing = defaultdict(set), defaultdict(set)

    def unreadable(self, place):
        return self.changed[place] | self.missing[place]

    def is_intact(self, place, snapshot):
        saved = self._repositories.get(place, {}).get(snapshot)
        return saved is not None and chunks_of(saved).isdisjoint(self.unreadable(place))

    def get_snapshot(self, place, snapshot):
        """Raises ``backup-damaged``."""
        if (saved := self._repositories.get(place, {}).get(snapshot)) is None:
            raise errors.file_missing("snapshots", snapshot)
        return saved

    def read(self, place, chunks):
        """Raises ``backup-damaged``."""
        if lost := chunks & self.unreadable(place):
            raise errors.chunk_missing(min(lost).encode())

    def indexed(self, place):
        """The chunks that a writer does not send."""
        used = set().union(*map(chunks_of, self._repositories.get(place, {}).values()))
        return (used | self.changed[place]) - self.missing[place]

    def store(self, place, saved):
        self.missing[place] -= chunks_of(saved)

    def incomplete(self, place, snapshots, broken=()):
        """Those that are gone, or need a chunk that is missing or known as ``broken``. No chunk is read."""
        present, lost = self._repositories.get(place, {}), self.missing[place].union(broken)
        return tuple(name for name in snapshots if name not in present or (lost and lost & chunks_of(present[name])))

    def find_broken(self, place, part):
        """The changed chunks in one part of a repository."""
        return tuple(
            sorted(each for each in self.changed[place] if part in (WHOLE, zlib.crc32(each.encode()) % PARTS + 1))
        )

    def repair(self, place, broken):
        self.missing[place] |= self.changed[place].intersection(broken)
        self.changed[place].difference_update(broken)

    def forget(self, place):
        """The repository was deleted."""
        self.changed.pop(place, None)
        self.missing.pop(place, None)

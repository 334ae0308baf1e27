"""The results of all replicas for each log entry. They must be the same on each replica, and no request may be executed
twice."""

from __future__ import annotations

import zlib
from collections import defaultdict
from collections.abc import Callable

import msgspec

from girginosvm.core import codec
from girginosvm.core.codec import Outcome
from girginosvm.core.log_entries import ApplyResult, Entry
from girginosvm.state.fingerprint import Fingerprint
from tests.simulation.raft.invariants import InvariantViolation

FINGERPRINT_INTERVAL_ENTRIES = 16


def _is_same(one: ApplyResult, other: ApplyResult) -> bool:
    """A process that has just started, or has installed a snapshot, may not know which VMs its next entry changes."""
    if None in (one.changed_vms, other.changed_vms):
        return (one.outcomes, one.changed_tables) == (other.outcomes, other.changed_tables)
    return one == other


class AppliedEntries:
    """The applied entries. `executed` contains the outcomes of each request by its `reason`: more than one is an error,
    which `final_checks` reports."""

    def __init__(self) -> None:
        self._entries: dict[int, tuple[int, ApplyResult]] = {}
        self._fingerprints: dict[int, tuple[str, Fingerprint]] = {}
        self.executed: dict[str, list[Outcome]] = defaultdict(list)
        self.repeated = 0

    @property
    def last_index(self) -> int:
        """Index of the last entry that any host has applied."""
        return max(self._entries, default=0)

    def add(self, host: str, entry: Entry, applied: ApplyResult, fingerprint: Callable[[], Fingerprint]) -> None:
        """`host` has applied an entry. InvariantViolation if another host had a different result."""
        digest = zlib.crc32(msgspec.msgpack.encode(entry))
        if entry.index not in self._entries:
            self._entries[entry.index] = (digest, applied)
            self._record_outcomes(entry, applied)
        elif self._entries[entry.index][0] != digest or not _is_same(self._entries[entry.index][1], applied):
            raise InvariantViolation(
                f"{host} returned {applied} for entry {entry.index}, others {self._entries[entry.index][1]}"
            )
        if entry.index % FINGERPRINT_INTERVAL_ENTRIES == 0:
            first_host, first_fingerprint = self._fingerprints.setdefault(entry.index, (host, fingerprint()))
            if first_host != host:
                self.compare(first_fingerprint, fingerprint(), f"{first_host} and {host}")

    def compare(self, one: Fingerprint, other: Fingerprint, host_names: str) -> None:
        """InvariantViolation with the names of the tables if two replicas differ."""
        if one != other:
            tables = [name for name in one.tables if one.tables[name] != other.tables.get(name)]
            raise InvariantViolation(f"{host_names} differ at {one.index}/{other.index} in {tables}")

    def _record_outcomes(self, entry: Entry, applied: ApplyResult) -> None:
        for command, data in zip(entry.commands, applied.outcomes, strict=True):
            outcome = codec.decode_outcome(data)
            if outcome.replayed:
                self.repeated += 1
            else:
                self.executed[codec.decode_envelope(command).reason].append(outcome)

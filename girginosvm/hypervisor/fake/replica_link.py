"""What DRBD does between fake hosts. They are separate processes, so a resource is a file that all of them change.

The file is in the temporary directory, and exists while a host has the resource up. Tests cause faults with ``edit``:

    with ReplicaLink(vm).edit() as resource:
        resource.cut = True

Where the handshakes of DRBD 8.4 and 9 differ, the fake follows the one that is harder for girginosvm.
docs/development/failover.md lists the rules.
"""

from __future__ import annotations

import fcntl
import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import combinations
from pathlib import Path
from typing import Final

import msgspec

UP_TO_DATE: Final = "up-to-date"
INCONSISTENT: Final = "inconsistent"
OUTDATED: Final = "outdated"
MISSING: Final = "missing"


class FakeCopy(msgspec.Struct):
    """One host's copy of the disks. ``disk`` as in ``ObservedReplica``."""

    disk: str = INCONSISTENT
    history: list[str] = []  # the generations of the data, the newest last; empty: new, or not completely copied
    content: str = ""  # what ``FakeReplicas.write`` has written
    unsent_bytes: int = 0  # written while the other copy was away
    sizes: dict[int, int] = {}  # of its disks, by number
    room: dict[int, int] = {}  # the sizes to which they can grow
    new_disks: list[int] = []  # those that were added, and have been neither declared equal nor copied
    up: bool = False
    primary: bool = False
    two_primaries: bool = False
    link: str = ""  # secret, port and addresses, in which both hosts have to agree
    endpoints: str = ""  # the same without the secret
    connects: bool = True  # False: it has given up
    discards: bool = False  # until the next comparison with a disk of the other host, or a promotion
    fencing: bool = False
    suspended: bool = False
    flushed: str | None = None  # the content that a power loss leaves, while the last write is only in a cache
    has_lost_cache: bool = False
    fails: bool = False  # its volume fails all writes: the disk is broken, or the pool is full
    is_marked: bool = False  # its metadata says that it is outdated
    exposed: str = ""  # the generation that this host has last seen a primary begin or write to, in whichever copy
    is_refused: bool = False  # the last attempt to attach it has failed
    was_turned_away: bool = False  # since its last connection, by a primary without a disk that has seen newer data
    has_crashed: bool = False  # its host has failed as the primary, and no resync has followed
    has_met_peer: bool = False  # it has been connected since it came up
    is_only_consistent: bool = False  # its host has failed with fencing on, so the other one may have taken over
    owes_generation: bool = False  # it has become the primary alone, and has not written since
    is_distrusted: bool = False  # it is outdated only as long as its host stays on

    def is_older_than(self, generation: str) -> bool:
        """Return whether this copy lacks a generation of the data."""
        return bool(generation) and generation not in self.history

    def attach(self) -> None:
        """Use the volume again after an error, in the state that its metadata has."""
        self.disk = INCONSISTENT if not self.history else OUTDATED if self.is_marked else UP_TO_DATE
        self.is_marked = self.is_refused = self.is_distrusted = False


class FakeResource(msgspec.Struct):
    """All copies, by node. Tests change ``cut`` (no copy reaches another), ``sync_percent`` (a resync stops there
    until it is 100 again) and the copies; ``up = False`` is a host that has lost power.

    DRBD 9 marks a copy that it detaches as outdated, if the volume still takes that write. DRBD 8.4 never does, and
    neither does the fake unless ``marks_failed_copies`` is set. With ``notices_late``, a host takes a lost connection
    for working until ``notice_loss``; ``unaware`` has what each such host has last seen of the other copy.

    A refused handshake makes both hosts give up, except those in ``keep_trying``, as when the other one closes the
    connection first. With ``retries_conflicts``, both keep trying if a primary would be overwritten, as DRBD 9 does.
    The hosts in ``blocked`` reach no other one.

    Where neither version is the harder one, ``is_version_9`` chooses. DRBD 9 begins the generation of a lone primary
    only at its first write. Its primary without a disk gives up the connection when the other copy fails, but not
    when it refuses that copy. And its secondary attaches a copy that lacks writes, without using it.
    """

    copies: dict[str, FakeCopy] = {}
    connected: list[str] = []  # pairs of nodes
    cut: bool = False
    sync_percent: int = 100
    generations: int = 0
    marks_failed_copies: bool = False
    notices_late: bool = False
    unaware: dict[str, FakeCopy] = {}
    keep_trying: list[str] = []
    retries_conflicts: bool = False
    blocked: list[str] = []
    is_version_9: bool = False

    def is_connected(self, node: str, other: str) -> bool:
        """Return whether these two copies are connected."""
        return " ".join(sorted((node, other))) in self.connected

    def peers(self, node: str) -> list[FakeCopy]:
        """Return the copies that are connected to this one."""
        return [copy for name, copy in self.copies.items() if self.is_connected(node, name)]

    def rename(self, old: str, new: str) -> None:
        """Keep the copy of a host that has joined a cluster under a new ID. It loses its connection, as with DRBD."""
        self.copies[old].link = self.copies[old].endpoints = ""
        self.settle()
        self.copies[new] = self.copies.pop(old)
        self.unaware = {new if node == old else node: peer for node, peer in self.unaware.items()}

    def begin_generation(self, node: str) -> None:
        """Mark the data of this copy, and of those connected to it, as different from all others."""
        self.generations += 1
        # The counter begins again when no host has the resource up.
        name = f"g{self.generations}.{len(self.copies[node].history)}.{node}"
        for copy in (self.copies[node], *self.peers(node)):
            if copy.disk == UP_TO_DATE:
                copy.history, copy.has_lost_cache, copy.has_crashed = [*copy.history, name], False, False
                copy.exposed = copy.history[-1]

    def current_copies(self, node: str) -> list[FakeCopy]:
        """Return the up-to-date copies that this host reaches."""
        return [copy for copy in (self.copies[node], *self.peers(node)) if copy.disk == UP_TO_DATE]

    def detach(self, node: str) -> None:
        """Stop using the volume of a copy, as DRBD does after an error."""
        copy, peers = self.copies[node], self.peers(node)
        was_current = copy.disk == UP_TO_DATE
        others_continue = any(each.primary for each in (copy, *peers)) and any(p.disk == UP_TO_DATE for p in peers)
        copy.disk, copy.is_marked = MISSING, copy.is_marked or (self.marks_failed_copies and others_continue)
        for peer in peers if self.is_version_9 and was_current else ():
            if peer.primary and peer.disk != UP_TO_DATE:
                peer.connects = False

    def forget_peer(self, node: str, peer: str) -> None:
        """Free the place of another host's copy. DRBD 9 then no longer knows its data as an older state of its own."""
        copy, other = self.copies[node], self.copies.get(peer)
        if other is not None and other.history and other.history[-1] in copy.history[1:-1]:
            copy.history = [name for name in copy.history if name != other.history[-1]]

    def attach(self, node: str) -> None:
        """Use the volume of a copy again, unless it lacks writes that its host has seen, and no other copy has them."""
        copy = self.copies[node]
        is_old = copy.is_older_than(copy.exposed) and not self.current_copies(node)
        copy.is_refused = is_old and (copy.primary or not self.is_version_9)
        if not copy.is_refused:
            copy.attach()
        if is_old and copy.disk == UP_TO_DATE and any(peer.primary for peer in self.peers(node)):
            copy.disk, copy.is_distrusted = OUTDATED, True
        if not self.accepts_attached(node):
            copy.disk, copy.is_refused = MISSING, True

    def accepts_attached(self, node: str) -> bool:
        """Return whether DRBD keeps a copy that was just attached. It does not drop a connection for that."""
        copy = self.copies[node]
        return not any(
            _are_split(copy, peer) or (peer.primary and peer.disk == UP_TO_DATE and _find_target(copy, peer) is peer)
            for peer in self.peers(node)
        )

    def write(self, node: str, content: str) -> bool:
        """Write on a primary and flush. Returns whether an up-to-date copy has taken it.

        DRBD does not wait for the flush of the other host, so the last write stays in a cache there.
        """
        own = self.copies[node]
        for name, copy in self.copies.items():
            if copy.fails and copy.disk != MISSING and (name == node or self.is_connected(node, name)):
                self.detach(name)
        current = self.current_copies(node)
        if not current:
            return False
        if (own.owes_generation and not self.peers(node)) or any(
            copy.disk == MISSING and copy.history[-1:] == current[0].history[-1:] for copy in (own, *self.peers(node))
        ):
            self.begin_generation(node)
        own.owes_generation = False
        for copy in current:
            copy.flushed, copy.content = None if copy is own else copy.content, content
        for copy in (own, *self.peers(node)):
            copy.exposed = current[0].history[-1]
        return True

    def notice_loss(self, node: str) -> None:
        """Let a host act on the loss of its connection, as DRBD does after a timeout."""
        self.unaware.pop(node, None)
        copy = self.copies[node]
        if not copy.primary or copy.disk != UP_TO_DATE:  # without data, requests fail instead of waiting
            return
        if copy.fencing:
            copy.suspended = True
        elif not any(_has_missed_present_generation(other, copy) for other in self.copies.values()):
            self.begin_generation(node)

    def settle(self) -> None:
        """Connect, compare and copy, until nothing changes by itself."""
        for copy in self.copies.values():
            if not copy.up:
                copy.has_crashed |= copy.primary and copy.disk == UP_TO_DATE
                copy.is_only_consistent |= copy.fencing
                copy.has_met_peer = False
                copy.primary = copy.two_primaries = copy.discards = copy.fencing = copy.suspended = False
                copy.exposed = ""
                if copy.is_distrusted and copy.disk == OUTDATED:
                    copy.disk = UP_TO_DATE
                if copy.flushed is not None:
                    copy.content, copy.flushed, copy.has_lost_cache = copy.flushed, None, True
        for pair in combinations(sorted(self.copies), 2):
            self._settle_pair(*pair)

    def _settle_pair(self, first: str, second: str) -> None:
        pair, one, other = f"{first} {second}", self.copies[first], self.copies[second]
        both_try = one.up and other.up and one.connects and other.connects
        both_try = both_try and not self.cut and not {first, second} & set(self.blocked)
        reachable = both_try and one.link == other.link
        if pair in self.connected and not reachable:
            self.connected.remove(pair)
            one.flushed = other.flushed = None  # the flush has ended by the time that DRBD notices the loss
            self.unaware = {
                node: FakeCopy(primary=peer.primary or not (peer.up or self.copies[node].primary), disk=peer.disk)
                for node, peer in ((first, other), (second, one))
            }
        if first in self.unaware or second in self.unaware:
            self._settle_loss(pair, reachable=reachable)
        elif pair in self.connected:
            if MISSING not in (one.disk, other.disk):
                one.discards = other.discards = False
            self._sync(one, other, chosen=None)
        elif reachable:
            self._shake_hands(first, second)
        elif both_try and one.endpoints and one.endpoints == other.endpoints:  # the secrets differ
            self._give_up(first, second)

    def _shake_hands(self, first: str, second: str) -> None:
        """Connect two copies that reach each other, unless DRBD would refuse that."""
        one, other = self.copies[first], self.copies[second]
        has_random_secret = self.is_version_9 and any(copy.fencing and copy.two_primaries for copy in (one, other))
        if has_random_secret or one.two_primaries != other.two_primaries or (one.discards and other.discards):
            self._give_up(first, second)
            return
        if self._turns_away(first, second) or self._turns_away(second, first):
            return
        chosen = next((copy for copy in (one, other) if copy.discards), None)
        if MISSING not in (one.disk, other.disk):
            one.discards = other.discards = False
        if _is_refused(one, other, chosen) or (one.primary and other.primary and not one.two_primaries):
            if not (self.retries_conflicts and _overwrites_primary(one, other, chosen)):
                self._give_up(first, second)
            return
        self.connected.append(f"{first} {second}")
        self._sync(one, other, chosen)
        for copy in (one, other):
            copy.suspended = copy.was_turned_away = copy.is_only_consistent = False
            copy.has_met_peer = True

    def _turns_away(self, node: str, peer_node: str) -> bool:
        """Let a primary without a disk refuse a copy whose data is not the one that its guest has last used."""
        copy, peer = self.copies[node], self.copies[peer_node]
        if not (copy.primary and copy.disk == MISSING and peer.disk == UP_TO_DATE):
            return False
        if copy.exposed in ("", peer.history[-1]):
            return False
        if self.is_version_9:  # both keep trying
            return True
        copy.connects = False
        if peer.is_older_than(copy.exposed):
            self.begin_generation(peer_node)  # which has seen a primary without a disk before the refusal
            peer.was_turned_away = True
        return True

    def _give_up(self, *nodes: str) -> None:
        for node in nodes:
            self.copies[node].connects = node in self.keep_trying

    def _settle_loss(self, pair: str, *, reachable: bool) -> None:
        """A connection survives a gap that neither host has noticed."""
        for node in list(self.unaware):
            if not (self.notices_late and self.copies[node].up and self.copies[node].connects):
                self.notice_loss(node)
        if reachable and len(self.unaware) > 1:
            self.unaware = {}
            self.connected.append(pair)

    def _sync(self, one: FakeCopy, other: FakeCopy, chosen: FakeCopy | None) -> None:
        """Overwrite one copy with the data of the other one, as far as ``sync_percent`` allows."""
        target = _find_target(one, other, chosen)
        if target is None:
            return
        source = other if target is one else one
        target.disk, target.history = INCONSISTENT, []
        one.has_crashed = other.has_crashed = False
        if target.fails:
            target.disk = MISSING
        elif self.sync_percent >= 100:
            target.flushed, target.has_lost_cache, source.has_lost_cache = None, False, False
            target.disk, target.history = source.disk, list(source.history)
            target.content, source.unsent_bytes, target.unsent_bytes = source.content, 0, 0
            target.exposed = target.exposed and target.history[-1]


def _has_missed_present_generation(other: FakeCopy, copy: FakeCopy) -> bool:
    """Return whether a primary without a disk is behind ``copy`` already. DRBD begins no further generation for it."""
    return other.primary and other.disk == MISSING and other.is_older_than(copy.history[-1])


def _find_target(one: FakeCopy, other: FakeCopy, chosen: FakeCopy | None = None) -> FakeCopy | None:
    """Return the copy that is overwritten, or None when they are equal or no copy has complete data.

    ``chosen`` has connected with ``--discard-my-data``. DRBD 9 then also reverses an ordinary resync, so that older
    data overwrites newer data, unless the older copy is incomplete.
    """
    if MISSING in (one.disk, other.disk) or not (one.history or other.history):
        return None
    if not (one.history and other.history):
        return other if one.history else one
    if one.history[-1] != other.history[-1]:
        return chosen or (one if one.history[-1] in other.history else other)
    if outdated := [copy for copy in (one, other) if copy.disk != UP_TO_DATE]:
        return outdated[0] if len(outdated) == 1 else None
    target = _find_target_after_crash(one, other)
    if target is None or one.primary == other.primary:
        return target and (chosen or target)
    return other if one.primary else one


def _find_target_after_crash(one: FakeCopy, other: FakeCopy) -> FakeCopy | None:
    """A primary knows which of its writes the other copy has not confirmed as flushed, also after a crash. If the other
    host has stayed on, DRBD 9 takes those blocks from there."""
    if one.has_lost_cache != other.has_lost_cache:
        return one if one.has_lost_cache else other
    for crashed, peer in ((one, other), (other, one)):
        if crashed.has_crashed:
            return crashed if peer.has_met_peer else peer
    return None


def _overwrites_primary(one: FakeCopy, other: FakeCopy, chosen: FakeCopy | None) -> bool:
    target = None if _are_split(one, other) and chosen is None else _find_target(one, other, chosen)
    return target is not None and target.primary and target.disk == UP_TO_DATE


def _is_refused(one: FakeCopy, other: FakeCopy, chosen: FakeCopy | None) -> bool:
    """Return whether the data of two copies keeps them apart. No option joins copies without a common past."""
    if _are_split(one, other) and (chosen is None or set(one.history).isdisjoint(other.history)):
        return True
    return _overwrites_primary(one, other, chosen)


def _are_split(one: FakeCopy, other: FakeCopy) -> bool:
    """Return whether both copies have data that the other lacks."""
    if MISSING in (one.disk, other.disk) or not one.history or not other.history:
        return False
    return one.history[-1] not in other.history and other.history[-1] not in one.history


class ReplicaLink:
    """The file of one resource."""

    def __init__(self, vm: str) -> None:
        self.path = Path(tempfile.gettempdir()) / f"girginosvm-replica-{vm}.json"

    def read(self) -> FakeResource:
        """Return the present state; an empty one when no host has the resource up."""
        try:
            return msgspec.json.decode(self.path.read_bytes(), type=FakeResource)
        except FileNotFoundError:
            return FakeResource()

    @contextmanager
    def edit(self) -> Iterator[FakeResource]:
        """Change the state. It is saved when the block ends without an exception, after ``settle``."""
        directory = os.open(self.path.parent, os.O_RDONLY)
        try:
            fcntl.flock(directory, fcntl.LOCK_EX)
            resource = self.read()
            resource.settle()
            yield resource
            resource.settle()
            if resource.copies:
                partial = self.path.with_suffix(".new")
                partial.write_bytes(msgspec.json.encode(resource))
                os.replace(partial, self.path)
            else:
                self.path.unlink(missing_ok=True)
        finally:
            os.close(directory)

"""Decides which peer is offered a snapshot, whose offer is accepted, and which peer is asked for one.

A node must ask if its database lacks entries that its log has compacted: the file was lost, or replaced by an older
copy. Its promises are intact, since term, vote and acknowledged entries are in the journal, and compacted entries were
committed. So it votes and acknowledges as usual, but it cannot apply anything before it has a snapshot. It asks one
member after the other, because the leader may be this node itself, or lack a database as well.

A database that differs from those of the others is replaced in the same way, but only by the snapshot of one chosen
member. It stays in use until then, so the node just continues with it if no snapshot arrives.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence, Set
from typing import Final

import msgspec

from girginosvm.core.parsing.units import format_size
from girginosvm.raft.apply.apply_loop import ApplyLoop
from girginosvm.raft.apply.snapshot_transfer import SnapshotTransfer
from girginosvm.raft.conf_state import ConfState
from girginosvm.raft.log.raft_log import RaftLog
from girginosvm.raft.messages import Message, SnapshotOffer, SnapshotRequest, declined

REQUEST_INTERVAL_MS: Final = 1000  # between requests to the same peer: it may be creating a snapshot
PEER_TIMEOUT_MS: Final = 15_000  # without an offer, before the next peer is asked
DECLINED_MS: Final = 100  # after a peer that has no snapshot
REPLACEMENT_STALL_MS: Final = 60_000  # without progress, before a replacement is given up
_SNAPSHOT_REQUEST: Final = declined(SnapshotRequest).message


def request_order(conf_state: ConfState, connected: Set[str], leader: str) -> list[str]:
    """Connected members in the order in which they are asked: the leader, which has the most, voters, observers."""
    return sorted(
        conf_state.member_ids & connected,
        key=lambda member: (member != leader, member not in conf_state.voters, member),
    )


def describe_progress(
    applied_index: int, first_index: int, peer: str, offer: SnapshotOffer | None, received_bytes: int
) -> str:
    """What the database lacks, and what is done about it."""
    problem = f"the database ends at log entry {applied_index}, and the Raft log begins at {first_index}"
    if offer is None:
        return f"{problem}: " + (f"a snapshot was requested from {peer}" if peer else "no other node is reachable")
    progress = f"{format_size(received_bytes)} of {format_size(offer.snapshot.size)}"
    return f"{problem}: a snapshot is being copied from {peer}, {progress}"


class SnapshotRequester:
    """Asks one peer after the other for a snapshot. While `peer` is asked, only its offer is accepted."""

    def __init__(self, send: Callable[[str, Message], None]) -> None:
        self._send = send
        self._started_ms = self._next_request_ms = 0  # with the current peer
        self._declined_ms = -DECLINED_MS
        self.peer = ""

    def tick(self, after: int, peers: Sequence[str], now_ms: int, *, needs_offer: bool) -> None:
        """Send a request if one is due. The snapshot must contain the entry `after`. `needs_offer`: none is being
        received."""
        if self.peer not in peers or now_ms - self._started_ms >= PEER_TIMEOUT_MS:
            self._choose_next(peers, now_ms)
        if not needs_offer:
            self._started_ms = now_ms
        elif self.peer and now_ms >= self._next_request_ms:
            self._next_request_ms = now_ms + REQUEST_INTERVAL_MS
            self._send(self.peer, SnapshotRequest(after))

    def on_declined(self, peer: str, now_ms: int) -> None:
        """The peer has no snapshot. Ask the next one after a pause, since all may reply the same."""
        if peer == self.peer:
            self._started_ms, self._declined_ms = now_ms - PEER_TIMEOUT_MS, now_ms

    def _choose_next(self, peers: Sequence[str], now_ms: int) -> None:
        position = peers.index(self.peer) + 1 if self.peer in peers else 0
        self.peer = peers[position % len(peers)] if peers else ""
        self._started_ms, self._next_request_ms = now_ms, max(now_ms, self._declined_ms + DECLINED_MS)


class _Replacement(msgspec.Struct):
    """The database is being replaced by that of `source`. `on_end` gets the reason of a failure, or ""."""

    source: str
    on_end: Callable[[str], None]
    progress_ms: int
    received_bytes: int = 0


class SnapshotCoordinator:
    """The decisions of one node. `committed` is always the commit index of its core."""

    def __init__(
        self, apply_loop: ApplyLoop, transfer: SnapshotTransfer, log: RaftLog, send: Callable[[str, Message], None]
    ) -> None:
        self._apply_loop, self._transfer, self._log = apply_loop, transfer, log
        self._requester, self._send = SnapshotRequester(send), send
        self._replacement: _Replacement | None = None

    def replace_database(self, source: str, on_end: Callable[[str], None], now_ms: int) -> None:
        """Install a snapshot of the member `source`. `on_end` gets "" after that, or the reason of a failure."""
        if self._replacement is not None or self._apply_loop.needs_snapshot or self._transfer.receiver.offer:
            on_end("this node is copying a database already")
        else:
            self._replacement = _Replacement(source, on_end, now_ms)
            self._apply_loop.start_replacing()

    def end_replacement(self, failure: str) -> None:
        """Tell the caller of `replace_database`, if there is one, and apply entries again."""
        replacement, self._replacement = self._replacement, None
        if replacement is not None:
            self._apply_loop.is_replacing = False
            replacement.on_end(failure)

    def _check_replacement(self, replacement: _Replacement, connected: Set[str], now_ms: int) -> None:
        apply_loop, receiver = self._apply_loop, self._transfer.receiver
        if receiver.offer is not None and receiver.received_bytes > replacement.received_bytes:
            replacement.received_bytes, replacement.progress_ms = receiver.received_bytes, now_ms
        if not apply_loop.is_replacing:
            self.end_replacement("")
        elif apply_loop.halt_reason or apply_loop.install_error:
            self.end_replacement(apply_loop.halt_reason or f"the copy cannot be used: {apply_loop.install_error}")
        elif receiver.is_complete:  # it is going to be installed, even after a crash
            return
        elif replacement.source not in connected:
            receiver.finish()
            self.end_replacement("there is no connection to the other node")
        elif now_ms - replacement.progress_ms >= REPLACEMENT_STALL_MS:
            receiver.finish()
            self.end_replacement(f"the copy has made no progress for {REPLACEMENT_STALL_MS // 1000} s")

    def on_peer_needs_snapshot(self, peer: str, after: int, committed: int, now_ms: int) -> bool:
        """Offer a member a snapshot that contains the entry `after`. False if this node has no such snapshot."""
        apply_loop = self._apply_loop
        is_member = peer in self._log.conf_state.member_ids  # not if other members alone have introduced it
        if not is_member or apply_loop.applied_index < after or apply_loop.halt_reason or apply_loop.needs_snapshot:
            return False
        self._transfer.sender.on_peer_needs_snapshot(peer, after, self._log, committed, now_ms)
        return True

    def on_request(self, peer: str, after: int, committed: int, now_ms: int) -> None:
        """Reply to a peer that asks for a snapshot with the entry `after`."""
        if not self.on_peer_needs_snapshot(peer, after, committed, now_ms):
            self._send(peer, declined(SnapshotRequest))

    def on_declined(self, peer: str, message: int, now_ms: int) -> None:
        """A peer has declined a message. If it was the request for a snapshot, ask another peer."""
        if message == _SNAPSHOT_REQUEST:
            self._requester.on_declined(peer, now_ms)

    def on_offer(self, peer: str, offer: SnapshotOffer, committed: int, now_ms: int, *, is_leader: bool) -> None:
        """Accept the offer if it comes from the leader or from the peer that was asked, and this node can use it."""
        if self._replacement is not None and peer != self._replacement.source:
            return
        was_asked = self._apply_loop.needs_snapshot and peer == self._requester.peer
        if (
            (is_leader or was_asked)
            and not self._apply_loop.halt_reason
            and self._apply_loop.can_use(committed, offer.snapshot)
        ):
            self._transfer.receiver.on_offer(peer, offer, now_ms)

    def tick(self, connected: Set[str], leader: str, now_ms: int) -> None:
        """Ask for a snapshot while this node needs one."""
        if self._replacement is not None:
            self._check_replacement(self._replacement, connected, now_ms)
        if not self._apply_loop.needs_snapshot or self._apply_loop.halt_reason:
            return
        replacement = self._replacement
        peers = [replacement.source] if replacement else request_order(self._log.conf_state, connected, leader)
        needs_offer = self._transfer.receiver.needs_offer(now_ms)
        self._requester.tick(self._apply_loop.required_index, peers, now_ms, needs_offer=needs_offer)

    @property
    def wait_reason(self) -> str:
        """Why nothing can be applied before a snapshot arrives, and what is done about it; "" if none is needed."""
        if not self._apply_loop.needs_snapshot:
            return ""
        if self._replacement is not None:
            return f"the database is being replaced by a copy from {self._replacement.source}"
        receiver = self._transfer.receiver
        return describe_progress(
            self._apply_loop.applied_index,
            self._log.first_index,
            self._requester.peer,
            receiver.offer,
            receiver.received_bytes,
        )

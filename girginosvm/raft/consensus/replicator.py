"""Decides which entries the leader sends to which peer, and when.

* A peer that may vote gets each entry at once, since commits wait for it. It learns of commits at most every 10 ms, and
  applies those entries together.
* Observers get committed entries in rounds, so that a hundred of them do not cost a hundred messages for each entry.
* An expedited peer gets each entry and each commit at once: while a caller on its node waits, while its position is
  unknown, and until it knows of a change of members.

The first commit after a quiet time waits for no pause.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

import msgspec

from girginosvm.raft.log.raft_log import RaftLog
from girginosvm.raft.messages import AppendEntries, AppendResponse, Message

_COMMIT_PAUSE_MS: Final = 10
_PAUSE_PER_OBSERVER_MS: Final = 2  # between the starts of two rounds
_MAX_PAUSE_MS: Final = 250
_OBSERVERS_PER_STEP: Final = 32  # messages of voters are handled in between


class _Progress(msgspec.Struct):
    """What the leader knows about the log of a peer."""

    next_index: int
    match_index: int = -1  # the peer's disk has this log up to here; -1 until it has answered
    sent_commit_index: int = -1


class Replicator:
    """Sends the log of a leader during one term.

    `on_needs_snapshot` is called for each peer that needs entries which the log no longer has.
    """

    def __init__(
        self,
        term: int,
        log: RaftLog,
        connected: Iterable[str],
        *,
        heartbeat_ms: int,
        observer_heartbeat_ms: int,
        send: Callable[[str, Message], None],
        on_needs_snapshot: Callable[[str], None],
    ) -> None:
        self.term = term
        self._log, self._send, self._on_needs_snapshot = log, send, on_needs_snapshot
        self._heartbeat_ms, self._observer_heartbeat_ms = heartbeat_ms, observer_heartbeat_ms
        self._connected = set(connected)
        first_own_index = log.first_index_of_term(log.last_index)
        self._progress = {peer: _Progress(first_own_index) for peer in self._connected}
        # Expedited peers, until they have this entry and know that it is committed. 0 stands for the entry that is the
        # last one at the next `send_urgent`.
        self._expedited = dict.fromkeys(self._connected, 0)
        self._conf_version = log.conf_version
        self._announced_index = 0  # the commit index that voters get
        self._next_announcement_ms = self._next_heartbeat_ms = 0
        self._round: deque[str] = deque()  # observers that the present round has not reached yet
        self._round_index = 0  # the commit index at its start
        self._next_round_ms = self._next_idle_round_ms = 0
        self._last_message: tuple[tuple[int, int, int], AppendEntries] | None = None  # most peers get the same

    def on_connected(self, peer: str) -> None:
        """Start to send to a peer."""
        self._connected.add(peer)
        self._progress.setdefault(peer, _Progress(self._log.last_index + 1)).sent_commit_index = -1
        self.expedite(peer)

    def on_disconnected(self, peer: str, *, voter: bool) -> None:
        """Send nothing more to a peer. Only the position of a voter is remembered."""
        self._connected.discard(peer)
        self._expedited.pop(peer, None)
        if not voter:
            self._progress.pop(peer, None)

    def expedite(self, peer: str) -> None:
        """Let a peer wait for no pause until it has all that was proposed so far, and knows that it is committed."""
        if peer in self._connected:
            self._expedited[peer] = 0

    def on_response(self, peer: str, response: AppendResponse) -> None:
        """Note the position of a peer. What it lacks is sent with the next entry or heartbeat."""
        progress = self._progress.get(peer)
        if progress is None:
            return
        if response.reset:
            progress.next_index = response.next_index
            self.expedite(peer)
        if response.success:
            progress.match_index = max(progress.match_index, response.next_index - 1)
            progress.next_index = max(progress.next_index, response.next_index)

    def match_indexes(self) -> dict[str, int]:
        """The index up to which each peer's log is known to be equal. Unknown peers are missing."""
        return {peer: progress.match_index for peer, progress in self._progress.items() if progress.match_index >= 0}

    def send_urgent(self, committed: int, now_ms: int, *, has_new_entries: bool) -> None:
        """Send new entries, a new commit index or a heartbeat to the peers that do not wait for a round."""
        last_index = self._log.last_index
        if self._conf_version != self._log.conf_version:
            self._conf_version, self._expedited = self._log.conf_version, dict.fromkeys(self._connected, 0)
        if committed > self._announced_index and now_ms >= self._next_announcement_ms:
            self._announced_index, self._next_announcement_ms = committed, now_ms + _COMMIT_PAUSE_MS
        is_for_all = has_new_entries or now_ms >= self._next_heartbeat_ms
        if is_for_all:
            self._next_heartbeat_ms = now_ms + self._heartbeat_ms
        for peer in sorted(self._log.electable(committed) & self._connected | self._expedited.keys()):
            progress = self._progress[peer]
            commit_index = committed if peer in self._expedited else self._announced_index
            if is_for_all or progress.sent_commit_index < commit_index:
                self._send_entries(peer, progress, last_index, commit_index)
            if peer in self._expedited:
                self._expedited[peer] = until_index = self._expedited[peer] or last_index
                if min(progress.match_index, committed) >= until_index:
                    del self._expedited[peer]

    def send_round(self, committed: int, now_ms: int) -> None:
        """Start a round if one is due, and serve its next observers."""
        if now_ms < self._round_due_ms(committed):
            return
        if not self._round:
            self._round.extend(sorted(self._connected - self._log.electable(committed)))
            self._round_index = committed
            self._next_round_ms = now_ms + min(_PAUSE_PER_OBSERVER_MS * len(self._round), _MAX_PAUSE_MS)
            self._next_idle_round_ms = now_ms + self._observer_heartbeat_ms
        for _ in range(min(len(self._round), _OBSERVERS_PER_STEP)):
            peer = self._round.popleft()
            if peer in self._connected and peer not in self._expedited:
                self._send_entries(peer, self._progress[peer], self._round_index, self._round_index)

    def next_due_ms(self, committed: int) -> int:
        """When `send_urgent` or `send_round` has something to do without a further event."""
        due_ms = min(self._next_heartbeat_ms, self._round_due_ms(committed))
        return min(due_ms, self._next_announcement_ms) if committed > self._announced_index else due_ms

    def _round_due_ms(self, committed: int) -> int:
        if self._round:
            return 0
        return self._next_round_ms if committed > self._round_index else self._next_idle_round_ms

    def _send_entries(self, peer: str, progress: _Progress, last_index: int, committed: int) -> None:
        """Send what the peer lacks up to `last_index`, and at least a heartbeat."""
        progress.sent_commit_index = committed
        if progress.next_index < self._log.first_index:
            # It gets a snapshot, and heartbeats meanwhile: its responses show its position, and that it is alive.
            base = self._log.base_entry_id
            self._send(peer, AppendEntries(self.term, base.index, base.term, base.index, ()))
            self._on_needs_snapshot(peer)
            return
        while True:
            message = self._message(progress.next_index, last_index, committed)
            progress.next_index += len(message.entries)
            self._send(peer, message)
            if progress.next_index > last_index:
                return

    def _message(self, next_index: int, last_index: int, committed: int) -> AppendEntries:
        key = (next_index, last_index, committed)
        if self._last_message is None or self._last_message[0] != key:
            prev_term = self._log.term_at(next_index - 1)
            assert prev_term is not None  # `check_message` keeps a peer's position within this log
            entries = self._log.wire_entries(next_index, last_index)
            self._last_message = (key, AppendEntries(self.term, next_index - 1, prev_term, committed, entries))
        return self._last_message[1]

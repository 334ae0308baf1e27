"""The status report of a node, and the measurements behind it.

`PeerActivity` and `FlushTimes` are written by the thread that runs the node and may be read by others. Each value is
replaced as a whole, so a reader gets one that was correct a moment ago. Durations are computed when they are read, so
they continue to grow while nothing happens.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping
from typing import Final

import msgspec

PEER_TIMEOUT_MS: Final = 2_000  # a peer without messages for this long counts as unreachable; elections take less
NO_LEADER_MS: Final = 1_000  # without a leader for this long, voters ask each other for pre-votes
FLUSH_TASK: Final = "a write to the Raft log"
_FLUSH_COUNT: Final = 64  # number of flushes among which `slowest_flush_ms` is found


class JournalStatus(msgspec.Struct, frozen=True):
    """The journal and its disk."""

    segments: int = 0
    used_bytes: int = 0  # of the space in the segments
    truncated_bytes: int = 0  # incomplete records that the last start removed; they were never acknowledged
    last_flush_ms: int = 0
    slowest_flush_ms: int = 0  # of the last 64
    current_flush_ms: int = 0  # duration of the running flush, 0 if there is none


class Status(msgspec.Struct, frozen=True):
    """The state of Raft on one node, and as far as it knows that of the other members."""

    member: str
    term: int
    applied_index: int
    last_index: int
    first_index: int  # of the log; the database contains all earlier entries
    pending_proposals: int
    halt_reason: str
    last_timestamp_ms: int
    disk_error: str = ""  # why the disk refused the last proposal, "" if it did not
    role: str = "leader"  # leader, follower, observer or stopped
    leader: str = ""
    voters: tuple[str, ...] = ()
    connected: tuple[str, ...] = ()
    not_monitored: tuple[str, ...] = ()  # members that need no connection to this node (`Dialer`): state unknown
    members: tuple[str, ...] = ()  # including this node; empty for a cluster of one
    nominated: tuple[str, ...] = ()  # observers that may be promoted at any moment
    commit_index: int = 0
    # Leader only: the number of entries that each connected member lacks. Members that have not answered are missing.
    lag: dict[str, int] = {}
    # Time without a message from each other member, at most since this node became the leader. Known to the leader, and
    # to voters without a leader, because they ask each other for pre-votes. Other members get messages from none.
    silent_ms: dict[str, int] = {}
    unheard: tuple[str, ...] = ()  # leader only: members that have sent no message since this node became the leader
    leader_silent_ms: int | None = 0  # time without a message from a leader; 0 on the leader, None if there was none
    transferred_from: str = ""  # leader only: the member that transferred leadership to it, until that disconnects
    election_rank: int = 0  # how suitable this node is as leader: 0 is best, 2 is last
    journal: JournalStatus = JournalStatus()
    # The following three include changes that are not committed.
    latest_voters: tuple[str, ...] = ()
    electable: tuple[str, ...] = ()
    latest_members: tuple[str, ...] = ()
    last_term: int = 0  # of the last entry
    last_entry_timestamp_ms: int = 0
    snapshot_wait_reason: str = ""  # which compacted entries the database lacks, and from where a snapshot comes


class TermChange(msgspec.Struct, frozen=True):
    """Where the log passes to a later term: the log times of the last entry before that, and of the first one after.

    The cluster has committed nothing in between.
    """

    before_ms: int
    after_ms: int


def responsive_members(status: Status) -> frozenset[str]:
    """Connected members that have sent a message recently.

    A suspended process keeps its connections open. A follower knows only of its leader when the last message came.
    """
    return frozenset(peer for peer in status.connected if status.silent_ms.get(peer, 0) < PEER_TIMEOUT_MS)


def has_leader(status: Status) -> bool:
    """A leader was active recently. It has a majority of the voters, or it would have stepped down."""
    if status.role == "leader":
        return True
    return bool(status.leader) and status.leader_silent_ms is not None and status.leader_silent_ms < PEER_TIMEOUT_MS


def has_all_connections(status: Status) -> bool:
    """This node applies the entries of a leader, and each member that needs a connection to it has one."""
    needed = {*status.members, *status.latest_members} - {status.member, *status.not_monitored}
    return has_leader(status) and not status.halt_reason and needed <= responsive_members(status)


class PeerActivity:
    """When the last message of each peer came (monotonic ms)."""

    def __init__(self, now_ms: int) -> None:
        self._started_ms = now_ms
        self._last_message_ms: dict[str, int] = {}
        self._earlier_message_ms: dict[str, int] = {}  # the same from before this node last became the leader
        self._leader_contact_ms: int | None = None
        self._last_leader = ""
        self._predecessor_ms: dict[str, int] = {}  # when the last message of the leader before this one came

    def on_message(self, peer: str, now_ms: int) -> None:
        """A message came from a peer."""
        self._last_message_ms[peer] = now_ms

    def on_become_leader(self, now_ms: int) -> None:
        """Measure silence from now on: before, the other members sent messages to the old leader only."""
        self._started_ms = now_ms
        self._predecessor_ms = {peer: ms for peer, ms in self._last_message_ms.items() if peer == self._last_leader}
        self._earlier_message_ms |= self._last_message_ms
        self._last_message_ms.clear()

    def on_leader_contact(self, now_ms: int, leader: str = "") -> None:
        """A message came from `leader`, which leads in the current term, or this node is the leader."""
        self._leader_contact_ms, self._last_leader = now_ms, leader

    def leader_silent_ms(self, now_ms: int) -> int | None:
        """Time since the last contact with a leader, None if there was none."""
        contact_ms = self._leader_contact_ms
        return None if contact_ms is None else max(0, now_ms - contact_ms)

    def leaderless_ms(self, now_ms: int) -> int:
        """Time since the last contact with a leader, or since the start of this process."""
        return now_ms - (self._started_ms if self._leader_contact_ms is None else self._leader_contact_ms)

    def silent_ms(self, members: Iterable[str], now_ms: int) -> dict[str, int]:
        """Time since the last message of each of these members."""
        return {
            member: max(0, now_ms - self._last_message_ms.get(member, self._started_ms)) for member in sorted(members)
        }

    def last_heard_ms(self, now_ms: int) -> dict[str, int]:
        """Time since the last message of each peer that has sent one since the start of this process."""
        return {peer: now_ms - at_ms for peer, at_ms in (self._earlier_message_ms | self._last_message_ms).items()}

    def unheard(self, members: Iterable[str]) -> tuple[str, ...]:
        """Those of these members from which no message has come. Their silence may be longer than `silent_ms` says."""
        return tuple(member for member in sorted(members) if member not in self._last_message_ms)

    def known_silence_ms(self, member: str, now_ms: int, heartbeat_delay_ms: int) -> int:
        """As leader: the time since a member's last message. That of the leader before began before the election.

        `heartbeat_delay_ms` does not count: for so long after its last message an observer was not asked for another.
        """
        if member in self._last_message_ms:
            return max(0, now_ms - self._last_message_ms[member] - heartbeat_delay_ms)
        return max(0, now_ms - self._predecessor_ms.get(member, self._started_ms))


def compute_lag(match_indexes: Mapping[str, int], connected: Iterable[str], last_index: int) -> dict[str, int]:
    """The number of entries that each connected peer lacks of a log that ends with `last_index`."""
    return {peer: max(0, last_index - match_indexes[peer]) for peer in sorted(connected) if peer in match_indexes}


def disk_stall_message(task: str, duration_s: float) -> str:
    """The message about a task that waits for a disk for too long."""
    return f"the disk does not respond: {task} has been running for {duration_s:.0f} s"


class FlushTimes:
    """The durations of the journal's last flushes."""

    def __init__(self) -> None:
        self._durations_ms: deque[int] = deque(maxlen=_FLUSH_COUNT)
        self.last_ms = 0

    def add(self, duration_ms: int) -> None:
        """A flush has ended."""
        self._durations_ms.append(duration_ms)
        self.last_ms = duration_ms

    @property
    def slowest_ms(self) -> int:
        """The longest of these durations, 0 without any."""
        return max(tuple(self._durations_ms), default=0)

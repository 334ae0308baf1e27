"""Recovery from a lost quorum: one survivor continues as the only member. Pure functions.

Raft cannot distinguish a majority that is destroyed from one behind a broken cable. So an administrator names the lost
members, and this module checks what it can: none of them is connected, every voter is either connected or named, and no
survivor has a longer log.

Data can be lost if the lost voters acknowledged a write among themselves. With `v` voters, each acknowledged write is
on `v // 2 + 1` of them. If fewer are lost, the longest log of the survivors contains every write (Raft paper, section
5.4.1).

All other survivors must join again under a new id. The survivor's term leaves a gap for terms that the others may have
used without it, so no two entries of the two clusters have the same index and term.
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from typing import Final

import msgspec

from girginosvm.core.log_entries import ConfChange
from girginosvm.raft.conf_state import ConfState
from girginosvm.raft.log.journal_records import EntryId
from girginosvm.raft.status import Status

TERM_GAP: Final = 1000
_LEADER_TIMEOUT_MS: Final = 2000  # longer than an election takes


class RecoveryRequest(msgspec.Struct, frozen=True):
    """An administrator's request. The event log keeps everything but the ids."""

    lost_members: tuple[str, ...]  # ids
    names: tuple[tuple[str, str], ...]  # id and name
    explanation: str
    actor: bytes  # who asked, encoded


class RecoveryView(msgspec.Struct, frozen=True):
    """The cluster as this node sees it."""

    member: str
    voters: frozenset[str]  # after the newest conf change in the log, committed or not
    electable: frozenset[str]  # also the voters, and the observers that were about to vote, before that change
    members: frozenset[str]
    connected: frozenset[str]
    last_entry: EntryId
    halt_reason: str = ""
    has_leader: bool = True

    @property
    def connected_voters(self) -> frozenset[str]:
        """Voters that this node can reach, including itself."""
        return self.voters & (self.connected | {self.member})

    @property
    def majority(self) -> int:
        """The number of voters that have each acknowledged write."""
        return len(self.voters) // 2 + 1


def recovery_view(status: Status) -> RecoveryView:
    """Convert the status into the input of the recovery checks. The status of a single node lists no members."""
    own_id = frozenset({status.member})
    leader_age_ms = status.leader_silent_ms
    has_contact = leader_age_ms is not None and leader_age_ms < _LEADER_TIMEOUT_MS
    return RecoveryView(
        member=status.member,
        voters=frozenset(status.latest_voters) or own_id,
        electable=frozenset(status.electable) or own_id,
        members=frozenset(status.latest_members) or own_id,
        connected=frozenset(status.connected),
        last_entry=EntryId(status.last_index, status.last_term),
        halt_reason=status.halt_reason or status.snapshot_wait_reason,
        has_leader=status.role == "leader" or (bool(status.leader) and has_contact),
    )


class RecoveryRejected(msgspec.Struct, frozen=True):
    """Why this node must not continue alone, and what to do instead."""

    code: str
    reason: str
    hint: str = ""


class RecoveryPlan(msgspec.Struct, frozen=True):
    """This node may continue alone."""

    lost_members: tuple[str, ...]
    rejoin: tuple[str, ...]  # survivors that must join again under a new id
    no_data_lost: bool  # this node certainly has every acknowledged write


def check_recovery(
    view: RecoveryView,
    lost_members: Set[str],
    survivor_logs: Mapping[str, EntryId | None] | None,
    names: Mapping[str, str],
    recovering_members: Set[str] = frozenset(),
) -> RecoveryPlan | RecoveryRejected:
    """Decide whether `view.member` may continue without the lost members.

    `survivor_logs`: the last entry of each reachable survivor, None for one that does not tell it. Without a mapping,
    the logs were compared before. `recovering_members`: survivors that are being recovered themselves.
    """
    if view.halt_reason:
        return RecoveryRejected(
            "recover-halted", f"cannot recover on this node: it has stopped applying changes ({view.halt_reason})"
        )
    if view.member not in view.members | view.voters or view.last_entry.index == 0:
        return RecoveryRejected(
            "recover-no-log",
            "cannot recover on this node: it has no data of the cluster",
            "run the command on another surviving node",
        )
    if len(view.connected_voters) >= view.majority:
        return _quorum_available_error(view)
    return (
        _check_lost_members(view, lost_members, lost_members & (view.connected | frozenset(survivor_logs or ())), names)
        or _check_concurrent_recovery(recovering_members, names)
        or _check_longer_log(view, survivor_logs, names)
        or RecoveryPlan(
            tuple(sorted(lost_members)),
            tuple(sorted((view.members | view.voters) - lost_members - {view.member})),
            len(view.voters - view.connected_voters) < view.majority,
        )
    )


def _check_lost_members(
    view: RecoveryView, lost_members: Set[str], responsive_members: Set[str], names: Mapping[str, str]
) -> RecoveryRejected | None:
    """None of the lost members may respond, and every voter must be either lost or connected."""
    if view.member in lost_members:
        return RecoveryRejected(
            "recover-itself", "--lost-node cannot name this node: it is the one that continues the cluster"
        )
    if responsive_members:
        return RecoveryRejected(
            "recover-answers",
            f"{_format_names(responsive_members, names)} is not lost: it still answers",
            "repair its connection to the other nodes; or switch it off for good, then repeat the command",
        )
    unaccounted = view.electable - lost_members - view.connected - {view.member}
    if unaccounted:
        return RecoveryRejected(
            "recover-unaccounted",
            f"the state of the voting node {_format_names(unaccounted, names)} is unknown: it is unreachable, and may "
            "still run",
            "find out its state; if it is lost for good, name it with --lost-node, too",
        )
    return None


def _check_concurrent_recovery(recovering_members: Set[str], names: Mapping[str, str]) -> RecoveryRejected | None:
    """Only one survivor may be recovered: two would form two clusters."""
    if not recovering_members:
        return None
    return RecoveryRejected(
        "recover-elsewhere",
        f"{_format_names(recovering_members, names)} is being recovered at the same time: that would create two "
        "clusters",
        "wait 30 seconds, and recover on one node only; then let the others join it",
    )


def _format_names(members: Set[str], names: Mapping[str, str]) -> str:
    return ", ".join(sorted(names.get(member, member) for member in members))


def _quorum_available_error(view: RecoveryView) -> RecoveryRejected:
    connected = f"{len(view.connected_voters)} of {len(view.voters)} voting nodes are connected"
    if view.has_leader:
        return RecoveryRejected(
            "recover-needless",
            f"the cluster has a quorum and needs no recovery: {connected}",
            "to remove a node that is lost for good: girginosvm cluster remove NODE --lost",
        )
    return RecoveryRejected(
        "recover-needless",
        f"{connected}, which is enough for a quorum, although there is no leader: a node may hang",
        "run girginosvm status --quorum on those nodes. If they have a leader, this node follows it soon. If a "
        "node does not "
        "answer, restart its Raft service (systemctl restart girginosvm-raft), then repeat the command",
    )


def _check_longer_log(
    view: RecoveryView, survivor_logs: Mapping[str, EntryId | None] | None, names: Mapping[str, str]
) -> RecoveryRejected | None:
    """No other survivor may have a longer log, or one of unknown length."""
    own_term, own_index = view.last_entry.term, view.last_entry.index
    for member, last_entry in sorted((survivor_logs or {}).items()):
        name = names.get(member, member)
        if last_entry is None:
            return RecoveryRejected(
                "recover-unheard",
                f"{name} is running, but does not report the end of its log: it may have newer changes than this node",
                f"check it: girginosvm status --health, on {name}",
            )
        if (last_entry.term, last_entry.index) > (own_term, own_index):
            return RecoveryRejected(
                "recover-elsewhere",
                f"{name} has newer changes (entry {last_entry.index} of term {last_entry.term}) than this node (entry "
                f"{own_index} of term {own_term})",
                f"recover on {name}",
            )
    return None


def sole_member_change(conf_state: ConfState, member: str) -> ConfChange:
    """The conf change that leaves only `member`.

    It is part of the log, because a node that joins later reads the old members from the log and must learn that they
    were removed.
    """
    address = next(other.address for other in conf_state.members if other.id == member)
    return ConfChange("survive", member, address)


def recovery_term(vote_term: int, last_term: int) -> int:
    """The term in which the survivor continues."""
    return max(vote_term, last_term) + TERM_GAP

"""The leader's side of proposals: which batches and conf changes enter the log, and leadership transfers."""

from __future__ import annotations

from collections.abc import Callable, Set
from typing import Final

import msgspec

from girginosvm.core.errors import Conflict, Unavailable
from girginosvm.core.log_entries import ConfChange, Entry
from girginosvm.core.texts.phrases import phrase
from girginosvm.raft.consensus.core import RaftCore
from girginosvm.raft.consensus.proposals import Proposal, ProposalQueue
from girginosvm.raft.log.raft_log import RaftLog
from girginosvm.raft.messages import MAX_ENTRY_BYTES, BatchRejected, ForwardedBatch, Outgoing, TimeoutNow, declined

_TRANSFER_DECLINED: Final = declined(TimeoutNow).message
_MAX_BATCH_BYTES: Final = MAX_ENTRY_BYTES - 64 * 1024  # the other fields of an entry need less than the difference


class LeadershipTransfer(msgspec.Struct):
    """A transfer to `peer` that has not ended. Batches of other nodes wait in `held_batches`."""

    peer: str
    deadline_ms: int
    timeout_now_sent: bool = False
    held_batches: list[tuple[str, ForwardedBatch]] = msgspec.field(default_factory=list)


class LeaderState:
    """What a node needs to know while it is the leader.

    `disconnect(peer, reason)` is called for a peer that sends a batch which no member would send.
    `command_reject_reason` tells why a command cannot be applied, "" if it can.
    """

    def __init__(
        self,
        disconnect: Callable[[str, str], None],
        command_reject_reason: Callable[[bytes], str] = lambda command: "",
    ) -> None:
        self._disconnect = disconnect
        self._command_reject_reason = command_reject_reason
        self._last_batch_of: dict[str, tuple[int, int, int]] = {}  # peer -> term, boot id and batch id
        self._transfer: LeadershipTransfer | None = None
        self._successor, self._offered_ms = "", 0  # the last voter to which `resign` offered leadership, and when
        self._pending_voter_change: Entry | None = None  # applied right before the next tick of the core

    @property
    def is_transferring(self) -> bool:
        """A leadership transfer has not ended. Until then no batch enters the log."""
        return self._transfer is not None

    def start_transfer(self, peer: str, deadline_ms: int) -> list[Outgoing]:
        """Transfer leadership to a voter. Returns rejections of the batches that an earlier transfer held.

        Nothing is proposed until the transfer succeeds or `deadline_ms` passes, because the voter's log must first
        become equal to this one (Raft thesis, section 3.10).
        """
        held_batches = [] if self._transfer is None else self._transfer.held_batches
        self._transfer = LeadershipTransfer(peer, deadline_ms)
        return [rejection for node, batch in held_batches for rejection in _reject(node, batch)]

    def resign(self, core: RaftCore, now_ms: int, interval_ms: int) -> list[Outgoing]:
        """This leader cannot apply entries. Offer leadership to one voter after the other, every `interval_ms`.

        Each of them first gets the entries that it lacks. Without another voter this node steps down, since it can
        serve no client.
        """
        others = sorted(core.voters - {core.leader})
        if not others:
            core.step_down(core.term + 1)
        elif now_ms - self._offered_ms >= interval_ms:
            self._successor = next((voter for voter in others if voter > self._successor), others[0])
            self._offered_ms = now_ms
            return self.start_transfer(self._successor, now_ms + 2 * interval_ms)
        return []

    def on_declined(self, peer: str, message: int) -> None:
        """The voter cannot lead. This node remains the leader."""
        if self._transfer is not None and self._transfer.peer == peer and message == _TRANSFER_DECLINED:
            self._transfer.deadline_ms = 0

    def tick_transfer(self, core: RaftCore, now_ms: int) -> list[Outgoing]:
        """Tell the voter to campaign once its log is equal, or end the transfer and handle the batches that it held."""
        transfer = self._transfer
        if transfer is None:
            return []
        if core.is_leader and now_ms < transfer.deadline_ms:
            transfer.timeout_now_sent = transfer.timeout_now_sent or core.transfer_leadership(transfer.peer)
            return []
        self._transfer = None
        return [
            rejection
            for peer, batch in transfer.held_batches
            for rejection in self.on_forwarded_batch(core, peer, batch)
        ]

    def append_batch(self, core: RaftCore, node: str, batch_id: int, commands: tuple[bytes, ...]) -> None:
        """Propose a batch. It enters the log in the current term or never."""
        core.propose(Entry(0, core.term, 0, node, commands, batch_id))

    def propose_conf_change(
        self,
        core: RaftCore,
        log: RaftLog,
        proposals: ProposalQueue,
        proposal: Proposal,
        change: ConfChange,
        connected: Set[str],
    ) -> None:
        """As leader: propose a conf change, or give the proposal's callback the problem that prevents it."""
        is_ready = (
            core.is_leader and log.term_at(core.commit_index) == core.term and log.conf_index <= core.commit_index
        )
        if not is_ready or proposals.has_conf_change:
            detail = phrase("this node is not the leader, or another change of members is still running")
            proposal.callback(Unavailable("change-pending", detail, retry_after_s=1))
            return
        match_indexes = core.match_indexes()
        lag = {peer: log.last_index - match_indexes.get(peer, 0) for peer in connected}
        reject_reason = log.conf_state.reject_reason(change, leader=core.leader, lag=lag)
        if reject_reason:
            proposal.callback(
                Conflict(
                    "change-refused",
                    phrase(
                        "{kind} {member}: {reject_reason}",
                        kind=change.kind,
                        member=change.member,
                        reject_reason=reject_reason,
                    ),
                )
            )
            return
        if change.kind == "promote" and match_indexes.get(change.member, 0) < log.conf_index:
            # The new voter must know of its nomination before it may be needed for a majority: this leader could fail
            # together with the entry that promotes it.
            detail = phrase("{member} does not know yet that it will vote", member=change.member)
            proposal.callback(Unavailable("change-pending", detail, retry_after_s=1))
            return
        entry = Entry(0, core.term, 0, core.leader, (), proposals.track_conf_change(core.term, proposal), change)
        if change.kind in ("promote", "demote"):
            self._pending_voter_change = entry
        else:
            core.propose(entry)

    def apply_voter_change(self, core: RaftCore) -> None:
        """Propose a pending promotion or demotion. Call right before a tick of the core."""
        entry, self._pending_voter_change = self._pending_voter_change, None
        if entry is not None and core.is_leader:
            core.propose_conf_change(entry)

    def on_forwarded_batch(self, core: RaftCore, peer: str, batch: ForwardedBatch) -> list[Outgoing]:
        """Propose a peer's batch, once and only in the term that it names. Returns the rejection, if any."""
        if self._transfer is not None:
            self._transfer.held_batches.append((peer, batch))
            return []
        if not core.is_leader or batch.term != core.term:
            return _reject(peer, batch)
        last_term, last_boot_id, last_batch_id = self._last_batch_of.get(peer, (0, 0, 0))
        if (last_term, last_boot_id) == (batch.term, batch.boot_id) and batch.batch_id <= last_batch_id:
            return []  # sent again after a lost connection, and already in the log
        if sum(len(command) for command in batch.commands) > _MAX_BATCH_BYTES:
            self._disconnect(peer, "it sent a batch that is too large")
        elif reject_reason := next(filter(None, map(self._command_reject_reason, batch.commands)), ""):
            # In the log this command would stop every member for good.
            self._disconnect(peer, f"it sent a command that this leader cannot apply: {reject_reason}")
        else:
            self._last_batch_of[peer] = (batch.term, batch.boot_id, batch.batch_id)
            self.append_batch(core, peer, batch.batch_id, batch.commands)
        return []


def _reject(peer: str, batch: ForwardedBatch) -> list[Outgoing]:
    """The answer to a batch that is not in the log.

    A repeated batch is not rejected: its first copy may still be committed.
    """
    return [] if batch.retry else [(peer, BatchRejected(batch.batch_id))]

"""Commands that callers of this node propose: the queue, the batches in flight, and the results.

A batch is bound to the term in which it was sent to the leader, which may be this node. All entries of one term precede
all entries of later terms. So when an entry of a later term is applied and the batch was not, the batch is in no log,
and sending it again cannot apply it twice.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from girginosvm.core.errors import Invalid, NoQuorum, OutcomeUnknown, Problem, Unavailable
from girginosvm.core.log_entries import Entry
from girginosvm.core.texts.phrases import phrase
from girginosvm.raft.messages import ForwardedBatch

MAX_BATCH_BYTES: Final = 1024 * 1024
MAX_BATCH_COMMANDS: Final = 1000
MAX_BATCHES_IN_FLIGHT: Final = 2
MAX_PENDING: Final = 10_000
ResultCallback = Callable[[bytes | Problem], None]


class Proposal(msgspec.Struct, frozen=True):
    """A command, and the callback that gets its result."""

    command: bytes
    callback: ResultCallback
    deadline_ms: int = 0  # monotonic; a cluster of one has no deadlines
    sequence: int = 0  # position in the order of arrival


class ProposalBatch(msgspec.Struct, frozen=True):
    """Commands that were sent together to the leader of `term`."""

    batch_id: int
    term: int
    commands: tuple[Proposal, ...]
    may_retry: bool = True  # may be sent to the next leader if it is not in this one's log

    def command_bytes(self) -> tuple[bytes, ...]:
        """The commands as the log stores them."""
        return tuple(proposal.command for proposal in self.commands)

    def to_message(self, *, retry: bool = False) -> ForwardedBatch:
        """The message that carries the batch to a leader on another node."""
        return ForwardedBatch(self.term, self.batch_id >> 32, self.batch_id, self.command_bytes(), retry)


def check_command_size(command: bytes) -> None:
    """Raise `command-too-large` for a command that no batch can carry."""
    if len(command) > MAX_BATCH_BYTES:
        raise Invalid(
            "command-too-large",
            phrase(
                "the request is too large: {count} bytes, at most {max_batch_bytes} are possible",
                count=f"{len(command):,}",
                max_batch_bytes=f"{MAX_BATCH_BYTES:,}",
            ),
        )


def queue_full_error() -> Unavailable:
    """The answer to a command that arrives while `MAX_PENDING` others wait."""
    return Unavailable(
        "too-many-waiting",
        phrase("the node is overloaded: {max_pending} changes are waiting", max_pending=f"{MAX_PENDING:,}"),
        retry_after_s=1,
    )


def take_batch(pending: deque[Proposal], max_commands: int = MAX_BATCH_COMMANDS) -> tuple[Proposal, ...]:
    """Remove the next batch from a queue: up to `max_commands` and `MAX_BATCH_BYTES`, but at least one command."""
    batch: list[Proposal] = []
    size_bytes = 0
    while pending and len(batch) < max_commands:
        size_bytes += len(pending[0].command)
        if batch and size_bytes > MAX_BATCH_BYTES:
            break
        batch.append(pending.popleft())
    return tuple(batch)


class ProposalQueue:
    """Proposals of this node that have no result yet.

    `boot_id` distinguishes this process from earlier ones of the same node; it is part of every batch id.
    """

    def __init__(self, node: str, boot_id: int) -> None:
        self._node = node
        self.boot_id = boot_id
        self._batch_count = 0
        self._proposal_count = 0
        self._pending: deque[Proposal] = deque()
        self._in_flight: dict[int, ProposalBatch] = {}

    def __len__(self) -> int:
        return len(self._pending) + sum(len(batch.commands) for batch in self._in_flight.values())

    @property
    def can_send(self) -> bool:
        """A batch could be sent to a leader now."""
        return bool(self._pending) and len(self._in_flight) < MAX_BATCHES_IN_FLIGHT

    @property
    def has_conf_change(self) -> bool:
        """A conf change that this node proposed as leader is not applied yet."""
        return any(not batch.may_retry for batch in self._in_flight.values())

    def add(self, proposal: Proposal) -> None:
        """Queue a proposal, or answer it at once if too many wait."""
        if len(self._pending) >= MAX_PENDING:
            proposal.callback(queue_full_error())
        else:
            self._proposal_count += 1
            self._pending.append(msgspec.structs.replace(proposal, sequence=self._proposal_count))

    def next_batch(self, term: int) -> ProposalBatch | None:
        """The next batch for the leader of `term`; None if nothing waits or enough batches are in flight."""
        if not self.can_send:
            return None
        batch = ProposalBatch(self._next_batch_id(), term, take_batch(self._pending))
        self._in_flight[batch.batch_id] = batch
        return batch

    def track_conf_change(self, term: int, proposal: Proposal) -> int:
        """Wait for a conf change that this node proposes as leader. Returns the batch id for its entry."""
        batch_id = self._next_batch_id()
        self._in_flight[batch_id] = ProposalBatch(batch_id, term, (proposal,), may_retry=False)
        return batch_id

    def _next_batch_id(self) -> int:
        self._batch_count += 1
        return self.boot_id << 32 | self._batch_count

    def in_flight(self, term: int) -> list[ProposalBatch]:
        """Batches sent to the leader of `term`, oldest first. They are sent again when it reconnects."""
        return [batch for _, batch in sorted(self._in_flight.items()) if batch.term == term]

    def on_rejected(self, batch_id: int) -> None:
        """A batch is in no log. Its commands return to their place in the queue."""
        batch = self._in_flight.pop(batch_id, None)
        if batch is not None and batch.may_retry:
            # A later batch may have returned before this one.
            self._pending = deque(sorted((*batch.commands, *self._pending), key=lambda proposal: proposal.sequence))
        elif batch is not None:
            batch.commands[0].callback(
                Unavailable(
                    "change-lost", phrase("the membership was not changed, because another node became the leader")
                )
            )

    def on_applied(self, entry: Entry, results: Sequence[bytes]) -> None:
        """Give the callers of this entry their results, and queue the batches again that an older term has lost."""
        if entry.node == self._node and (batch := self._in_flight.pop(entry.batch_id, None)) is not None:
            for proposal, result in zip(batch.commands, results or (b"",), strict=True):
                proposal.callback(result)
        for batch_id, batch in sorted(self._in_flight.items(), reverse=True):
            if batch.term < entry.term:
                self.on_rejected(batch_id)

    def on_snapshot_installed(self) -> None:
        """A snapshot replaced entries, and the batches in flight may have been among them."""
        self._fail_unknown(
            list(self._in_flight),
            "this node replaced its database by a copy from another node before the result arrived",
        )

    def expire(self, now_ms: int) -> None:
        """Answer the callers whose deadline has passed."""
        while self._pending and self._pending[0].deadline_ms <= now_ms:
            self._pending.popleft().callback(_no_leader_error())
        late = [batch_id for batch_id, batch in self._in_flight.items() if batch.commands[0].deadline_ms <= now_ms]
        self._fail_unknown(late, "the leader did not answer in time")

    def fail_all(self, problem: Problem, reason: str) -> None:
        """The node stops: pending commands get `problem`, and the outcome of batches in flight is unknown."""
        pending, self._pending = self._pending, deque()
        for proposal in pending:
            proposal.callback(problem)
        self._fail_unknown(list(self._in_flight), reason)

    def _fail_unknown(self, batch_ids: list[int], reason: str) -> None:
        for batch_id in batch_ids:
            for proposal in self._in_flight.pop(batch_id).commands:
                proposal.callback(
                    OutcomeUnknown(
                        "outcome-unknown", phrase("the request may have been applied: {reason}", reason=reason)
                    )
                )


def _no_leader_error() -> NoQuorum:
    hint = phrase(
        "girginosvm status --quorum shows which voting nodes are unreachable: "
        "start them, or repair the network. Only if most of them are lost for good: girginosvm cluster recover"
    )
    detail = phrase("the change was not made: the cluster has no leader")
    return NoQuorum("no-leader", detail, hint=hint, retry_after_s=1)


async def await_result(submit: Callable[[ResultCallback], None]) -> bytes:
    """Call `submit` with a callback, and wait for the result that the callback gets. Raises it if it is a problem."""
    future: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()

    def on_result(result: bytes | Problem) -> None:
        if future.done():  # the caller was cancelled
            return
        if isinstance(result, Problem):
            future.set_exception(result)
        else:
            future.set_result(result)

    submit(on_result)
    return await future

"""The Raft process's part of ``cluster recover``: makes this node the only member of its cluster, crash-safe.

1. Write the plan to ``raft/recover``. From then on this node continues alone.
2. Change the journal in one flush: a higher term, an entry that removes the other members, and this node as the only
   member.
3. Apply everything that the journal has: no other node could know better.
4. Record in the event history who was lost, who decided it, and why. This is the first entry of the recovered cluster.
5. Delete ``raft/recover``.

Each step checks whether it was done already, so the next start completes an interrupted recovery.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core import codec
from girginosvm.core.access import Actor
from girginosvm.core.clock import Clock, RandomSource, new_request_id
from girginosvm.core.codec import Envelope
from girginosvm.core.errors import HostError, SafetyCheckFailed, problem_from_body
from girginosvm.core.failpoints import failpoint
from girginosvm.core.log_entries import Entry
from girginosvm.core.logger import Logger
from girginosvm.core.parsing.units import MIB, format_size
from girginosvm.core.system import durable_files, path_checks
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster.commands import RecordRecovery
from girginosvm.features.administration.cluster.responses import LostMember
from girginosvm.raft.conf_state import ConfState
from girginosvm.raft.consensus import recovery
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.log.journal_records import HardState
from girginosvm.raft.log.raft_log import ConfHistory, conf_state_of
from girginosvm.raft.status import Status

_PLAN_FILE: Final = "recover"
_MIN_FREE_BYTES: Final = 24 * MIB  # a segment of the journal is 16 MiB
_MAX_REASON_LENGTH: Final = 200


class RecoveryPlan(
    msgspec.Struct, frozen=True, rename={"lost_members": "gone", "reason": "words", "request_id": "request"}
):
    """What was decided, as stored in ``raft/recover``. ``request_id`` is that of the entry that records it."""

    member: str
    lost_members: tuple[LostMember, ...]
    rejoin: tuple[LostMember, ...]
    last_index: int
    last_term: int
    reason: str
    actor: Actor
    request_id: str


def save_plan(
    directory: Path, status: Status, request: recovery.RecoveryRequest, clock: Clock, random_source: RandomSource
) -> None:
    """Write the plan that this node continues alone.

    Repeats the checks, as the status may have changed since the user saw it. Raises SafetyCheckFailed ``recover-...``
    or HostError ``disk-full``; then nothing is changed.
    """
    _check_free_space(directory, directory.parent / "db")
    names = dict(request.names)
    verdict = recovery.check_recovery(recovery.recovery_view(status), frozenset(request.lost_members), None, names)
    if isinstance(verdict, recovery.RecoveryRejected):
        raise SafetyCheckFailed(verdict.code, verdict.reason, hint=verdict.hint)

    def with_names(members: tuple[str, ...]) -> tuple[LostMember, ...]:
        return tuple(LostMember(member, names.get(member, member)) for member in members)

    plan = RecoveryPlan(
        member=status.member,
        lost_members=with_names(verdict.lost_members),
        rejoin=with_names(verdict.rejoin),
        last_index=status.last_index,
        last_term=status.last_term,
        reason=request.explanation,
        actor=msgspec.msgpack.decode(request.actor, type=Actor),
        request_id=new_request_id(clock, random_source, not_before_ms=status.last_entry_timestamp_ms),
    )
    path = directory / _PLAN_FILE
    try:
        durable_files.replace_file(path, msgspec.json.encode(plan), failpoint_name="recover.written")
    except OSError as error:
        raise HostError(
            "recover-unwritten", phrase("cannot write {path}: {reason}", path=path, reason=error)
        ) from error


def _check_free_space(*directories: Path) -> None:
    """Check that there is space for the later steps, too.

    If one of them failed, the node would belong to neither the old nor the recovered cluster until a user frees space.
    """
    for directory in directories:
        if not path_checks.is_dir(directory):
            continue
        filesystem = os.statvfs(directory)
        free_bytes = filesystem.f_bavail * filesystem.f_frsize
        if free_bytes < _MIN_FREE_BYTES:
            free, needed = format_size(free_bytes), format_size(_MIN_FREE_BYTES)
            detail = phrase(
                "the recovery was not started: {directory} has {free} free, and {needed} are needed",
                directory=directory,
                free=free,
                needed=needed,
            )
            raise HostError("disk-full", detail)


def load_plan(directory: Path, member: str) -> RecoveryPlan | None:
    """Load the plan of an unfinished recovery of this ``member``; None if there is none."""
    path = directory / _PLAN_FILE
    try:
        plan = msgspec.json.decode(path.read_bytes(), type=RecoveryPlan)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.MsgspecError) as error:
        raise HostError("recover-unwritten", phrase("cannot read {path}: {reason}", path=path, reason=error)) from error
    if plan.member != member:
        raise HostError(
            "recover-unwritten",
            phrase(
                "{path} belongs to member {member}, and this node is {other_member}",
                path=path,
                member=plan.member,
                other_member=member,
            ),
        )
    return plan


def rewrite_journal(
    journal: Journal, conf_state: ConfState, plan: RecoveryPlan, log: Logger, *, log_time_ms: int
) -> ConfState:
    """Make this node the only member in the journal, and return the new conf state.

    Everything is written in one flush, so that a crash leaves the old members or the new ones. A higher term or an
    additional entry, which a crash may leave as well, do no harm. ``log_time_ms`` is the database's timestamp.
    """
    change = recovery.sole_member_change(conf_state, plan.member)
    new_conf_state = conf_state.with_change(change)
    if conf_state_of(journal) == new_conf_state:
        return new_conf_state
    term = recovery.recovery_term(journal.hard_state.term, journal.last_term)
    timestamp_ms = max([log_time_ms, *(entry.timestamp_ms for entry in journal.recovered_entries[-1:])])
    entry = Entry(journal.last_index + 1, term, timestamp_ms, plan.member, (), change=change)
    failpoint("recover.journal:before")
    try:
        journal.save_hard_state(HardState(term, plan.member))
        journal.append(entry)
        journal.save_conf_history(msgspec.msgpack.encode(ConfHistory(((entry.index, new_conf_state),))))
        journal.flush()
    except OSError as error:
        raise HostError(
            "journal-faulty", phrase("cannot write the new members to the Raft log: {reason}", reason=error)
        ) from error
    failpoint("recover.journal:after")
    journal.recovered_entries.append(entry)  # as if it had been there when the journal was opened
    log.warning("raft.recovers", term=term, index=entry.index, without=[member.name for member in plan.lost_members])
    return new_conf_state


async def record_event(
    directory: Path,
    plan: RecoveryPlan,
    propose: Callable[[bytes], Awaitable[bytes]],
    clock: Clock,
    random_source: RandomSource,
    *,
    log_time_ms: int,
) -> None:
    """Record the recovery in the log, once, and delete the plan. After a problem the next start tries again."""
    body = codec.encode(
        RecordRecovery(
            member=plan.member,
            recovery=plan.request_id,
            gone=plan.lost_members,
            rejoin=plan.rejoin,
            last_index=plan.last_index,
            last_term=plan.last_term,
            proof=plan.reason,
        )
    )
    # The plan's request id is rejected as stale if the node was off for a day in between. Then use a new one.
    request_ids = (plan.request_id, new_request_id(clock, random_source, not_before_ms=log_time_ms))
    for request_id in request_ids:
        envelope = Envelope(
            request_id,
            plan.actor,
            plan.reason[:_MAX_REASON_LENGTH],
            RecordRecovery.action.name,
            RecordRecovery.action.version,
            msgspec.Raw(body),
        )
        outcome = codec.decode_outcome(await propose(codec.encode(envelope)))
        if outcome.problem is None:
            break
        if outcome.problem.code != "stale-request" or request_id == request_ids[-1]:
            raise problem_from_body(outcome.problem)
    failpoint("recover.recorded:before")
    (directory / _PLAN_FILE).unlink()
    durable_files.fsync_path(directory)
    failpoint("recover.recorded:after")

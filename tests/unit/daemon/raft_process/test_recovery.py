"""Forced recovery: an interruption at any step leaves the old cluster or the recovered one."""

from __future__ import annotations

import os
import random
from pathlib import Path

import msgspec
import pytest

from girginosvm.core import codec
from girginosvm.core.access import Actor, Role
from girginosvm.core.clock import SystemClock, SystemRandomSource
from girginosvm.core.codec import Outcome
from girginosvm.core.errors import HostError, PreconditionFailed, Problem, SafetyCheckFailed, Unavailable
from girginosvm.core.log_entries import ConfChange, Entry
from girginosvm.core.logger import Logger
from girginosvm.daemon.raft_process import recovery
from girginosvm.features.administration.cluster.commands import RecordRecovery
from girginosvm.features.administration.cluster.responses import LostMember
from girginosvm.raft.conf_state import ConfState, Member
from girginosvm.raft.consensus.recovery import RecoveryRequest, sole_member_change
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.log.journal_records import HardState
from girginosvm.raft.log.raft_log import ConfHistory, RaftLog, conf_state_of
from girginosvm.raft.status import Status
from tests.support.power_loss_disk import PowerLossDisk

CLOCK, RANDOM_SOURCE, LOG = SystemClock(), SystemRandomSource(), Logger(level="error")
ROOT_USER = Actor("local", "local", "root", Role.ADMIN, "local")
OLD_CONF_STATE = ConfState((Member("n1", "192.0.2.1:1995", voter=True), Member("n2", "192.0.2.2:1995", voter=True)))
NEW_CONF_STATE = OLD_CONF_STATE.with_change(sole_member_change(OLD_CONF_STATE, "n1"))
STATUS = Status(
    "n1",
    3,
    4,
    6,
    1,
    0,
    "",
    1000,
    role="follower",
    latest_voters=("n1", "n2"),
    latest_members=("n1", "n2"),
    electable=("n1", "n2"),
    last_term=3,
    last_entry_timestamp_ms=2000,
)
REQUEST = RecoveryRequest(
    ("n2",), (("n1", "h1"), ("n2", "h2")), "h2 burnt; ticket 4711", msgspec.msgpack.encode(ROOT_USER)
)


def save_and_load_plan(directory: Path) -> recovery.RecoveryPlan:
    recovery.save_plan(directory, STATUS, REQUEST, CLOCK, RANDOM_SOURCE)
    plan = recovery.load_plan(directory, "n1")
    assert plan is not None
    return plan


def create_journal(disk: PowerLossDisk, *tail: Entry) -> Journal:
    """Create a journal of two voters with six entries and ``tail``. The last entry may not be committed."""
    journal = Journal(disk, segment_bytes=8192, keep_payloads=True)
    journal.save_hard_state(HardState(3, "n2"))
    journal.save_conf_history(msgspec.msgpack.encode(ConfHistory(((0, OLD_CONF_STATE),))))
    for index in range(1, 7):
        journal.append(Entry(index, 3, 1000 + index, "n2", (b"x" * 100,)))
    for entry in tail:
        journal.append(entry)
    journal.flush()
    return journal


def reopen_after_power_loss(disk: PowerLossDisk, seed: int = 0) -> tuple[PowerLossDisk, Journal]:
    disk = disk.lose_power(random.Random(seed))
    return disk, Journal(disk, segment_bytes=8192, keep_payloads=True)


def test_saved_plan_is_loaded_completely(tmp_path: Path) -> None:
    plan = save_and_load_plan(tmp_path)
    assert (plan.member, plan.lost_members, plan.rejoin) == ("n1", (LostMember("n2", "h2"),), ())
    assert (plan.last_index, plan.last_term, plan.reason, plan.actor) == (6, 3, REQUEST.explanation, ROOT_USER)


def test_plan_is_rejected_if_the_status_has_changed(tmp_path: Path) -> None:
    reconnected = msgspec.structs.replace(STATUS, connected=("n2",))
    with pytest.raises(SafetyCheckFailed) as caught:
        recovery.save_plan(tmp_path, reconnected, REQUEST, CLOCK, RANDOM_SOURCE)
    assert caught.value.code == "recover-needless"
    assert list(tmp_path.iterdir()) == []


def test_single_node_cannot_be_recovered(tmp_path: Path) -> None:
    single_node = msgspec.structs.replace(STATUS, role="leader", latest_voters=(), latest_members=(), electable=())
    with pytest.raises(SafetyCheckFailed, match="1 of 1 voting nodes are connected"):
        recovery.save_plan(tmp_path, single_node, REQUEST, CLOCK, RANDOM_SOURCE)


def test_write_error_is_reported(tmp_path: Path) -> None:
    with pytest.raises(HostError) as caught:
        recovery.save_plan(tmp_path / "nowhere", STATUS, REQUEST, CLOCK, RANDOM_SOURCE)
    assert caught.value.code == "recover-unwritten"


def test_damaged_or_foreign_plan_is_rejected(tmp_path: Path) -> None:
    assert recovery.load_plan(tmp_path, "n1") is None
    save_and_load_plan(tmp_path)
    with pytest.raises(HostError, match="belongs to member n1"):
        recovery.load_plan(tmp_path, "n9")
    (tmp_path / "recover").write_bytes(b"{")
    with pytest.raises(HostError, match="cannot read"):
        recovery.load_plan(tmp_path, "n1")


def test_rewritten_journal_keeps_entries_with_one_member_and_higher_term(tmp_path: Path) -> None:
    disk = PowerLossDisk()
    create_journal(disk)
    disk, journal = reopen_after_power_loss(disk)
    conf_state = recovery.rewrite_journal(journal, OLD_CONF_STATE, save_and_load_plan(tmp_path), LOG, log_time_ms=0)
    assert conf_state == NEW_CONF_STATE
    _, journal = reopen_after_power_loss(disk)
    assert conf_state_of(journal) == NEW_CONF_STATE
    assert (journal.hard_state, journal.last_index, journal.last_term) == (HardState(1003, "n1"), 7, 1003)
    assert [entry.index for entry in journal.recovered_entries] == [1, 2, 3, 4, 5, 6, 7]
    assert (journal.recovered_entries[-1].timestamp_ms, journal.recovered_entries[-1].commands) == (1006, ())


def test_recovery_entry_is_found_at_once_and_after_a_restart(tmp_path: Path) -> None:
    disk = PowerLossDisk()
    journal = create_journal(disk)
    recovery.rewrite_journal(journal, OLD_CONF_STATE, save_and_load_plan(tmp_path), LOG, log_time_ms=5000)
    assert reopen_after_power_loss(disk)[1].recovered_entries[-1:] == journal.recovered_entries[-1:]
    assert journal.recovered_entries[-1].timestamp_ms == 5000


def test_new_member_derives_the_members_from_the_whole_log(tmp_path: Path) -> None:
    """Start with the members at its admission, and read older changes on the way."""
    disk = PowerLossDisk()
    changes = [ConfChange("add", "n3", "192.0.2.3:1995"), ConfChange("nominate", "n3"), ConfChange("promote", "n3")]
    tail = [Entry(7 + at, 3, 1007, "n2", (), change=change) for at, change in enumerate(changes)]
    recovery.rewrite_journal(
        create_journal(disk, *tail), OLD_CONF_STATE, save_and_load_plan(tmp_path), LOG, log_time_ms=0
    )
    disk, journal = reopen_after_power_loss(disk)
    journal.append(Entry(11, 1003, 1008, "n1", (), change=ConfChange("add", "n9", "192.0.2.9:1995")))
    journal.flush()
    _, journal = reopen_after_power_loss(disk)
    journal.conf_history = b""  # a new member gets the entries, but not the conf history of its leader
    log = RaftLog.from_journal(journal, node="n9", next_timestamp=lambda: 0, conf_state=OLD_CONF_STATE)
    assert log.conf_state.member_ids == {"n1", "n9"}
    assert log.conf_state.voters == {"n1"}


def test_rewriting_the_journal_twice_changes_nothing(tmp_path: Path) -> None:
    disk, plan = PowerLossDisk(), save_and_load_plan(tmp_path)
    recovery.rewrite_journal(create_journal(disk), OLD_CONF_STATE, plan, LOG, log_time_ms=0)
    disk, journal = reopen_after_power_loss(disk)
    recovery.rewrite_journal(journal, NEW_CONF_STATE, plan, LOG, log_time_ms=0)
    assert reopen_after_power_loss(disk)[1].hard_state == HardState(1003, "n1")


class PowerLoss(Exception):
    """Raised where the power fails."""


@pytest.mark.parametrize("seed", range(40))
def test_power_loss_during_rewrite_leaves_old_or_new_members(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    disk, plan = PowerLossDisk(), save_and_load_plan(tmp_path)
    journal = create_journal(disk)

    def flush(name: str) -> None:
        raise PowerLoss

    monkeypatch.setattr(disk, "flush", flush)
    with pytest.raises(PowerLoss):
        recovery.rewrite_journal(journal, OLD_CONF_STATE, plan, LOG, log_time_ms=0)
    disk, journal = reopen_after_power_loss(disk, seed)
    conf_state = conf_state_of(journal)
    assert conf_state in (OLD_CONF_STATE, NEW_CONF_STATE)
    assert journal.hard_state in (HardState(3, "n2"), HardState(1003, "n1"))
    # Never the only member in a term that others may use.
    assert conf_state == OLD_CONF_STATE or journal.hard_state == HardState(1003, "n1")
    assert journal.last_index in (6, 7)
    recovery.rewrite_journal(journal, conf_state or OLD_CONF_STATE, plan, LOG, log_time_ms=0)
    _, journal = reopen_after_power_loss(disk, seed)
    assert conf_state_of(journal) == NEW_CONF_STATE
    assert journal.last_index in (7, 8)  # an entry without the rest is written again
    assert RaftLog.from_journal(journal, node="n1", next_timestamp=lambda: 0).conf_state == NEW_CONF_STATE


def test_conf_change_at_the_end_of_the_log_has_no_effect(tmp_path: Path) -> None:
    disk = PowerLossDisk()
    change = Entry(7, 3, 1007, "n2", (), change=ConfChange("add", "n3", "192.0.2.3:1995"))
    recovery.rewrite_journal(
        create_journal(disk, change), OLD_CONF_STATE, save_and_load_plan(tmp_path), LOG, log_time_ms=0
    )
    _, journal = reopen_after_power_loss(disk)
    assert RaftLog.from_journal(journal, node="n1", next_timestamp=lambda: 0).conf_state == NEW_CONF_STATE


class FakeLog:
    """Returns the given outcomes in order, and keeps the proposed commands."""

    def __init__(self, *outcomes: Outcome | Problem) -> None:
        self._outcomes = list(outcomes)
        self.proposed: list[codec.Envelope] = []

    async def propose(self, command: bytes) -> bytes:
        self.proposed.append(codec.decode_envelope(command))
        outcome = self._outcomes.pop(0)
        if isinstance(outcome, Problem):
            raise outcome
        return codec.encode(outcome)


async def record_event(directory: Path, log: FakeLog) -> None:
    plan = recovery.load_plan(directory, "n1")
    assert plan is not None
    await recovery.record_event(directory, plan, log.propose, CLOCK, RANDOM_SOURCE, log_time_ms=0)


async def test_event_names_the_user_and_the_plan_is_deleted(tmp_path: Path) -> None:
    plan, log = save_and_load_plan(tmp_path), FakeLog(Outcome(7, value=b"\xc0"))
    await record_event(tmp_path, log)
    (envelope,) = log.proposed
    assert (envelope.request_id, envelope.actor, envelope.reason, envelope.name) == (
        plan.request_id,
        ROOT_USER,
        REQUEST.explanation,
        "RecordRecovery",
    )
    body = msgspec.msgpack.decode(envelope.body, type=RecordRecovery)
    assert (body.member, body.gone, body.proof, body.last_index) == ("n1", plan.lost_members, REQUEST.explanation, 6)
    assert os.listdir(tmp_path) == []


async def test_stale_request_id_is_replaced(tmp_path: Path) -> None:
    plan = save_and_load_plan(tmp_path)
    log = FakeLog(Outcome(7, problem=PreconditionFailed("stale-request", "old").body()), Outcome(8, value=b"\xc0"))
    await record_event(tmp_path, log)
    first, second = log.proposed
    assert first.request_id == plan.request_id != second.request_id
    assert msgspec.msgpack.decode(second.body, type=RecordRecovery).recovery == plan.request_id
    assert os.listdir(tmp_path) == []


@pytest.mark.parametrize(
    "failure", [Unavailable("journal-full", "full"), Outcome(7, problem=Unavailable("x", "y").body())]
)
async def test_failed_event_keeps_the_plan_for_the_next_start(tmp_path: Path, failure: Outcome | Problem) -> None:
    save_and_load_plan(tmp_path)
    with pytest.raises(Unavailable):
        await record_event(tmp_path, FakeLog(failure))
    assert os.listdir(tmp_path) == ["recover"]

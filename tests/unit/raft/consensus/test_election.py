"""The election timeout and pre-votes."""

from __future__ import annotations

import pytest

from girginosvm.core.clock import SystemRandomSource
from girginosvm.raft.consensus.core import Timeouts
from girginosvm.raft.consensus.election import MAX_RANK_DELAY_MS, ElectionTimer
from girginosvm.raft.log.journal_records import EntryId


@pytest.fixture
def timer() -> ElectionTimer:
    return ElectionTimer(Timeouts(), SystemRandomSource(), 0)


def test_rank_delays_a_campaign_but_never_prevents_it(timer: ElectionTimer) -> None:
    timer.set_rank(10**9)
    timer.on_leader_message(0)
    assert timer.deadline_ms <= 800 + MAX_RANK_DELAY_MS
    assert timer.tick(800 + MAX_RANK_DELAY_MS, only_voter=False).kind == "pre-vote"


def test_campaign_needs_a_majority_of_one_round(timer: ElectionTimer) -> None:
    """Requests of one round share their nonce, since an answer may arrive after the next request."""
    old_nonce = timer.tick(900, only_voter=False).nonce
    assert timer.tick(1000, only_voter=False).nonce == old_nonce
    new_nonce = timer.tick(1300, only_voter=False).nonce
    assert [timer.on_pre_vote(1300, peer, old_nonce, voters=5).kind for peer in ("n2", "n3", "n4")] == ["wait"] * 3
    assert [timer.on_pre_vote(1300, peer, new_nonce, voters=5).kind for peer in ("n2", "n2", "n3")] == [
        "wait",
        "wait",
        "campaign",
    ]
    assert timer.on_pre_vote(1300, "n4", new_nonce, voters=5).kind == "wait"


def test_node_yields_only_once_for_each_election(timer: ElectionTimer) -> None:
    nonce = timer.tick(900, only_voter=False).nonce
    timer.yield_to_candidate(900)
    assert [timer.on_pre_vote(900, peer, nonce, voters=3).kind for peer in ("n2", "n3")] == ["wait"] * 2
    nonce = timer.tick(1300, only_voter=False).nonce
    timer.yield_to_candidate(1300)  # the other candidate may never get enough votes
    assert timer.on_pre_vote(1300, "n2", nonce, voters=3).kind == "campaign"


def test_node_that_has_voted_grants_no_pre_vote(timer: ElectionTimer) -> None:
    last_entry_id = EntryId(5, 1)
    timer.on_campaign(1000, flush_ms=500)
    assert timer.vote_reject_reason(2399, last_entry_id, last_entry_id) == "an election is under way"
    assert timer.vote_reject_reason(2400, last_entry_id, last_entry_id) == ""
    assert timer.deadline_ms >= 2400


def test_connection_reset_starts_pre_votes_earlier(timer: ElectionTimer) -> None:
    timer.on_leader_message(1000)
    assert timer.leader_alive(1100)
    timer.on_leader_connection_reset(1100)
    assert not timer.leader_alive(1100)
    assert timer.tick(1150, only_voter=False).kind == "pre-vote"


def test_member_that_has_stalled_and_reads_slowly_catches_up_with_the_requests(timer: ElectionTimer) -> None:
    """It needs 90 ms for a message, which is enough for the heartbeats of a leader."""
    answers, busy_until_ms, decisions = {}, 2000, set()
    for now_ms in range(30_000):
        if (request := timer.tick(now_ms, only_voter=False)).kind == "pre-vote":
            busy_until_ms = max(busy_until_ms, now_ms) + 90
            answers[busy_until_ms] = request.nonce
        if now_ms in answers:
            decisions.add(timer.on_pre_vote(now_ms, "n2", answers[now_ms], voters=3).kind)
    assert "campaign" in decisions

"""The choice of voters: their number, their failure domains, and the replacement of unreachable ones."""

from __future__ import annotations

import random
from collections import Counter

import pytest
from msgspec.structs import replace

from girginosvm.core.log_entries import ConfChange
from girginosvm.features.cluster.membership.voters import (
    Demote,
    Nominate,
    Promote,
    VoterCandidate,
    VoterChange,
    next_voter_change,
    target_voter_count,
)
from girginosvm.raft.conf_state import ConfState, Member

Candidates = tuple[VoterCandidate, ...]


def create_candidates(count: int, *, voters: int = 1) -> Candidates:
    return tuple(VoterCandidate(f"m{n}", f"n{n}", is_voter=n < voters) for n in range(count))


def change(candidate: VoterCandidate, **fields: object) -> VoterCandidate:
    return replace(candidate, **fields)


def apply_change(candidates: Candidates, step: VoterChange) -> Candidates:
    flags = {"is_voter": isinstance(step, Promote), "is_nominated": isinstance(step, Nominate)}
    return tuple(change(candidate, **flags) if candidate.id == step.member else candidate for candidate in candidates)


def voter_ids(candidates: Candidates) -> set[str]:
    return {candidate.id for candidate in candidates if candidate.is_voter}


def reject_reason(candidates: Candidates, step: VoterChange, leader: str) -> str:
    """Why Raft would reject the change; empty if it would not."""
    conf_state = ConfState(
        tuple(Member(candidate.id, "", candidate.is_voter, candidate.is_nominated) for candidate in candidates)
    )
    lag = {candidate.id: 0 for candidate in candidates if candidate.is_ready}
    return conf_state.reject_reason(ConfChange(type(step).__name__.lower(), step.member), leader=leader, lag=lag)


def run_to_end(candidates: Candidates, leader: str = "m0") -> tuple[Candidates, list[VoterChange]]:
    """Apply the leader's changes until there is none."""
    steps: list[VoterChange] = []
    while (step := next_voter_change(candidates, leader=leader)) is not None:
        assert reject_reason(candidates, step, leader) == ""
        steps.append(step)
        candidates = apply_change(candidates, step)
        assert len(steps) < 60, steps[-6:]
    return candidates, steps


@pytest.mark.parametrize(("members", "voters"), [(1, 1), (2, 2), (3, 3), (4, 3), (5, 5), (6, 5), (7, 5), (60, 5)])
def test_voter_count_reaches_target_when_growing_and_shrinking(members: int, voters: int) -> None:
    assert target_voter_count(members) == voters
    grown, _ = run_to_end(create_candidates(members))
    assert len(voter_ids(grown)) == voters
    shrunk, _ = run_to_end(create_candidates(members, voters=members))
    assert len(voter_ids(shrunk)) == voters
    assert "m0" in voter_ids(shrunk)


def test_fourth_member_votes_only_when_fifth_is_ready() -> None:
    five = create_candidates(5, voters=3)
    assert next_voter_change((*five[:4], change(five[4], is_ready=False)), leader="m0") is None
    assert next_voter_change(five, leader="m0") == Nominate("m3", "5 of 5 members should vote, and 3 do")
    four_voters = (*(change(candidate, is_voter=True) for candidate in five[:4]), change(five[4], is_ready=False))
    assert next_voter_change(four_voters, leader="m0") == Demote("m3", "4 members vote, and 3 are enough")


def test_surplus_voter_that_is_unreachable_is_demoted_first() -> None:
    four = create_candidates(4, voters=4)
    one_unreachable = (four[0], change(four[1], is_ready=False), *four[2:])
    assert next_voter_change(one_unreachable, leader="m0") == Demote("m1", "4 members vote, and 3 are enough")


def test_voters_are_spread_over_failure_domains_that_are_set_later() -> None:
    racks = tuple(change(candidate, domain=f"rack{n // 3}") for n, candidate in enumerate(create_candidates(9)))
    spread, _ = run_to_end(racks)
    assert sorted(Counter(candidate.domain for candidate in spread if candidate.is_voter).values()) == [1, 2, 2]
    four = create_candidates(4, voters=3)
    crowded = tuple(change(candidate, domain="a" if n < 3 else "b") for n, candidate in enumerate(four))
    assert next_voter_change(crowded, leader="m0") == Nominate("m3", "3 voters share domain a")
    rebalanced, steps = run_to_end(crowded)
    assert voter_ids(rebalanced) == {"m0", "m1", "m3"}
    assert [type(step) for step in steps] == [Nominate, Promote, Demote]


def test_member_without_failure_domain_shares_none() -> None:
    unknown = create_candidates(4, voters=3)
    assert next_voter_change((*unknown[:3], change(unknown[3], domain="a")), leader="m0") is None


def test_lost_voter_is_replaced_before_it_is_demoted() -> None:
    four = create_candidates(4, voters=3)
    one_lost = (*four[:2], change(four[2], is_lost=True, is_ready=False), four[3])
    candidates, steps = run_to_end(one_lost)
    assert voter_ids(candidates) == {"m0", "m1", "m3"}
    assert [type(step) for step in steps] == [Nominate, Promote, Demote]
    assert steps[-1] == Demote("m2", "n2 was unreachable for 10 minutes; 3 others vote")


@pytest.mark.parametrize("count", [2, 3])
def test_lost_voter_without_replacement_keeps_its_vote(count: int) -> None:
    candidates = create_candidates(count, voters=count)
    one_lost = (*candidates[:-1], change(candidates[-1], is_lost=True, is_ready=False))
    assert next_voter_change(one_lost, leader="m0") is None


def test_two_lost_voters_of_five_are_demoted_and_promoted_when_they_return() -> None:
    five = create_candidates(5, voters=5)
    two_lost = (*five[:3], *(change(candidate, is_lost=True, is_ready=False) for candidate in five[3:]))
    reduced, _ = run_to_end(two_lost)
    assert voter_ids(reduced) == {"m0", "m1", "m2"}
    returned, _ = run_to_end(tuple(change(candidate, is_lost=False, is_ready=True) for candidate in reduced))
    assert len(voter_ids(returned)) == 5


@pytest.mark.parametrize("seed", range(300))
def test_voter_changes_in_random_order_are_accepted_and_keep_enough_voters(seed: int) -> None:
    rng = random.Random(seed)

    def disturb(candidate: VoterCandidate) -> VoterCandidate:
        if candidate.id == leader or rng.random() < 0.6:
            return candidate
        if rng.random() < 0.7:
            return change(candidate, is_ready=rng.random() < 0.7, is_lost=False, domain=rng.choice("abc"))
        return change(candidate, is_ready=False, is_lost=True)

    candidates = create_candidates(rng.randint(1, 8), voters=1)
    leader = "m0"
    for _ in range(30):
        candidates = tuple(disturb(candidate) for candidate in candidates)
        before = voter_ids(candidates)
        step = next_voter_change(candidates, leader=leader)
        if step is not None:
            assert reject_reason(candidates, step, leader) == ""
            candidates = apply_change(candidates, step)
        after = voter_ids(candidates)
        assert len(after ^ before) <= 1
        available = {candidate.id for candidate in candidates if candidate.is_voter and not candidate.is_lost}
        if isinstance(step, Demote):
            assert step.member != leader
            assert len(available) >= 3 or (
                len(after) < len(before) and len(before) > target_voter_count(len(candidates))
            )
        leader = rng.choice(
            sorted(
                candidate.id
                for candidate in candidates
                if candidate.is_voter and (candidate.is_ready or candidate.id == leader)
            )
        )
    recovered, _ = run_to_end(
        tuple(change(candidate, is_ready=True, is_lost=False) for candidate in candidates), leader
    )
    assert len(voter_ids(recovered)) == target_voter_count(len(recovered))

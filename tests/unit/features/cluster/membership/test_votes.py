"""Whether the cluster keeps its quorum when one more node fails."""

import pytest

from girginosvm.features.cluster.membership.votes import ReportVoters, count_votes
from girginosvm.features.cluster.node.commands import ReportReachability
from tests.support.member_records import add_member


def member(digit):
    return f"{digit * 8}-2222-7333-8444-555555555555"


@pytest.mark.parametrize(
    ("members", "voters", "away", "has_spare"),
    [
        ("12", "12", "", False),
        ("123", "123", "", True),
        ("123", "123", "3", False),
        ("1234", "123", "3", False),
        ("1234", "123", "4", True),
        ("1234", "124", "3", True),  # the vote has moved
        ("1234", "1234", "", True),  # during a change
        ("1234", "1234", "3", False),
        ("12345", "12345", "5", True),
        ("12345", "12345", "45", False),
        ("1234567", "12345", "567", True),
        ("124", "123", "", False),  # a voter was removed
        # Without a report, as below feature level 3.
        ("123", "", "", True),
        ("1234", "", "4", False),
        ("12345", "", "5", True),
        ("12345", "", "45", False),
    ],
)
def test_reachable_votes_are_counted_against_the_majority(engine, members, voters, away, has_spare):
    engine.furnish()
    for digit in members:
        add_member(engine, member(digit), f"node{digit}")
    engine.run(ReportVoters(voters=tuple(map(member, voters))))
    for digit in away:
        engine.run(ReportReachability(node=member(digit), away=True))
    assert count_votes(engine.reader).has_spare == has_spare

"""The answer of `status`, and that it agrees with the answer of `quorum`."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from girginosvm.daemon.cluster.quorum import build_quorum
from girginosvm.daemon.cluster.status import ReleaseOverview, build_membership
from girginosvm.raft.status import Status
from tests.support.cluster_status import ADDRESSES, FOLLOWER, ISOLATED, LEADER, ROWS, SINGLE_NODE, snapshot

NO_RELEASES = ReleaseOverview(1, (), 0)


def test_membership_reports_drained_node_that_still_votes() -> None:
    rows = (ROWS[0], replace(ROWS[1], drained=True), ROWS[2])
    membership = build_membership(snapshot(LEADER, rows=rows), NO_RELEASES, removed=False)
    assert membership.problems == [
        "n2 is drained, but keeps its vote until the other voting nodes have a quorum without it"
    ]
    demoted = replace(LEADER, voters=("id-n1", "id-n3"))
    assert build_membership(snapshot(demoted, rows=rows), NO_RELEASES, removed=False).problems == []


def test_membership_reports_level_reason_as_text_and_as_message() -> None:
    membership = build_membership(snapshot(LEADER), NO_RELEASES, removed=False)
    assert membership.level_reason == membership.level_said.text
    assert membership.level_said.code == "level.newest"


def test_membership_shows_lag_on_the_leader_only() -> None:
    def lag(status: Status) -> list[int | None]:
        return [member.lag for member in build_membership(snapshot(status), NO_RELEASES, removed=False).members]

    assert lag(replace(LEADER, role="follower", leader="id-n2", lag={})) == [None] * 3
    assert lag(LEADER) == [0, 0, 7]


def test_membership_marks_vm_states_of_unreachable_nodes_as_outdated() -> None:
    def is_current(status: Status, unreachable: frozenset[str] = frozenset()) -> list[bool]:
        releases = ReleaseOverview(1, (), 0, unreachable)
        return [member.heard for member in build_membership(snapshot(status), releases, removed=False).members]

    assert is_current(LEADER) == [True, True, True]
    assert is_current(LEADER, frozenset({"id-n1", "id-n2"})) == [True, False, True]  # n1 answers for itself
    assert is_current(replace(LEADER, leader_silent_ms=5_000)) == [True, False, False]
    assert is_current(replace(LEADER, leader_silent_ms=None)) == [True, False, False]


def test_membership_of_observer_leaves_reachability_of_unmonitored_observer_open() -> None:
    observer = replace(LEADER, role="observer", leader="id-n2", voters=("id-n2",), connected=("id-n2",))
    not_monitoring = replace(observer, not_monitored=("id-n3",))
    for status, reachable in ((observer, False), (not_monitoring, None)):
        membership = build_membership(snapshot(status), NO_RELEASES, removed=False)
        assert [member.reached for member in membership.members] == [True, True, reachable]


TWO = ("id-n1", "id-n2")
FOUNDER = replace(
    LEADER,
    voters=("id-n1",),
    latest_voters=("id-n1",),
    members=TWO,
    connected=("id-n2",),
    lag={"id-n2": 9},
    silent_ms={"id-n2": 20},
)
NEWCOMER = replace(FOUNDER, member="id-n2", role="observer", connected=("id-n1",), lag={}, silent_ms={})
# A node joins a cluster of one: each moment as the founder and the newcomer see it. Expected of both answers: whether
# changes are possible, the number of voters, how many of them are reachable, and how many may fail.
MOMENTS: dict[str, tuple[Status, tuple[bool, int, int, int]]] = {
    "observer, on the founder": (FOUNDER, (True, 1, 1, 0)),
    "observer, on itself, before contact with the leader": (
        replace(NEWCOMER, leader_silent_ms=None),
        (False, 1, 1, 0),
    ),
    "observer, on itself": (replace(NEWCOMER, leader_silent_ms=60), (True, 1, 1, 0)),
    "nominated": (replace(FOUNDER, nominated=("id-n2",)), (True, 1, 1, 0)),
    "promotion not committed": (replace(FOUNDER, nominated=("id-n2",), latest_voters=TWO), (True, 1, 1, 0)),
    "promotion not committed, newcomer disconnected": (
        replace(FOUNDER, nominated=("id-n2",), latest_voters=TWO, connected=()),
        (False, 2, 1, 0),
    ),
    "promotion not committed, newcomer silent": (
        replace(FOUNDER, nominated=("id-n2",), latest_voters=TWO, silent_ms={"id-n2": 5_000}),
        (False, 2, 1, 0),
    ),
    "promotion not committed, on the newcomer": (
        replace(NEWCOMER, role="follower", nominated=("id-n2",), latest_voters=TWO, leader_silent_ms=60),
        (True, 1, 1, 0),
    ),
    "promoted": (replace(FOUNDER, voters=TWO, latest_voters=TWO), (True, 2, 2, 0)),
    "third promotion not committed": (replace(LEADER, voters=TWO, latest_voters=LEADER.voters), (True, 2, 2, 0)),
    "third promoted": (replace(LEADER, latest_voters=LEADER.voters), (True, 3, 3, 1)),
    "third demotion not committed": (replace(LEADER, latest_voters=TWO), (True, 2, 2, 0)),
    "isolated": (replace(ISOLATED, latest_voters=LEADER.voters), (False, 3, 1, 0)),
    "no connection to the leader": (replace(FOLLOWER, connected=("id-n3",)), (False, 3, 2, 0)),
    "between two leaders": (replace(FOLLOWER, leader="", leader_silent_ms=2_500), (False, 3, 3, 0)),
    "leader reachable, most voters not": (
        replace(FOLLOWER, voters=(*"abcd", "id-n1", "id-n2"), connected=("id-n2",)),
        (True, 6, 2, 0),
    ),
    "halted": (replace(LEADER, halt_reason="the disk is full"), (False, 3, 3, 0)),
    "waits for a snapshot": (replace(LEADER, snapshot_wait_reason="a snapshot is being copied"), (False, 3, 3, 0)),
    "leader's disk hangs": (replace(LEADER, disk_error="the flush hangs"), (False, 3, 3, 0)),
    "cluster of one": (SINGLE_NODE, (True, 1, 1, 0)),
}


@pytest.mark.parametrize("moment", MOMENTS)
def test_quorum_and_membership_status_agree(moment: str) -> None:
    status, expected = MOMENTS[moment]
    addresses = replace(ADDRESSES, member=status.member, name=status.member.removeprefix("id-"))
    view = snapshot(status, addresses=addresses)
    quorum, membership = build_quorum(view), build_membership(view, NO_RELEASES, removed=False)
    assert (quorum.quorum, quorum.voters, quorum.voters_reached, quorum.may_fail) == expected
    assert (membership.quorum, membership.voters, membership.voters_reached) == expected[:3]
    assert membership.leader == quorum.leader
    assert (quorum.says in membership.problems) is not quorum.quorum
    assert quorum.quorum is not bool(membership.problems)
    voters = {member.name for member in quorum.members if member.role in ("leader", "voter")}
    assert voters == {member.name for member in membership.members if member.role in ("leader", "voter")}


def test_membership_without_raft_process_has_no_quorum() -> None:
    view = snapshot(None, raft_error="the Raft service of this node does not respond")
    membership = build_membership(view, NO_RELEASES, removed=False)
    assert (membership.quorum, membership.leader, membership.voters) == (False, "", 0)
    assert membership.problems == [build_quorum(view).says]

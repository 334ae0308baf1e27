"""A node without a leader logs what it knows about the elections."""

from __future__ import annotations

import io
import json
from typing import Any

from girginosvm.core.logger import Logger
from tests.simulation.raft.fault_steps import lose_host, start_and_settle
from tests.simulation.raft.simulated_cluster import SimulatedCluster


def logging_cluster(*, voters: int = 3, observers: int = 0) -> tuple[SimulatedCluster, io.StringIO]:
    cluster, out = SimulatedCluster(1, voters=voters, observers=observers), io.StringIO()
    cluster.logger = Logger(out)
    return cluster, out


def lines(out: io.StringIO, event: str) -> list[dict[str, Any]]:
    return [row for row in map(json.loads, out.getvalue().splitlines()) if row["event"] == event]


def test_node_without_a_leader_logs_ever_less_often_until_one_is_back() -> None:
    cluster, out = logging_cluster()
    leader, (survivor, other) = start_and_settle(cluster)
    term = survivor.member.core.term
    lose_host(cluster, leader)
    other.stop(power=True)
    cluster.run(cluster.now + 9000)
    assert lines(out, "raft.no-leader") == []
    cluster.run(cluster.now + 200_000)
    logged = lines(out, "raft.no-leader")
    assert [int(row["detail"].split()[-2]) // 10 for row in logged] == [1, 2, 4, 8, 14, 20]
    first = logged[0]
    assert (first["level"], first["term"], first["voter_count"], first["pre_votes"]) == ("warning", term, 3, [])
    assert (first["cannot_campaign"], first["longest_gap_ms"] < 1000) == ("", True)
    assert first["members"].keys() == {leader.name, other.name}
    assert first["members"][leader.name]["heard_ms_ago"] // 1000 == 10
    other.start()
    cluster.run(cluster.now + 70_000)
    assert len(lines(out, "raft.no-leader")) == len(logged)
    assert [row["after_ms"] > 200_000 for row in lines(out, "raft.leader-back")] == [True]


def test_lines_show_the_members_that_answer_but_are_no_majority() -> None:
    cluster, out = logging_cluster(voters=5)
    leader, (first, second, *others) = start_and_settle(cluster)
    for host in (leader, *others):
        lose_host(cluster, host)
    cluster.run(cluster.now + 45_000)
    logged = [row for row in lines(out, "raft.no-leader") if second.name in row["members"]]
    heard = logged[-1]["members"][second.name]
    assert (heard["is_connected"], heard["heard_ms_ago"] < 2000, heard["refused_because"]) == (True, True, "")
    assert {tuple(row["pre_votes"]) for row in logged} - {()} == {(second.name,)}
    assert first.member.core.term == logged[-1]["term"]


def test_change_of_the_leader_logs_nothing() -> None:
    cluster, out = logging_cluster(observers=1)
    leader, _ = start_and_settle(cluster)
    lose_host(cluster, leader)
    cluster.run(cluster.now + 30_000)
    assert lines(out, "raft.no-leader") == lines(out, "raft.leader-back") == []

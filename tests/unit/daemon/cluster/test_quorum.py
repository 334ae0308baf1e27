"""The answer of `quorum`: whether changes are possible, why not, and what an operator can do."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from girginosvm.cli import command_table
from girginosvm.cli import commands as cli_commands
from girginosvm.daemon.cluster.quorum import build_quorum
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.monitoring.diagnostics.cluster_checks import check_raft
from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.responses import Quorum
from girginosvm.raft.status import PEER_TIMEOUT_MS, Status
from tests.support.cluster_status import FOLLOWER, ISOLATED, LEADER, ROWS, SINGLE_NODE, snapshot

LIBVIRT_URI = "qemu:///system"


def advised_commands(quorum: Quorum) -> list[str]:
    return [step.command for step in quorum.by_hand]


def test_quorum_of_leader_shows_lag_and_tolerated_failures() -> None:
    quorum = build_quorum(snapshot(LEADER), api_reachable={"id-n2": True, "id-n3": False})
    assert (quorum.quorum, quorum.leader, quorum.voters, quorum.voters_reached, quorum.may_fail) == (
        True,
        "n1",
        3,
        3,
        1,
    )
    assert quorum.says == "n1 leads, and 3 of 3 voting nodes are reachable: 1 of them may fail"
    assert [(row.name, row.role, row.reached, row.panel, row.lag, row.heard_ms) for row in quorum.members] == [
        ("n1", "leader", True, True, 0, 0),
        ("n2", "voter", True, True, 0, 20),
        ("n3", "voter", True, False, 7, 90),
    ]
    assert quorum.by_hand == []


def test_quorum_of_follower_shows_only_the_contact_with_its_leader() -> None:
    quorum = build_quorum(snapshot(FOLLOWER))
    assert (quorum.quorum, quorum.leader, quorum.leader_age_ms) == (True, "n2", 60)
    assert [(member.role, member.lag, member.heard_ms) for member in quorum.members] == [
        ("voter", None, 0),
        ("leader", None, 60),
        ("voter", None, None),
    ]


def test_quorum_of_observer_does_not_report_unmonitored_observer_as_unreachable() -> None:
    observer = replace(FOLLOWER, voters=("id-n2",), connected=("id-n2",), not_monitored=("id-n3",), role="observer")
    quorum = build_quorum(snapshot(observer), api_reachable={"id-n3": True})
    assert [(member.name, member.role, member.reached, member.panel) for member in quorum.members] == [
        ("n1", "observer", True, True),
        ("n2", "leader", True, None),
        ("n3", "observer", None, True),
    ]
    assert quorum.says == "n2 is the only voting node: changes are possible while it runs"
    assert [check.state for check in check_raft(Facts(quorum=quorum))] == ["ok"]
    connected = replace(observer, connected=("id-n2", "id-n3"), not_monitored=())
    assert build_quorum(snapshot(connected)).members[2].reached is True


def test_quorum_does_not_count_silent_voter_with_open_connection() -> None:
    quorum = build_quorum(snapshot(replace(LEADER, silent_ms={"id-n2": 20, "id-n3": PEER_TIMEOUT_MS})))
    assert (quorum.quorum, quorum.voters_reached, quorum.may_fail) == (True, 2, 0)
    assert quorum.says == "n1 leads, and 2 of 3 voting nodes are reachable: if one more fails, no changes are possible"
    assert [member.reached for member in quorum.members] == [True, True, False]


def test_quorum_without_majority_names_missing_voters_and_steps() -> None:
    quorum = build_quorum(snapshot(ISOLATED), libvirt_uri=LIBVIRT_URI)
    assert (quorum.quorum, quorum.leader, quorum.voters_reached, quorum.may_fail) == (False, "", 1, 0)
    assert quorum.says == (
        "no quorum, so no changes are possible: 1 of 3 voting nodes are reachable, and 2 are needed; "
        "unreachable: n2, n3"
    )
    commands = advised_commands(quorum)
    assert commands[0] == "systemctl start girginosvm-raft girginosvm"
    assert "n2, n3" in quorum.by_hand[0].what
    assert "ping -c 3 192.0.2.2" in commands
    assert "virsh -c qemu:///system list --all" in commands
    assert commands[-1] == "girginosvm cluster recover"


@pytest.mark.parametrize("status", [LEADER, FOLLOWER])
def test_quorum_with_majority_reports_split_cluster_first(status: Status) -> None:
    quorum = build_quorum(snapshot(status, notice="n1 was recovered without this node"))
    assert (quorum.quorum, quorum.says) == (True, "n1 was recovered without this node")


def test_quorum_is_lost_when_leader_is_silent() -> None:
    """All connections are up and no voter is known to be silent: an election is missing, not a voter."""
    quorum = build_quorum(snapshot(replace(FOLLOWER, leader_silent_ms=PEER_TIMEOUT_MS)))
    assert (quorum.quorum, quorum.leader) == (False, "")
    assert quorum.says == (
        "the cluster has had no leader for 2 s, so no changes are possible, although 3 of 3 voting nodes are reachable"
    )
    assert "girginosvm cluster recover" not in advised_commands(quorum)


def test_quorum_does_not_advise_recovery_for_one_missing_voter_of_three() -> None:
    quorum = build_quorum(snapshot(replace(ISOLATED, silent_ms={"id-n2": 20, "id-n3": 9_000})))
    assert not quorum.quorum
    assert "girginosvm cluster recover" not in advised_commands(quorum)


def test_quorum_without_raft_process_advises_its_restart() -> None:
    quorum = build_quorum(snapshot(None, raft_error="the Raft service of this node does not respond"))
    assert (quorum.quorum, quorum.voters, quorum.leader_age_ms) == (False, 0, None)
    assert quorum.says.startswith(
        "the Raft service of this node does not respond: no changes are possible through this node"
    )
    assert "systemctl restart girginosvm-raft" in advised_commands(quorum)
    assert [member.lag for member in quorum.members] == [None, None, None]


@pytest.mark.parametrize("status", [LEADER, FOLLOWER])
def test_quorum_of_halted_node_shows_the_reason(status: Status) -> None:
    quorum = build_quorum(snapshot(replace(status, halt_reason="the disk is full")))
    assert not quorum.quorum
    assert quorum.says == "this node has stopped applying changes, and its data is out of date: the disk is full"


def test_quorum_is_lost_by_disk_error_of_leader_but_not_of_follower() -> None:
    assert not build_quorum(snapshot(replace(LEADER, disk_error="the journal's flush hangs"))).quorum
    assert build_quorum(snapshot(replace(FOLLOWER, disk_error="the journal's flush hangs"))).quorum


def test_quorum_of_single_node_is_the_node_itself() -> None:
    quorum = build_quorum(snapshot(SINGLE_NODE, rows=()))
    assert (quorum.quorum, quorum.leader, quorum.voters, quorum.may_fail) == (True, "n1", 1, 0)
    assert quorum.says == "this node is the only voting node: changes are possible while it runs"
    assert [(member.name, member.role, member.here) for member in quorum.members] == [("n1", "leader", True)]
    full = build_quorum(snapshot(replace(SINGLE_NODE, disk_error="the disk does not take more"), rows=()))
    assert (full.quorum, full.says) == (False, "the disk does not take more")


def test_quorum_distinguishes_roles_without_a_vote() -> None:
    rows = (
        *ROWS,
        MemberRow("id-n4", "n4", "192.0.2.4:1995", "192.0.2.4:1996", "member", witness=True, drained=True),
        MemberRow("id-n5", "n5", "192.0.2.5:1995", "192.0.2.5:1996", "joining", witness=False),
        MemberRow("id-n6", "n6", "192.0.2.6:1995", "192.0.2.6:1996", "member", witness=False),
    )
    quorum = build_quorum(snapshot(replace(LEADER, nominated=("id-n6",)), rows=rows))
    assert [(member.role, member.witness, member.drained) for member in quorum.members[3:]] == [
        ("observer", True, True),
        ("joining", False, False),
        ("nominated", False, False),
    ]


def test_quorum_of_node_without_vms_does_not_advise_virsh() -> None:
    assert not [command for command in advised_commands(build_quorum(snapshot(ISOLATED))) if "virsh" in command]


def test_quorum_advises_only_existing_commands() -> None:
    advised = [
        *advised_commands(build_quorum(snapshot(ISOLATED))),
        *advised_commands(build_quorum(snapshot(None, raft_error="it is away"))),
    ]
    own = [command.split()[1:] for command in advised if command.startswith("girginosvm ")]
    assert own
    assert [words for words in own if cli_commands.match_command(command_table.COMMANDS, words)[0] is None] == []


def test_quorum_of_isolated_observer_advises_to_join_again() -> None:
    """All members that it knew were replaced while it was off: it accepts none of the new ones."""
    status = replace(
        ISOLATED, role="observer", voters=("id-n2", "id-n3"), connected=(), leader_silent_ms=None, silent_ms={}
    )
    quorum = build_quorum(snapshot(status))
    assert (quorum.quorum, quorum.code) == (False, "quorum.cut-off")
    assert "replaced while it was off" in quorum.says
    (join,) = [step for step in quorum.by_hand if "cluster join" in step.command]
    assert "girginosvm cluster remove n1 --lost" in join.what
    assert "girginosvm cluster recover" not in advised_commands(quorum)
    (check, *_) = check_raft(Facts(quorum=quorum))
    assert (check.state, check.code) == ("fail", "quorum.cut-off")
    assert build_quorum(snapshot(replace(status, connected=("id-n3",)))).code == "quorum.lost"


def test_quorum_of_removed_node_does_not_advise_to_start_the_others() -> None:
    notice = "the other members say that this node was removed"
    quorum = build_quorum(snapshot(ISOLATED, notice=notice), libvirt_uri=LIBVIRT_URI)
    assert (quorum.quorum, quorum.says) == (False, notice)
    assert quorum.by_hand
    assert all(command.startswith(("virsh ", "systemctl stop")) for command in advised_commands(quorum))
    assert build_quorum(snapshot(FOLLOWER, notice=notice)).quorum  # with a leader, there are two clusters

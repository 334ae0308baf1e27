"""What a voter sends by itself while it has no leader, in virtual time."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.cluster.identity import NodeAddresses
from girginosvm.daemon.cluster.snapshot import create_snapshot
from girginosvm.daemon.reconcilers.alert_channels import contact_of
from girginosvm.features.monitoring.alert.commands import SilenceAlerts
from girginosvm.features.monitoring.alert_channel.deliveries import Attempt
from girginosvm.features.monitoring.alert_channel.sending.quorum_watch import Contact
from girginosvm.raft.status import Status
from tests.support.alert_channels import EMAIL, HEARTBEAT, WEBHOOK, add_channel

LOST = Contact(is_voter=True, has_leader=False, unreachable=("h2", "h3"))
BACK = Contact(is_voter=True, has_leader=True)
HOUR_S = 3600


@pytest.fixture
def voter(node):
    """A voter with one channel, which has just lost its leader."""
    add_channel(node.engine, "hook", **WEBHOOK, min_severity="critical")
    node.is_leading, node.can_commit, node.contact = False, False, LOST
    return node


def test_lost_quorum_is_sent_after_a_minute_then_hourly_and_its_return_once(voter) -> None:
    add_channel(voter.engine, "alive", **HEARTBEAT)
    voter.pass_time(2.5 * HOUR_S)
    voter.contact = BACK
    voter.pass_time(2 * HOUR_S)
    assert [(sent.at_s, sent.message.title) for sent in voter.attempts] == [
        *(
            (60 + hour * HOUR_S, "[CRITICAL] cluster of h1: no quorum: node h1 has no leader, and cannot reach h2, h3")
            for hour in range(3)
        ),
        (9000, "[RESOLVED] cluster of h1: the quorum is back: node h1 has a leader again"),
    ]
    notices = [sent.message.notices[0] for sent in voter.attempts]
    assert [notice.id for notice in notices] == [f"{notices[0].alert}-{kind}" for kind in (*["start"] * 3, "end")]
    assert len({sent.id for sent in voter.attempts}) == 4
    assert not voter.context.settings.path("no-quorum.json").exists()
    voter.contact = LOST
    voter.pass_time(70)
    assert voter.attempts[4].message.notices[0].alert != notices[0].alert


def test_frozen_vms_are_named_and_those_that_freeze_later_are_told_at_once(voter) -> None:
    voter.pass_time(300)
    voter.contact = replace(LOST, frozen=("id",), vms_say=("frozen on this host: mail",))
    voter.pass_time(600)
    before, after = (sent.message.notices[0] for sent in voter.attempts)
    assert (after.alert, after.text) == (before.alert, f"{before.text}; frozen VMs there: 1")
    assert after.advice == f"{before.advice}. Frozen on this host: mail"
    assert "keep running" not in before.advice


def test_short_losses_send_nothing(voter) -> None:
    for _ in range(3):
        voter.contact = LOST
        voter.pass_time(55)
        voter.contact = BACK
        voter.pass_time(6)
    assert voter.attempts == []


def test_node_that_does_not_vote_sends_nothing(voter) -> None:
    voter.contact = Contact(is_voter=False, has_leader=False)
    voter.pass_time(600)
    assert voter.attempts == []


def test_restarted_agent_repeats_only_what_was_not_sent_and_tells_of_the_return(voter) -> None:
    add_channel(voter.engine, "mail", **EMAIL)
    voter.result = lambda sent: Attempt(phrase("{text}", text="no route") if sent.channel == "mail" else None)
    voter.pass_time(200)
    assert [sent.at_s for sent in voter.sent_to("mail")] == [60, 70, 90, 130]
    voter.result = lambda sent: Attempt()
    voter.restart()
    voter.pass_time(600)
    assert (len(voter.sent_to("hook")), len(voter.sent_to("mail"))) == (1, 5)
    assert len({(sent.id, sent.message) for sent in voter.sent_to("mail")}) == 1
    voter.restart()
    voter.contact = BACK
    voter.pass_time(600)
    assert [sent.notices for sent in voter.sent_to("hook")] == [["h1 start"], ["h1 end"]]


def test_message_is_sent_although_the_disk_takes_no_file(voter) -> None:
    voter.context.settings.path().rmdir()
    voter.pass_time(600)
    assert [sent.at_s for sent in voter.attempts] == [61]


def test_silence_of_all_alerts_holds_it_back(voter) -> None:
    voter.engine.run(SilenceAlerts(duration="10m", all=True))
    voter.pass_time(900)
    assert [sent.at_s // 10 for sent in voter.attempts] == [60]


def contact(status: dict | None, *, reported: tuple[str, ...] = (), is_removed: bool = False) -> Contact:
    addresses = NodeAddresses(member="a", name="a", cluster="c", raft="", api="")
    three = {"voters": ("a", "b", "c"), "members": ("a", "b", "c", "d"), "role": "follower"}
    found = None if status is None else Status("a", 1, 1, 1, 1, 0, "", 0, **(three | status))
    return contact_of(create_snapshot(addresses, (), found), reported, is_removed=is_removed)


def test_status_of_raft_says_who_has_to_speak() -> None:
    assert contact({"leader": "b", "connected": ("b", "c")}) == BACK
    assert contact({"role": "leader", "connected": ("b",)}).has_leader
    assert contact({"role": "leader", "voters": (), "members": ()}) == BACK
    assert contact({"connected": ("d",)}) == Contact(is_voter=True, has_leader=False, unreachable=("b", "c"))
    assert not contact({"role": "leader", "connected": ("b",), "disk_error": "full"}).has_leader
    assert not contact({"role": "observer", "voters": ("b",)}).is_voter
    assert not contact({}, is_removed=True).is_voter
    assert contact(None, reported=("a", "b", "c")) == Contact(is_voter=True, has_leader=False)
    assert not contact(None, reported=("b",)).is_voter

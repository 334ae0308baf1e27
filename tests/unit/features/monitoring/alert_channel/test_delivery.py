"""What the leader sends when, in virtual time."""

from __future__ import annotations

import contextlib
from itertools import pairwise

import msgspec
import pytest

from girginosvm.core import codec
from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.backup.cluster_restore.confirmation import ConfirmRestore
from girginosvm.features.backup.cluster_restore.origin import RecordOrigin
from girginosvm.features.monitoring.alert.lifecycle import RuleSettings
from girginosvm.features.monitoring.alert.reports import ReportCauses
from girginosvm.features.monitoring.alert_channel import plan
from girginosvm.features.monitoring.alert_channel.commands import MAX_CHANNELS, RemoveAlertChannel, StoreAlertChannel
from girginosvm.features.monitoring.alert_channel.deliveries import MAX_ENDED, MAX_PENDING, Attempt, ReportAlertChannel
from girginosvm.features.monitoring.alert_channel.queries import ListAlertDeliveries, ShowAlertChannel, find_id
from girginosvm.features.monitoring.alert_channel.records import get_channel
from girginosvm.features.monitoring.alert_channel.wording import text_of
from girginosvm.features.monitoring.diagnostics.alert_channel_checks import check_alert_channels
from girginosvm.features.monitoring.diagnostics.facts import Situation
from tests.support.alert_channels import EMAIL, HEARTBEAT, WEBHOOK, add_channel, end_alerts, start_alerts
from tests.support.feature_engine import Engine

DOWN = Attempt(phrase("{text}", text="no route"))
REFUSED = Attempt(phrase("{text}", text="looks like spam"), is_refused=True)
HOUR_S = 3600


def shown(node, name="hook"):
    return ShowAlertChannel(channel=name).fetch(node.engine.reader)


def states(node, name="hook"):
    return [item.state for item in ListAlertDeliveries(channel=name, limit=1000).fetch(node.engine.reader).items]


def test_alerts_within_30_s_come_in_one_message_and_their_end_later(node) -> None:
    start_alerts(node.engine, ["before"])
    add_channel(node.engine, "hook", **WEBHOOK)
    assert shown(node).state == "unused"
    for name in ("a", "b"):
        start_alerts(node.engine, [name])
        node.pass_time(20)
    end_alerts(node.engine, ["a"])
    node.pass_time(HOUR_S)
    assert [(sent.at_s, sent.notices) for sent in node.attempts] == [(30, ["a start", "b start"]), (70, ["a end"])]
    start, end = (sent.message.notices[0] for sent in node.attempts)
    assert (start.alert == end.alert, start.id == end.id) == (True, False)
    assert (shown(node).state, states(node)) == ("ok", ["sent", "sent"])
    assert node.engine.rows("SELECT * FROM alert_delivery_content") == []


def test_channel_gets_only_its_severities(node) -> None:
    add_channel(node.engine, "all", **WEBHOOK)
    add_channel(node.engine, "pager", **WEBHOOK, min_severity="critical")
    start_alerts(node.engine, ["mild"], rule="vm-crashed", severity="warning")
    node.pass_time(60)
    start_alerts(node.engine, ["bad"])
    node.pass_time(60)
    assert [sent.notices for sent in node.sent_to("all")] == [["mild start"], ["bad start"]]
    assert [sent.notices for sent in node.sent_to("pager")] == [["bad start"]]


def test_only_the_leader_sends_and_a_new_one_begins_within_5_s(node) -> None:
    node.is_leading = False
    add_channel(node.engine, "hook", **WEBHOOK)
    add_channel(node.engine, "alive", **HEARTBEAT)
    start_alerts(node.engine, ["a"])
    node.loop.call_later(101, setattr, node, "is_leading", True)
    node.pass_time(110)
    assert sorted((sent.channel, sent.at_s) for sent in node.attempts) == [("alive", 105), ("hook", 105)]


def test_message_that_was_sent_but_not_recorded_is_repeated_unchanged(node) -> None:
    add_channel(node.engine, "hook", **WEBHOOK)
    node.hanging.add("hook")
    start_alerts(node.engine, ["a"])
    node.pass_time(40)
    start_alerts(node.engine, ["b"])
    node.restart()
    node.pass_time(600)
    first, repeated, second = node.attempts
    assert (repeated.id, repeated.message) == (first.id, first.message)
    assert (first.notices, second.notices) == (["a start"], ["b start"])


def test_leader_that_cannot_record_does_not_send_again(node) -> None:
    add_channel(node.engine, "hook", **WEBHOOK)
    node.result = lambda sent: setattr(node, "can_commit", False) or Attempt()
    start_alerts(node.engine, ["a"])
    node.pass_time(600)
    assert states(node) == ["pending"]
    node.can_commit = True
    node.pass_time(120)
    assert (len(node.attempts), states(node)) == (1, ["sent"])


def test_two_leaders_queue_a_notice_once(engine: Engine) -> None:
    channel = add_channel(engine, "hook", **WEBHOOK)
    start_alerts(engine, ["a"])
    first = plan.next_message(engine.reader, channel, "alerts", "c", engine.now_ms)
    start_alerts(engine, ["b"])
    second = plan.next_message(engine.reader, channel, "alerts", "c", engine.now_ms)
    assert ("delivery" in engine.run(first), engine.run(second)) == (True, {})
    third = plan.next_message(engine.reader, get_channel(engine.reader, "hook"), "alerts", "c", engine.now_ms)
    assert third.title == "[CRITICAL] girginosvm: VM b is down"


def test_dead_channel_delays_no_other_and_gets_all_in_order_afterwards(node) -> None:
    add_channel(node.engine, "dead", **WEBHOOK)
    add_channel(node.engine, "hook", **WEBHOOK)
    node.hanging.add("dead")
    node.result = lambda sent: DOWN if sent.channel == "dead" else Attempt()
    for name in "abc":
        start_alerts(node.engine, [name])
        node.pass_time(40)
    end_alerts(node.engine, ["a"])
    node.pass_time(600)
    assert [sent.at_s for sent in node.sent_to("hook")] == [30, 70, 110, 150]
    dead = shown(node, "dead")
    assert (dead.state, dead.pending, dead.last_error, dead.last_delivery_at) == ("failing", 1, "no route", None)
    node.attempts.clear()
    node.result = lambda sent: Attempt()
    node.pass_time(600)
    assert [sent.notices for sent in node.attempts] == [["a start"], ["b start", "c start", "a end"]]
    assert node.engine.event_texts("channel.%")[2:] == [
        "alert channel dead does not work: no route",
        "alert channel dead works again",
    ]


def test_message_is_tried_for_24_hours_and_the_next_one_says_that_it_is_missing(node) -> None:
    add_channel(node.engine, "hook", **WEBHOOK)
    node.result = lambda sent: DOWN
    start_alerts(node.engine, ["a"])
    node.pass_time(25 * HOUR_S)
    pauses_s = [second.at_s - first.at_s for first, second in pairwise(node.attempts)]
    assert (pauses_s[:5], set(pauses_s[5:]) <= {300, 301}) == ([10, 20, 40, 80, 160], True)
    assert 24 * HOUR_S <= node.attempts[-1].at_s <= 24 * HOUR_S + 330
    assert ({sent.id for sent in node.attempts}, states(node)) == ({node.attempts[0].id}, ["failed"])
    assert "VM a is down" in node.engine.event_texts("channel.gave-up")[0]
    node.result = lambda sent: Attempt()
    for name in "bc":
        start_alerts(node.engine, [name])
        node.pass_time(60)
    assert [sent.message.undelivered for sent in node.attempts[-2:]] == [1, 0]


def test_refused_message_does_not_hold_back_the_next_alert(node) -> None:
    add_channel(node.engine, "hook", **WEBHOOK)
    node.result = lambda sent: REFUSED if sent.notices == ["a start"] else Attempt()
    for name in "ab":
        start_alerts(node.engine, [name])
        node.pass_time(100)
    assert [sent.at_s for sent in node.attempts if sent.notices == ["b start"]] == [130]
    assert states(node) == ["sent", "pending"]


def test_rows_of_a_channel_are_limited(node) -> None:
    add_channel(node.engine, "hook", **WEBHOOK)
    node.result = lambda sent: REFUSED
    for number in range(MAX_PENDING + MAX_ENDED + 3):
        start_alerts(node.engine, [f"vm{number}"])
        node.pass_time(31)
    assert states(node) == ["pending"] * MAX_PENDING + ["failed"] * MAX_ENDED
    node.engine.run(RemoveAlertChannel(channel="hook"))
    assert node.engine.rows("SELECT id FROM alert_delivery UNION SELECT id FROM alert_delivery_content") == []


def test_retry_leaves_out_the_recipients_that_have_the_mail(node) -> None:
    add_channel(node.engine, "mail", **EMAIL)
    node.result = lambda sent: Attempt() if sent.settled else msgspec.structs.replace(REFUSED, settled=("a@b.c",))
    start_alerts(node.engine, ["a"])
    node.pass_time(600)
    assert [sent.settled for sent in node.attempts] == [(), ("a@b.c",)]


@pytest.mark.parametrize("cause", ["change", "test"])
def test_waiting_message_is_tried_at_once_after_a_change_or_a_good_test(node, cause: str) -> None:
    channel = add_channel(node.engine, "hook", **WEBHOOK)
    node.result = lambda sent: DOWN
    start_alerts(node.engine, ["a"])
    node.pass_time(400)
    node.result = lambda sent: Attempt()
    change = StoreAlertChannel(id=channel.id, revision=1, name="hook", settings=channel.settings)
    node.engine.run(change if cause == "change" else ReportAlertChannel(channel=channel.id, is_test=True))
    node.pass_time(1)
    assert states(node) == ["sent"]


def test_thousand_alerts_are_one_message_for_people_and_five_for_programs(node) -> None:
    add_channel(node.engine, "mail", **EMAIL)
    add_channel(node.engine, "hook", **WEBHOOK)
    names = [f"vm{number}" for number in range(999)]
    start_alerts(node.engine, names)
    start_alerts(node.engine, ["last"], rule="split-brain")
    node.pass_time(600)
    (mail,) = node.sent_to("mail")
    assert mail.message.title == "[CRITICAL] cluster of h1: VM vm0 is down (and 999 more)"
    assert (len(mail.notices), mail.notices[1], mail.message.omitted[0].count) == (30, "last start", 970)
    assert [len(sent.notices) for sent in node.sent_to("hook")] == [200] * 5
    assert [notice for sent in node.sent_to("hook") for notice in sent.notices] == [
        f"{name} start" for name in (*names, "last")
    ]


def test_longest_alerts_fit_into_log_entries_and_none_is_lost(node) -> None:
    add_channel(node.engine, "hook", **WEBHOOK)
    names = [f"{number}{'𝕏' * 390}" for number in range(50)]
    for name in names:
        start_alerts(node.engine, [name])
    node.pass_time(600)
    assert [notice for sent in node.attempts for notice in sent.notices] == [f"{name} start" for name in names]
    assert max(len(entry.commands[0]) for entry in node.engine.log[2:]) < codec.MAX_COMMAND_BYTES * 0.6


def test_events_come_once_and_in_order_also_if_every_first_attempt_fails(node) -> None:
    add_channel(node.engine, "hook", **WEBHOOK, events=True)
    node.result = lambda sent: Attempt() if len(node.attempts) % 2 == 0 else DOWN
    for number in range(150):
        node.engine.run(RemoveAlertChannel(channel=add_channel(node.engine, f"c{number}", **EMAIL).id))
    node.pass_time(HOUR_S)
    expected = node.engine.rows(
        "SELECT id FROM event WHERE kind IN ('channel.added', 'channel.removed') ORDER BY log_index, n"
    )
    assert [event["id"] for sent in node.attempts[1::2] for event in sent.message.events] == [
        row["id"] for row in expected
    ]
    assert (len(node.attempts), len(node.engine.event_texts("channel.failed"))) == (4, 2)


def test_heartbeat_is_called_each_minute_and_enters_the_log_only_when_it_changes(node) -> None:
    add_channel(node.engine, "alive", **HEARTBEAT)
    start_alerts(node.engine, ["a"])
    entries = len(node.engine.log)
    node.pass_time(290)
    node.result = lambda sent: DOWN
    node.pass_time(300)
    assert [(sent.at_s, sent.message) for sent in node.attempts] == [(minute * 60, None) for minute in range(10)]
    assert (len(node.engine.log) - entries, shown(node, "alive").state) == (2, "failing")


def test_restore_of_the_center_sends_nothing_old_and_no_heartbeat_until_it_is_confirmed(node) -> None:
    add_channel(node.engine, "hook", **WEBHOOK, events=True)
    add_channel(node.engine, "alive", **HEARTBEAT)
    node.result = lambda sent: DOWN
    start_alerts(node.engine, ["queued"])
    node.pass_time(40)
    start_alerts(node.engine, ["unqueued"])
    member = "88888888-2222-7333-8444-666666666666"
    restore = RestoreCluster(member=member, name="r1", restore=member, backup="b", backup_at_ms=1, backup_index=9)
    node.engine.run(restore, node=member)
    index = node.engine.reader.applied_index
    node.attempts.clear()
    node.result = lambda sent: Attempt()
    start_alerts(node.engine, ["new"])
    node.pass_time(600)
    assert [notice for sent in node.attempts for notice in sent.notices] == ["new start"]
    assert min(event["index"] for sent in node.attempts for event in sent.message.events) == index
    node.engine.run(ConfirmRestore(confirm=True))
    node.pass_time(60)
    assert len(node.sent_to("alive")) == 1


def test_rehearsal_sends_no_message_and_no_heartbeat(node) -> None:
    add_channel(node.engine, "hook", **WEBHOOK)
    add_channel(node.engine, "alive", **HEARTBEAT)
    node.engine.run(RecordOrigin(line_s=0, rehearsal=True))
    start_alerts(node.engine, ["a"])
    node.pass_time(600)
    assert (node.attempts, states(node)) == ([], [])


def test_doctor_warns_of_a_channel_after_ten_minutes_and_only_points_out_that_there_is_none(node) -> None:
    def findings() -> list[tuple[str, str]]:
        situation = Situation(node.engine.reader, "", node.wall_ms())
        return [(check.state, check.says) for check in check_alert_channels(situation)]

    add_channel(node.engine, "alive", **HEARTBEAT)
    assert findings() == [("ok", "there is no channel, so alerts are not sent")]
    add_channel(node.engine, "hook", **WEBHOOK)
    node.result = lambda sent: DOWN if sent.channel == "hook" else Attempt()
    start_alerts(node.engine, ["a"])
    node.pass_time(600)
    assert findings() == [("ok", "channels that alerts are sent to: 1")]
    node.pass_time(60)
    assert findings() == [("warn", "channel hook has not worked for 10 min")]


def test_names_revisions_and_the_number_of_channels_are_checked(engine: Engine) -> None:
    first, *_ = (add_channel(engine, f"c{number}", **EMAIL) for number in range(MAX_CHANNELS))
    for code, changes in (
        ("channel-limit", {"name": "more"}),
        ("name-taken", {"id": first.id, "revision": 1, "name": "c1"}),
        ("channel-changed", {"id": first.id, "revision": 0, "name": "c0"}),
    ):
        with pytest.raises(Conflict) as refusal:
            engine.run(StoreAlertChannel(settings=first.settings, **changes))
        assert refusal.value.code == code


@pytest.mark.parametrize("level", [1, 2, 3])
def test_cluster_without_channels_sends_and_writes_nothing(start_timed_node, level: int) -> None:
    with contextlib.closing(Engine(level=level)) as engine:
        node, entries = start_timed_node(engine), len(engine.log)
        node.pass_time(HOUR_S)
        assert (node.attempts, len(engine.log)) == ([], entries)


def test_end_names_when_the_cause_was_gone_and_not_when_the_alert_ended(node) -> None:
    add_channel(node.engine, "hook", **WEBHOOK)
    start_alerts(node.engine, ["a"])
    settings = RuleSettings(enabled=True, delay_ms=0, severity="critical")
    for _ in ("recovering", "ended"):
        node.pass_time(60)
        index = node.engine.reader.applied_index
        node.engine.run(ReportCauses(rule="vm-down", settings=settings, read_index=index, gone=("a",)))
    node.pass_time(60)
    assert "from 2027-01-15 08:00:00 UTC to 2027-01-15 08:01:00 UTC" in text_of(node.attempts[-1].message, 1000)


def test_name_of_a_channel_may_have_capitals(engine) -> None:
    channel = add_channel(engine, "pager-in", **WEBHOOK)
    assert find_id(engine.reader, "PAGER-IN") == channel.id

"""Acknowledgements, silences and the settings of rules."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.monitoring.alert import commands, rules
from girginosvm.features.monitoring.alert.commands import AcknowledgeAlert, ChangeAlertRule, EndSilence, SilenceAlerts
from girginosvm.features.monitoring.alert.queries import ListAlertRules, ListSilences
from tests.support.alert_watch import MINUTE_S
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import report_vm, run_vm

START, END = ("start", "node-unreachable", "first"), ("end", "node-unreachable", "first")


def refusal(engine, command) -> Problem:
    with pytest.raises(Problem) as caught:
        engine.run(command)
    return caught.value


async def test_acknowledgement_names_its_user_and_can_be_taken_back(engine, watch):
    watch.set_away(FIRST)
    await watch.wait(MINUTE_S)
    alert = watch.alerts()[0].id
    engine.run(AcknowledgeAlert(alert=alert))
    await watch.wait(MINUTE_S)
    assert [(each.state, each.acknowledged_by) for each in watch.alerts()] == [("acknowledged", "root")]
    assert engine.run(AcknowledgeAlert(alert=alert, undo=True))["state"] == "active"
    watch.set_away(FIRST, False)
    await watch.wait(MINUTE_S)
    assert refusal(engine, AcknowledgeAlert(alert=alert)).code == "alert-ended"


@pytest.mark.parametrize(
    ("choice", "sent"),
    [
        ({"all": True}, []),
        ({"rule": "node-unreachable"}, ["db", "web"]),
        ({"node": FIRST}, ["db", "web"]),
        ({"node": SECOND}, ["first"]),
        ({"node": SECOND, "rule": "pool-low"}, ["db", "first", "web"]),
        ({"vm": "web"}, ["db", "first"]),
    ],
)
async def test_silence_holds_back_only_what_it_matches_until_it_expires(engine, watch, choice, sent):
    vms = {name: run_vm(engine, name, node=SECOND) for name in ("web", "db")}
    engine.run(SilenceAlerts(duration="5m", **choice | ({"vm": vms["web"]} if "vm" in choice else {})))
    for vm in vms.values():
        report_vm(engine, vm, "crashed")
        report_vm(engine, vm)
    watch.set_away(FIRST)
    await watch.wait(4 * MINUTE_S)
    assert sorted(name for _, _, name in watch.notices()) == sent
    assert sorted(alert.object_name for alert in watch.alerts(filter="state!=silenced")) == sent
    await watch.wait(2 * MINUTE_S)
    assert sorted(name for _, _, name in watch.notices()) == ["db", "first", "web"]
    assert engine.rows("SELECT * FROM alert_silence") == []


async def test_alert_that_ends_within_its_silence_is_never_sent(engine, watch):
    engine.run(SilenceAlerts(duration="5m", all=True))
    watch.set_away(FIRST)
    await watch.wait(MINUTE_S)
    watch.set_away(FIRST, False)
    await watch.wait(10 * MINUTE_S)
    assert (len(watch.alerts(all=True)), watch.notices()) == (1, [])


async def test_end_is_sent_during_a_silence_if_the_start_was(engine, watch):
    watch.set_away(FIRST)
    await watch.wait(MINUTE_S)
    engine.run(SilenceAlerts(duration="1h", alert=watch.alerts()[0].id))
    for node, away in ((FIRST, False), (THIRD, True)):
        watch.set_away(node, away)
        await watch.wait(MINUTE_S)
    watch.set_away(FIRST)
    await watch.wait(MINUTE_S)
    assert watch.notices() == [START, END, ("start", "node-unreachable", "third")]


async def test_silence_is_listed_and_can_be_ended(engine, watch):
    silence = engine.run(SilenceAlerts(duration=" 2H ", node=FIRST), reason="new memory")["id"]
    assert [(each.id, each.object_name, each.reason) for each in ListSilences().fetch(engine.reader).items] == [
        (silence, "first", "new memory")
    ]
    watch.set_away(FIRST)
    await watch.wait(MINUTE_S)
    engine.run(EndSilence(silence=silence))
    await watch.wait(0)
    assert (watch.notices(), ListSilences().fetch(engine.reader).items) == ([START], [])
    assert refusal(engine, EndSilence(silence=silence)).code == "silence-missing"


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        (SilenceAlerts(duration="1h"), "give one of"),
        (SilenceAlerts(duration="1h", all=True, rule="doctor"), "give one of"),
        (SilenceAlerts(duration="1h", all=True, node=FIRST), "give one of"),
        *((SilenceAlerts(duration=text, all=True), "from 1s to 90d") for text in ("", "0", "91d", "-1h", "soon")),
        (ChangeAlertRule(rule="doctor"), "nothing to change"),
        (ChangeAlertRule(rule="doctor", delay="31d"), "from 0s to 30d"),
    ],
)
def test_wrong_input_is_refused_with_its_cause(engine, command, cause):
    problem = refusal(engine, command)
    assert (problem.code, cause in problem.detail) == ("alert-invalid", True)


def test_number_of_silences_is_limited(engine):
    for _ in range(commands.MAX_SILENCES):
        engine.run(SilenceAlerts(duration="1h", all=True))
    assert "limit" in refusal(engine, SilenceAlerts(duration="1h", all=True)).detail


async def test_settings_of_a_rule_apply_add_up_and_can_be_reset(engine, watch):
    def shown():
        rule = ListAlertRules().fetch(engine.reader).items[0]
        return rule.delay, rule.severity, rule.changed, rule.alerts

    engine.run(ChangeAlertRule(rule="node-unreachable", delay="90s"))
    engine.run(ChangeAlertRule(rule="node-unreachable", severity="warning"))
    watch.set_away(FIRST)
    await watch.wait(80)
    assert shown() == ("1m30s", "warning", True, 0)
    await watch.wait(20)
    assert [alert.severity for alert in watch.alerts()] == ["warning"]
    engine.run(ChangeAlertRule(rule="node-unreachable", reset=True))
    await watch.wait(0)
    assert (shown(), watch.alerts()[0].severity) == (("30s", "critical", False, 1), "critical")


def test_name_of_a_rule_may_have_capitals_and_underscores(engine):
    assert [rules.find_name(engine.reader, text) for text in (" Pool_Low", "pool")] == ["pool-low", None]


@pytest.mark.parametrize(
    ("text", "delay"), [("2 hours", "2h"), ("1 Day", "1d"), ("1hr 30 mins", "1h30m"), ("5 min 10 seconds", "5m10s")]
)
def test_unit_of_a_duration_may_be_a_word(engine, text, delay):
    engine.run(ChangeAlertRule(rule="node-unreachable", delay=text))
    assert ListAlertRules().fetch(engine.reader).items[0].delay == delay

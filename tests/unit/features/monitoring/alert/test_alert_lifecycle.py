"""When alerts start and end, which notices they write, and how many rows and log entries they take."""

import msgspec
import pytest

from girginosvm.core.errors import WrongNode
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.alert import reports, rules
from girginosvm.features.monitoring.alert.commands import ChangeAlertRule
from girginosvm.features.monitoring.alert.evaluation import evaluate
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation
from girginosvm.features.monitoring.alert.service import last_position, notices_after
from tests.support.alert_watch import DAY_S, HOUR_S, MINUTE_S, AlertWatch
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, SECOND
from tests.support.replica_records import protect, run_vm

START, END = ("start", "node-unreachable", "first"), ("end", "node-unreachable", "first")


@pytest.fixture
def causes(monkeypatch) -> list[Cause]:
    """The causes of a further rule."""
    found: list[Cause] = []
    rule = Rule(
        name="trial", description=phrase("a trial"), severity="warning", delay_s=0, find=lambda _: found, overview="ls"
    )
    monkeypatch.setitem(rules.RULES, rule.name, rule)
    return found


def cause(number: int, text: str = "wrong") -> Cause:
    said = phrase("{text}", text=text)
    return Cause(resource="vm", object=f"{number:06d}", name=f"vm{number}", message=said, advice=said)


async def test_healthy_cluster_writes_nothing(watch):
    protect(watch.engine, run_vm(watch.engine, "web"))
    await watch.wait(DAY_S)
    assert watch.proposed == []


async def test_alert_starts_after_its_delay_and_ends_after_a_quiet_time(watch):
    lost_ms = watch.now_ms()
    watch.set_away(FIRST)
    await watch.wait(29)
    assert watch.alerts(all=True) == []
    await watch.wait(2)
    (alert,) = watch.alerts()
    assert (alert.state, alert.severity, alert.text) == (
        "active",
        "critical",
        "node first is unreachable; VMs on it: 0",
    )
    assert alert.advice.endswith("girginosvm node show first")
    watch.set_away(FIRST, False)
    await watch.wait(29)
    assert ([each.state for each in watch.alerts()], watch.notices()) == (["recovering"], [START])
    await watch.wait(2)
    assert (watch.alerts(), [each.state for each in watch.alerts(all=True)]) == ([], ["ended"])
    start, end = notices_after(watch.engine.reader, 0)
    assert (start.id, end.id, start.since_ms) == (f"{alert.id}-start", f"{alert.id}-end", lost_ms + 1)
    assert (end.message.text, end.position) == (alert.text, last_position(watch.engine.reader))
    assert notices_after(watch.engine.reader, start.position) == [end]


async def test_short_cause_leaves_nothing(watch):
    watch.set_away(FIRST)
    await watch.wait(20)
    watch.set_away(FIRST, False)
    await watch.wait(MINUTE_S)
    assert (watch.engine.rows("SELECT * FROM alert"), watch.notices()) == ([], [])


async def test_new_leader_continues_the_delay_and_the_occurrence(watch):
    watch.set_away(FIRST)
    await watch.wait(20)
    watch.change_leader()
    await watch.wait(11)
    before = watch.alerts()
    watch.change_leader()
    await watch.wait(HOUR_S)
    assert (len(before), watch.alerts(), watch.notices()) == (1, before, [START])


async def test_late_report_of_a_former_leader_starts_no_second_occurrence(watch):
    watch.engine.run(ChangeAlertRule(rule="node-unreachable", delay="0"))
    watch.set_away(FIRST)
    late = evaluate(Situation(watch.engine.reader, watch.now_ms(), "cluster"), rules.RULES["node-unreachable"]).report
    await watch.wait(1)
    watch.set_away(FIRST, False)
    await watch.wait(MINUTE_S)
    assert watch.engine.run(late) == {"changed": 0}
    assert watch.notices() == [START, END]


@pytest.mark.parametrize("period_s", [40, 100, 300, 900])
async def test_flapping_cause_does_not_flood(watch, period_s):
    for _ in range(12):
        for away in (True, False):
            watch.set_away(FIRST, away)
            await watch.wait(period_s, step_s=period_s // 4)
    assert 1 <= watch.notices().count(START) <= 4
    await watch.wait(2 * HOUR_S)
    assert (watch.alerts(), watch.notices()[-1]) == ([], END)


async def test_rule_that_is_switched_off_ends_its_alerts_and_raises_none(watch):
    watch.set_away(FIRST)
    await watch.wait(MINUTE_S)
    watch.engine.run(ChangeAlertRule(rule="node-unreachable", enabled=False))
    watch.set_away(SECOND)
    await watch.wait(HOUR_S)
    assert watch.notices() == [START, END]


async def test_very_many_causes_share_one_alert_and_reports_stay_small(watch, causes):
    causes += (cause(number, "\U0001f600" * 5000) for number in range(3000))
    await watch.wait(10)
    assert max(len(msgspec.msgpack.encode(report)) for report in watch.proposed) < 200_000
    assert len(watch.alerts()) == len(watch.notices()) == 257
    (others,) = watch.alerts(filter="object=*")
    assert others.text == "a trial; also affected (2744): vm256, vm257, vm258, vm259, vm260, ..."
    causes.reverse()
    await watch.wait(MINUTE_S, step_s=20)
    assert len(watch.notices()) == 257


async def test_changed_text_is_no_new_notice(watch, causes):
    for text in ("bad", "worse"):
        causes[:] = [cause(1, text)]
        await watch.wait(1)
    assert ([alert.text for alert in watch.alerts()], len(watch.notices())) == (["worse"], 1)


async def test_old_alerts_and_notices_are_deleted_and_positions_keep_rising(watch, causes):
    watch.engine.run(ChangeAlertRule(rule="center-backup-overdue", enabled=False))
    causes.append(cause(1))
    await watch.wait(1)
    causes.clear()
    await watch.wait(6 * DAY_S)
    assert len(watch.notices()) == 2
    await watch.wait(2 * DAY_S)
    assert (watch.notices(), len(watch.alerts(all=True))) == ([], 1)
    await watch.wait(25 * DAY_S)
    assert watch.alerts(all=True) == []
    causes.append(cause(1))
    await watch.wait(1)
    assert [notice.position for notice in notices_after(watch.engine.reader, 0)] == [3]


@pytest.mark.soak
async def test_number_of_ended_alerts_is_limited(watch, causes):
    for first in range(0, reports.MAX_ENDED + 1000, reports.MAX_CHANGES):
        batch = tuple(cause(first + number) for number in range(reports.MAX_CHANGES))
        for enabled in (True, False):
            settings = msgspec.structs.replace(rules.RULES["trial"].defaults, enabled=enabled)
            read_index = watch.engine.reader.applied_index
            watch.engine.run(reports.ReportCauses(rule="trial", settings=settings, read_index=read_index, causes=batch))
    await watch.wait(5)
    assert watch.engine.reader.value("SELECT count(*) FROM alert") == reports.MAX_ENDED


async def test_follower_evaluates_nothing(watch):
    async def follows() -> bool:
        return False

    watch.context.is_leader = follows
    watch.set_away(FIRST)
    await watch.wait(MINUTE_S)
    assert watch.proposed == []


async def test_nothing_is_sent_below_feature_level_3(tmp_path):
    engine = Engine(level=2)
    engine.furnish()
    watch = AlertWatch(engine, tmp_path)
    await watch.wait(3 * DAY_S)
    assert (watch.proposed, watch.alerts()) == ([], [])
    engine.close()


def test_node_cannot_report_the_findings_of_another(watch):
    with pytest.raises(WrongNode):
        watch.engine.run(reports.ReportFindings(node=FIRST), node=SECOND)

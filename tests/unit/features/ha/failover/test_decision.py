"""Each condition of a failover, and the settings behind them."""

from __future__ import annotations

import msgspec
import pytest

from girginosvm.features.ha.failover.decision import FailoverFacts, decide, obstacles
from girginosvm.features.ha.failover.policy_commands import DisarmHa, ReportHaSettings
from girginosvm.features.replication.protection.failover_policy import Policy, load_policy
from tests.support.feature_engine import NODE

ARMED = Policy(armed=True)
FAILED = FailoverFacts(
    node="n1",
    standby="n2",
    unreachable_ms=15_000,
    standby_online=True,
    enough_nodes=False,
    running=True,
    paused=False,
    held=False,
    migrating=False,
    protected=True,
    standby_disk="up-to-date",
    connected=False,
    lease_left_ms=0,
    missing_memory_bytes=0,
    address_taken=False,
    failed_nodes=9,
)


@pytest.mark.parametrize(
    ("facts", "action", "reason"),
    [
        ({}, "failover", "failover"),
        ({"unreachable_ms": None}, "none", "online"),
        ({"connected": True}, "none", "connected"),
        ({"unreachable_ms": 100}, "wait", "waiting"),
        ({"lease_left_ms": 1}, "wait", "waiting"),
        ({"standby": ""}, "hold", "not-replicated"),
        ({"standby_online": False, "connected": True}, "hold", "standby-unreachable"),
        ({"running": False, "connected": True}, "hold", "stopped"),
        ({"paused": True}, "hold", "paused"),
        ({"held": True}, "hold", "flapping"),
        ({"migrating": True}, "hold", "migrating"),
        ({"protected": False}, "hold", "outdated"),
        ({"standby_disk": "consistent"}, "hold", "outdated"),
        ({"standby_disk": "missing"}, "hold", "outdated"),
        ({"missing_memory_bytes": 1}, "hold", "memory"),
        ({"address_taken": True}, "hold", "address"),
        ({"failed_nodes": 10}, "hold", "rate"),
    ],
)
def test_decision_has_its_reason(facts, action, reason):
    decision = decide(msgspec.structs.replace(FAILED, **facts), ARMED)
    assert (decision.action, decision.reason.code) == (action, f"ha.{reason}")
    assert "{" not in decision.reason.text


def test_drill_lists_all_obstacles():
    online = msgspec.structs.replace(FAILED, unreachable_ms=None, connected=True, protected=False)
    assert [reason.code for reason in obstacles(online, Policy())] == ["ha.disarmed", "ha.few-nodes"]
    ready = msgspec.structs.replace(online, enough_nodes=True)
    assert [reason.code for reason in obstacles(ready, ARMED)] == ["ha.no-lease"]


def test_only_changed_settings_of_a_node_become_those_of_the_cluster(engine):
    engine.run(ReportHaSettings(node=NODE, policy=ARMED))
    engine.run(ReportHaSettings(node="n2", policy=Policy(flap_threshold=5)), node="n2")
    assert load_policy(engine.reader) == Policy(armed=True, flap_threshold=5)
    engine.run(DisarmHa())
    engine.run(ReportHaSettings(node=NODE, policy=Policy(armed=True, stale_after_s=30)))
    assert load_policy(engine.reader) == Policy(flap_threshold=5, stale_after_s=30)

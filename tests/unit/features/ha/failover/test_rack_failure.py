"""Several hosts fail together. Their standby node takes over what fits, and not faster than the rate limit."""

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.ha.failover.facts import vms_of_unreachable_nodes
from girginosvm.features.ha.failover.failover import DecideFailover
from girginosvm.features.ha.failover.policy_commands import ReportHaSettings
from girginosvm.features.ha.failover.settings_commands import ChangeHaSettings
from girginosvm.features.replication.protection.commands import ReportProtected, ReportUnprotected
from girginosvm.features.replication.protection.failover_policy import Policy
from girginosvm.features.vm.migration.reports import CompleteMigration
from girginosvm.features.vm.repair.access import AddSshKeys
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.node_records import create_cluster, create_vm

RACK, STANDBY = ("r1", "r2", "r3"), "n1"


def fail_rack(engine, *, memory_mb, max_nodes_per_min=10):
    """Three of ten nodes fail. Each has a protected VM of its own name, and the last one has the highest priority."""
    create_cluster(engine, *RACK, *(f"other{number}" for number in range(6)))
    engine.run(ReportHaSettings(node=STANDBY, policy=Policy(armed=True, max_nodes_per_min=max_nodes_per_min)))
    for priority, node in enumerate(RACK):
        vm = create_vm(engine, node, node=node, memory_mb=memory_mb)["vm"]
        engine.run(ReportVm(vm=vm, node=node, state="running", observed_generation=1), node=node)
        engine.run(CreateReplicas(vm=vm, target=STANDBY, secret="sealed:1:x"))
        generation = engine.rows("SELECT generation FROM vm WHERE id = ?", vm)[0]["generation"]
        engine.run(CompleteMigration(vm=vm, node=node, generation=generation), node=node)
        (row,) = engine.rows("SELECT epoch FROM replica_set WHERE vm = ?", vm)
        engine.run(ReportProtected(vm=vm, node=node, **row), node=node)
        engine.run(ChangeHaSettings(vm=vm, priority=priority))
        engine.run(ReportReachability(node=node, away=True))


def decide_after(engine, seconds, **options):
    """The standby node asks for each VM. Returns the reason of each decision, by VM."""
    engine.ahead_ms += seconds * 1000
    for row in vms_of_unreachable_nodes(engine.reader, STANDBY):
        facts = {"epoch": row.epoch, "disk": "up-to-date", "connected": False, "lease_left_ms": 0}
        engine.run(DecideFailover(vm=row.id, node=STANDBY, **facts), **options)
    rows = engine.rows("SELECT name, reason ->> 'code' AS code FROM ha_decision ORDER BY number")
    return {row["name"]: row["code"].removeprefix("ha.") for row in rows}


@pytest.mark.parametrize(("memory_mb", "started"), [(5120, "r1 r2 r3"), (6144, "r2 r3"), (9216, "r3")])
def test_vms_with_highest_priority_start_without_overcommitting_memory(engine, memory_mb, started):
    fail_rack(engine, memory_mb=memory_mb)
    assert decide_after(engine, 20) == {name: "failover" if name in started else "memory" for name in RACK}


def test_node_beyond_rate_limit_waits_for_a_minute(engine):
    fail_rack(engine, memory_mb=1024, max_nodes_per_min=2)
    assert decide_after(engine, 20) == {"r3": "failover", "r2": "failover", "r1": "rate"}
    assert decide_after(engine, 55)["r1"] == "rate"
    assert decide_after(engine, 6)["r1"] == "failover"


def test_fast_rule_obeys_the_rate_limit_before_the_leader_has_marked_any_node(engine):
    fail_rack(engine, memory_mb=1024, max_nodes_per_min=2)
    rows, actions = vms_of_unreachable_nodes(engine.reader, STANDBY), []
    for row in rows:
        engine.run(ReportReachability(node=row.node, away=False))
    for row in rows:
        facts = {"epoch": row.epoch, "disk": "up-to-date", "connected": True, "lease_left_ms": 5000}
        assert engine.run(DecideFailover(vm=row.id, node=STANDBY, **facts))["action"] == "none"
        actions.append(engine.run(DecideFailover(vm=row.id, node=STANDBY, rule="fast", **facts))["action"])
    assert actions == ["failover", "failover", "hold"]
    assert [row["name"] for row in engine.rows("SELECT name FROM ha_decision ORDER BY number")] == ["r3", "r2"]


@pytest.mark.parametrize("rule", ["fast", "slow"])
@pytest.mark.parametrize("connected", [True, False])
def test_no_rule_takes_a_vm_that_is_not_protected(engine, rule, connected):
    fail_rack(engine, memory_mb=1024)
    row = vms_of_unreachable_nodes(engine.reader, STANDBY)[0]
    engine.run(ReportUnprotected(vm=row.id, node=row.node, connected=True), node=row.node)
    facts = {"epoch": row.epoch + 1, "disk": "up-to-date", "connected": connected, "lease_left_ms": 0}
    result = engine.run(DecideFailover(vm=row.id, node=STANDBY, rule=rule, **facts))
    assert result["action"] == ("none" if connected else "hold")


def test_failover_that_overtakes_task_of_user_names_node(engine):
    fail_rack(engine, memory_mb=1024)
    vm = engine.rows("SELECT id FROM vm WHERE name = 'r1'")[0]["id"]
    engine.run(ReportReachability(node="r1", away=False))
    generation = engine.rows("SELECT generation FROM vm WHERE id = ?", vm)[0]["generation"]
    engine.run(ReportVm(vm=vm, node="r1", state="running", observed_generation=generation, agent=True), node="r1")
    engine.run(AddSshKeys(vm=vm, keys="ssh-ed25519 AAAA"), reason="ticket 6")
    engine.run(ReportReachability(node="r1", away=True))
    decide_after(engine, 20, actor=Actor("node", f"node:{STANDBY}", "h1", Role.ADMIN))
    events = engine.rows("SELECT kind, actor_name, why FROM event WHERE subject_id = ? ORDER BY log_index, n", vm)
    named = {event["kind"]: (event["actor_name"], event["why"]) for event in events}
    assert named["vm.ssh-key-asked"] == ("root", "ticket 6")
    assert named["vm.task-failed"] == named["vm.failed-over"] == ("h1", "")

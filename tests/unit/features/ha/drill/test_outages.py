"""A drill says what the failure of a node or a failure domain would do. The failure then does exactly that."""

import random

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.membership.votes import ReportVoters
from girginosvm.features.cluster.node.commands import CordonNode, ReportReachability, SetFailureDomain
from girginosvm.features.ha.drill.queries import DrillOutage, ListOutages
from girginosvm.features.ha.failover.facts import VMS_SQL
from girginosvm.features.ha.failover.failover import DecideFailover
from girginosvm.features.ha.failover.policy_commands import ArmHa, PauseFailover, ReportHaSettings
from girginosvm.features.ha.failover.queries import DrillFailover, ListProtections
from girginosvm.features.ha.failover.records import WatchedVm
from girginosvm.features.ha.failover.settings_commands import ChangeHaSettings
from girginosvm.features.replication.protection.commands import ReportUnprotected
from girginosvm.features.replication.protection.failover_policy import Policy
from girginosvm.features.replication.reserve.commands import SetReserve
from girginosvm.features.vm.vm.power import StopVm
from tests.support.member_records import FIRST, SECOND, THIRD, add_member
from tests.support.node_records import add_pool, create_vm
from tests.support.replica_records import create_members, protect, report_copy, run_vm

FOURTH, FIFTH = (FIRST.replace(FIRST[0], digit) for digit in "45")
RACK = (FIRST, FOURTH)


@pytest.fixture(autouse=True)
def five_voters(engine):
    create_members(engine)
    for member, name in ((FOURTH, "fourth"), (FIFTH, "fifth")):
        add_member(engine, member, name)
        add_pool(engine, member)
    engine.run(ReportVoters(voters=(FIRST, SECOND, THIRD, FOURTH, FIFTH)))
    for node in RACK:
        engine.run(SetFailureDomain(node=node, domain="rack1"))


def protected_vm(engine, name, node=FIRST, standby=SECOND, **fields):
    vm = run_vm(engine, name, node=node, **fields)
    protect(engine, vm, standby)
    return vm


def drill(engine, **failure):
    return {vm.vm: vm for vm in DrillOutage(**failure).fetch(engine.reader).outcomes}


def fail(engine, nodes):
    """Let the nodes fail, and the others ask for their VMs once a minute. Returns the minute of each failover."""
    for node in nodes:
        engine.run(ReportReachability(node=node, away=True))
    engine.ahead_ms += 20_000
    minutes = {}
    for minute in range(3):
        for row in engine.reader.load(WatchedVm, VMS_SQL + " ORDER BY priority DESC, vm.id"):
            if row.node in nodes and row.standby not in ("", *nodes):
                copy = {"epoch": row.epoch, "disk": row.standby_disk, "connected": False, "lease_left_ms": 0}
                if (
                    engine.run(DecideFailover(vm=row.id, node=row.standby, **copy), node=row.standby)["action"]
                    == "failover"
                ):
                    minutes[row.name] = minute
        engine.ahead_ms += 61_000
    return minutes


def add_random_vms(engine, draw):
    engine.run(SetReserve(scope="none"))
    for number in range(10):
        node = draw.choice(RACK)
        group = {"anti_affinity": "db"} if number < 2 else {}
        node, standby = (
            (RACK[number], SECOND) if group else (node, draw.choice([SECOND, SECOND, THIRD, *{*RACK} - {node}]))
        )
        vm = protected_vm(engine, f"vm{number}", node, standby, memory_mb=draw.choice((512, 1024, 2048)), **group)
        engine.run(ChangeHaSettings(vm=vm, priority=draw.randrange(4)))
        faults = (PauseFailover(vm=vm), StopVm(vm=vm), ReportUnprotected(vm=vm, node=node, connected=True))
        if draw.random() < 0.3:
            engine.run(draw.choice(faults), node=node)
    create_vm(engine, "filler", node=SECOND, memory_mb=draw.choice((4096, 12_288, 14_336)))
    if draw.random() < 0.3:
        engine.run(CordonNode(node=THIRD))
    policy = Policy(armed=True, max_nodes_per_min=draw.choice((1, 10)))
    engine.run(ReportHaSettings(node=SECOND, policy=policy), node=SECOND)


@pytest.mark.parametrize("seed", range(10))
def test_failure_does_what_the_drill_has_said(engine, seed):
    add_random_vms(engine, random.Random(seed))
    said = drill(engine, domain="rack1") if seed % 4 else drill(engine, node=FIRST)
    restarts = {name: vm for name, vm in said.items() if vm.outcome == "restarts"}
    assert fail(engine, RACK if seed % 4 else (FIRST,)) == {
        n: vm.starts_after_ms // 60_000 for n, vm in restarts.items()
    }
    nodes = engine.reader.mapping("SELECT vm.name AS vm, node.name FROM vm JOIN node ON node.id = node ORDER BY 1")
    assert {name: nodes[name] for name in said} == {
        n: vm.standby if n in restarts else vm.node for n, vm in said.items()
    }


def test_each_vm_gets_its_outcome_with_times_or_reasons(engine):
    protected_vm(engine, "web")
    protected_vm(engine, "near", standby=FOURTH)
    protected_vm(engine, "other", THIRD, FIRST)
    run_vm(engine, "plain")
    engine.run(StopVm(vm=protected_vm(engine, "off")))
    report_copy(engine, protected_vm(engine, "degraded", THIRD, FIRST), THIRD, disk="inconsistent")
    assert [(name, vm.outcome, vm.detail) for name, vm in drill(engine, domain="rack1").items()] == [
        ("near", "stays-off", "its standby node fourth is unreachable"),
        ("plain", "stays-off", "no other node has a copy of its disks"),
        ("degraded", "hangs", "the copy on third is not up to date, so the VM depends on the one on first"),
        ("web", "restarts", "on second: starts after about 1.5 s, network after 6 s, plus the guest's boot"),
        ("other", "loses-standby", "it keeps running without its standby node first, and is not protected"),
        ("off", "stopped", "the VM is stopped"),
    ]


@pytest.mark.parametrize(
    ("dead_after", "times_ms"), [("2s", (2700, 6000)), ("10s", (10_700,) * 2), ("off", (22_000,) * 2)]
)
def test_times_follow_the_setting(engine, dead_after, times_ms):
    vm = protected_vm(engine, "web")
    engine.run(ArmHa(dead_after=dead_after))
    for item in (drill(engine, node=FIRST)["web"], *ListProtections().fetch(engine.reader).items):
        assert (item.starts_after_ms, item.network_after_ms) == times_ms
    assert DrillFailover(vm=vm).fetch(engine.reader).expected_s == -(-times_ms[0] // 1000)


def test_without_quorum_nothing_restarts_and_vms_wait_for_their_standby_node(engine):
    protected_vm(engine, "web")
    protected_vm(engine, "other", THIRD, FIRST)
    assert DrillOutage(domain="rack1").fetch(engine.reader).quorum
    engine.run(ReportReachability(node=FIFTH, away=True))
    answer = DrillOutage(domain="rack1").fetch(engine.reader)
    assert (answer.quorum, answer.nodes, answer.vms_down) == (False, ["first", "fourth"], 2)
    assert [(vm.vm, vm.messages[0].code) for vm in answer.outcomes] == [
        ("web", "ha.no-quorum"),
        ("other", "ha.waits-for-quorum"),
    ]


def test_outages_are_listed_worst_first_with_missing_reserves(engine):
    engine.run(SetReserve(scope="none"))
    protected_vm(engine, "web", memory_mb=4096)
    create_vm(engine, "large", node=SECOND, memory_mb=14 * 1024)
    protected_vm(engine, "db", THIRD, FIFTH)
    run_vm(engine, "plain", node=FOURTH)
    assert engine.run(ArmHa(reserve="node"))["reserve"] == engine.run(ArmHa())["reserve"] == "node"
    outages = ListOutages().fetch(engine.reader)
    assert [item.name for item in outages.items] == ["rack1", "second", "first", "fourth", "third", "fifth", "h1"]
    assert DrillOutage().fetch(engine.reader).name == "rack1"
    assert outages.warning_texts == ["second lacks 2 GiB of the memory that it should keep free for a failover"]


def test_status_names_vm_whose_standby_node_shares_its_domain(engine):
    protected_vm(engine, "near", standby=FOURTH)
    protected_vm(engine, "far")
    assert {item.vm: item.detail for item in ListProtections().fetch(engine.reader).items} == {
        "near": "its standby node fourth is in the same failure domain, rack1",
        "far": "",
    }


@pytest.mark.parametrize(
    ("failure", "code"),
    [({"node": FIRST, "domain": "rack1"}, "query-invalid"), ({"domain": "x"}, "node-missing")],
)
def test_drill_refuses_two_failures_and_unknown_domain(engine, failure, code):
    with pytest.raises(Problem) as refusal:
        drill(engine, **failure)
    assert refusal.value.code == code

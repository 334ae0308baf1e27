"""The standby node is checked at the time of each question, and the drill says what a failover would do."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node.commands import BeginMaintenance, CordonNode, ReportReachability, UncordonNode
from girginosvm.features.cluster.node.placement import FILTERS
from girginosvm.features.ha.failover.facts import load_vm
from girginosvm.features.ha.failover.failover import DecideFailover
from girginosvm.features.ha.failover.queries import DrillFailover, ExplainFailover, ListProtections
from girginosvm.features.network.network.commands import AddNetwork, ReportNetwork
from girginosvm.features.replication.reserve.commands import SetReserve
from girginosvm.features.vm.hardware.interfaces import AddInterface
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.node_records import add_node, add_pool, create_vm
from tests.support.numa_records import capabilities
from tests.support.replica_records import create_members, protect, run_vm


def cordon(engine):
    engine.run(CordonNode(node=SECOND))


def begin_maintenance(engine):
    engine.run(BeginMaintenance(node=SECOND))


def remove_uefi(engine):
    add_node(engine, SECOND, firmwares=("bios",))


def break_network(engine, name="default"):
    network = engine.rows("SELECT id FROM network WHERE name = ?", name)[0]["id"]
    engine.run(ReportNetwork(network=network, node=SECOND, problem="no uplink"), node=SECOND)


def break_pool(engine):
    add_pool(engine, SECOND, free_gb=0, problem="not mounted")


def take_memory(engine):
    engine.run(SetReserve(scope="none"))
    create_vm(engine, "big", node=SECOND, memory_mb=16_000)


# By the filter of placement that the change makes the standby node fail.
CHANGES = [
    ("node-cordoned", cordon, "is cordoned"),
    ("node-cordoned", begin_maintenance, "is in maintenance"),
    ("firmware-missing", remove_uefi, "has no UEFI firmware"),
    ("network-unavailable", break_network, "cannot set up network default: no uplink"),
    ("pool-faulty", break_pool, "cannot use storage pool default: not mounted"),
    ("memory-short", take_memory, "of memory"),
]


@pytest.fixture
def vm(engine):
    create_members(engine)
    vm = run_vm(engine, "web", firmware="uefi")
    protect(engine, vm)
    assert obstacles(engine, vm) == []
    return vm


def obstacles(engine, vm):
    """Return the obstacles of the drill, which status and explanation must show too."""
    drill = DrillFailover(vm=vm).fetch(engine.reader)
    status = next(item for item in ListProtections().fetch(engine.reader).items if item.id == vm)
    assert drill.obstacles == ExplainFailover(vm=vm).fetch(engine.reader).obstacles
    assert drill.obstacles == [reason.text for reason in status.messages]
    assert drill.would_fail_over == (status.state == "protected") == (not drill.obstacles)
    return drill.obstacles


def decide(engine, vm):
    engine.run(ReportReachability(node=FIRST, away=True))
    engine.ahead_ms += 20_000
    facts = {"epoch": load_vm(engine.reader, vm).epoch, "disk": "up-to-date", "connected": False, "lease_left_ms": 0}
    return engine.run(DecideFailover(vm=vm, node=SECOND, **facts), node=SECOND)["action"]


def test_each_filter_of_placement_is_an_obstacle_or_cannot_apply():
    tested_elsewhere = {
        "node-unheard",
        "cpu-incompatible",
        "numa-node-full",
        "host-device-short",
        "group-apart",
        "rule-forbids",
    }
    settled_by_the_copy = {"elsewhere", "outside-location", "platform-differs", "pool-unknown", "pool-full"}
    only_in_recoveries = {"foreign-twice"}
    assert (
        set(FILTERS) == {code for code, _, _ in CHANGES} | tested_elsewhere | settled_by_the_copy | only_in_recoveries
    )


@pytest.mark.parametrize(("change", "text"), [change[1:] for change in CHANGES])
def test_change_of_standby_node_is_shown_and_holds_the_failover(engine, vm, change, text):
    change(engine)
    (obstacle,) = obstacles(engine, vm)
    assert text in obstacle
    assert decide(engine, vm) == "hold"


def test_drill_lists_all_that_the_standby_node_lacks(engine, vm):
    for change in (take_memory, cordon, remove_uefi, break_network, break_pool):
        change(engine)
    assert len(obstacles(engine, vm)) == 5


def test_held_vm_fails_over_when_the_obstacle_is_gone(engine, vm):
    cordon(engine)
    assert decide(engine, vm) == "hold"
    engine.run(UncordonNode(node=SECOND))
    assert decide(engine, vm) == "failover"


def test_full_pool_is_no_obstacle_since_the_copy_has_its_space(engine, vm):
    add_pool(engine, SECOND, free_gb=0)
    assert obstacles(engine, vm) == []


def test_pool_that_only_takes_no_new_disks_does_not_hold_the_failover(engine, vm):
    add_pool(engine, SECOND, problem="the metadata of thin pool vg/thin is nearly full")
    assert obstacles(engine, vm) == []
    assert decide(engine, vm) == "failover"


def test_network_of_second_interface_counts(engine, vm):
    network = engine.run(AddNetwork(name="back", bridge="br-back", cidr="10.1.0.0/24"))["network"]
    engine.run(AddInterface(vm=vm, network=network))
    break_network(engine, "back")
    assert obstacles(engine, vm) == ["second cannot set up network back: no uplink"]


def test_dedicated_cores_that_the_standby_node_has_lost_are_an_obstacle(engine):
    create_members(engine)
    for node in (FIRST, SECOND):
        add_node(engine, node, memory_gb=256, capabilities=capabilities())
    engine.run(AddPlan(name="vds-small", vcpu=4, memory_mb=1024))
    vm = run_vm(engine, "db", plan="vds-small")
    protect(engine, vm)
    assert obstacles(engine, vm) == []
    add_node(engine, SECOND, memory_gb=256, capabilities=capabilities(cores=1))
    (obstacle,) = obstacles(engine, vm)
    assert "too few free processors" in obstacle


def test_standby_node_gets_no_other_vm_of_a_strict_group(engine):
    create_members(engine)
    protect(engine, run_vm(engine, "db1", anti_affinity="db"))
    with pytest.raises(Problem, match="second is the standby node of db1 of anti-affinity group db"):
        create_vm(engine, "db2", node=SECOND, anti_affinity="db")


def test_member_of_strict_group_that_was_taken_over_holds_the_next_one(engine):
    """Two copies may share a node, since that costs nothing until both hosts have failed."""
    create_members(engine)
    first, other = run_vm(engine, "db1", anti_affinity="db"), run_vm(engine, "db2", node=THIRD, anti_affinity="db")
    for vm in (first, other):
        protect(engine, vm)
    assert obstacles(engine, other) == []
    assert decide(engine, first) == "failover"
    assert "second already has db1 of anti-affinity group db" in obstacles(engine, other)


def test_members_of_soft_group_are_no_obstacle(engine):
    create_members(engine)
    group = {"anti_affinity": "lb", "anti_affinity_soft": True}
    vm = run_vm(engine, "lb1", **group)
    protect(engine, vm)
    create_vm(engine, "lb2", node=SECOND, **group)
    assert obstacles(engine, vm) == []


def test_explanation_says_that_the_vm_of_a_hung_host_is_taken_over(engine, vm):
    engine.run(ReportReachability(node=FIRST, away=True))
    explanation = ExplainFailover(vm=vm).fetch(engine.reader)
    assert explanation.facts.connected
    assert explanation.decision == (
        "first is unreachable, but its disks are still connected: "
        "second takes the VM over if first asks for no lease for 20 s"
    )

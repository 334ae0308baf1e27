"""May this host go down? The answer for the quorum, for copies of DRBD, and for Ceph on the same hosts."""

import pytest

from girginosvm.core.node_control import RaftView
from girginosvm.core.storage.ceph_redundancy import Redundancy
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.replication.downtime.quorum import Member, quorum_obstacle
from girginosvm.features.storage.shared_pool import redundancy
from girginosvm.features.storage.shared_pool.reports import ReportSharedPool
from girginosvm.features.vm.migration.previews.downtime import describe
from tests.support.feature_engine import NODE
from tests.support.node_records import add_node, create_cluster
from tests.support.replica_records import FIRST, SECOND, create_members, replicate, report_copy, report_vm, run_vm
from tests.support.shared_pools import pool_command, report_shared_pool

NODES = (NODE, "n2", "n3")


@pytest.mark.parametrize(
    ("members", "voters", "absent", "code"),
    [
        ("a", "a", "", None),
        ("ab", "a", "", "only-voter"),
        ("ab", "b", "", None),
        ("ab", "ab", "", "two-voters"),
        ("ab", "ab", "b", "voters-absent"),
        ("abc", "abc", "", None),
        ("abc", "abc", "a", None),
        ("abc", "abc", "c", "voters-absent"),
        ("abcd", "abcd", "d", "voters-absent"),
        ("abcd", "bcd", "d", None),
        ("abcde", "abcde", "e", None),
    ],
)
def test_member_is_needed_if_the_other_voters_are_not_a_majority(members, voters, absent, code):
    seen = [Member(id=n, name=n, is_voter=n in voters, is_reachable=n not in absent) for n in members]
    found = quorum_obstacle(seen[0], seen)
    assert (found and found.code) == code


@pytest.fixture
def pool(engine):
    create_cluster(engine, "n2", "n3")
    engine.run(pool_command("ceph"))
    pool = engine.reader.value("SELECT pool FROM shared_pool")
    for node in NODES:
        report_shared_pool(engine, pool, node)
    return pool


def ask_ceph(engine, pool, node, part="running", *checks):
    """Returns a function that sends what a node has to report."""
    found = Redundancy(failed_checks=checks, part=part)
    news = redundancy.news(engine.reader, pool, node, found, engine.reader.log_time_ms)
    return lambda: news and engine.run(ReportSharedPool(pool=pool, node=node, revision=1, ceph=news), node=node)


def answer(engine, node=NODE):
    return describe(engine.reader, node, RaftView(leader=NODE, voters=frozenset()))


def codes(engine, node=NODE):
    return [each.code for each in answer(engine, node).obstacles]


@pytest.mark.parametrize(
    ("part", "if_healthy", "if_degraded", "if_lost"),
    [
        ("none", [], [], []),
        ("stopped", [], [], ["ceph-unknown"]),
        ("running", [], ["ceph-degraded"], ["ceph-unknown"]),
        ("unknown", [], ["ceph-degraded"], ["ceph-unknown"]),
        ("quorum", ["ceph-quorum"], ["ceph-degraded"], ["ceph-unknown"]),
    ],
)
def test_ceph_needs_only_the_hosts_that_may_run_its_daemons(engine, pool, part, if_healthy, if_degraded, if_lost):
    ask_ceph(engine, pool, NODE, part)()
    assert (codes(engine), answer(engine).may_go_down) == (if_healthy, not if_healthy)
    ask_ceph(engine, pool, "n2", "running", "OSD_DOWN")()
    assert (codes(engine), codes(engine, "n3")) == (if_degraded, ["ceph-degraded"])
    for node in NODES:
        report_shared_pool(engine, pool, node, problem="no answer")
    assert codes(engine) == if_lost


def test_health_from_before_the_return_of_a_host_does_not_count(engine, pool):
    for node in (NODE, "n2"):
        ask_ceph(engine, pool, node)()
    assert ask_ceph(engine, pool, NODE)() is None, "the same answer is no news"
    engine.run(ReportReachability(node="n2", away=True))
    assert "may not have noticed yet that n2 is unreachable" in answer(engine).obstacles[0].detail
    engine.ahead_ms = 61_000
    add_node(engine, "n3")
    assert codes(engine) == []
    late_report = ask_ceph(engine, pool, "n3")
    engine.ahead_ms = 62_000
    engine.run(ReportReachability(node="n2", away=False))
    late_report()
    assert codes(engine) == ["ceph-unknown"]
    ask_ceph(engine, pool, NODE)()
    assert codes(engine) == []


def test_late_report_of_a_healthy_ceph_does_not_replace_a_newer_fault(engine, pool):
    late_report = ask_ceph(engine, pool, "n2")
    engine.ahead_ms = 1000
    add_node(engine, "n3")
    ask_ceph(engine, pool, NODE, "running", "MON_DOWN")()
    late_report()
    assert answer(engine).obstacles[0].detail.endswith("lacks redundancy: MON_DOWN")


def test_fault_of_ceph_is_still_shown_while_its_safeguard_is_off(engine, pool):
    ask_ceph(engine, pool, NODE, "running", "PG_DEGRADED")()
    engine.run(SetSafeguard(safeguard="ceph-redundancy", enabled=False))
    assert (answer(engine).may_go_down, [each.waived for each in answer(engine).obstacles]) == (False, [True])


@pytest.mark.parametrize(
    ("behind", "connection", "for_own_node", "for_standby"),
    [
        (SECOND, "connected", ["replica-behind"], []),
        (SECOND, "connecting", [], []),
        (FIRST, "connected", [], ["replica-needed"]),
    ],
)
def test_host_with_the_only_complete_copy_stays_on(engine, behind, connection, for_own_node, for_standby):
    create_members(engine)
    vm = run_vm(engine, "web")
    replicate(engine, vm)
    assert (codes(engine, FIRST), codes(engine, SECOND)) == (["vms-running"], [])
    report_vm(engine, vm, "stopped")
    report_copy(engine, vm, behind, disk="inconsistent", connection=connection, synced_percent=40)
    assert (codes(engine, FIRST), codes(engine, SECOND)) == (for_own_node, for_standby)

"""The silence after which a host counts as failed: its default, its settings, and what gaps in the network do to it."""

import msgspec
import pytest

from girginosvm import __version__
from girginosvm.cli.display.notes import result_notes
from girginosvm.core.errors import Invalid, Problem
from girginosvm.core.parsing.units import parse_dead_after_ms
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.ha.failover.policy_commands import ArmHa, DisarmHa, ReportHaSettings
from girginosvm.features.ha.failover.queries import SummarizeHa, all_protections
from girginosvm.features.replication.liveness.commands import ForgetNetworkGaps, ReportDeadAfter, ReportNetworkGap
from girginosvm.features.replication.liveness.service import GAP_MEMORY_MS, is_off_since_upgrade
from girginosvm.features.replication.protection.failover_policy import Policy, dead_after_ms, lease_wait_ms
from tests.support.feature_engine import NODE, Engine
from tests.support.member_records import FIRST, SECOND, THIRD, add_member
from tests.support.replica_records import create_members, protect, run_vm


@pytest.fixture
def cluster(engine):
    create_members(engine)
    return engine


@pytest.fixture
def old_cluster():
    engine = Engine(level=2)
    for member, name in ((FIRST, "first"), (SECOND, "second"), (THIRD, "third")):
        add_member(engine, member, name)
    yield engine
    engine.close()


def times(engine):
    return dead_after_ms(engine.reader), lease_wait_ms(engine.reader)


def report_gap(engine, gap_ms):
    engine.run(ReportNetworkGap(node=SECOND, silent_node=FIRST, gap_ms=gap_ms), node=SECOND)


def upgrade(engine):
    members = (NODE, FIRST, SECOND, THIRD)
    for node in members:
        engine.run(ReportRelease(node=node, release=__version__, level=3), node=node)
    engine.run(
        RaiseFeatureLevel(level=3, voters=members, reached=members, steps=engine.machine.pending_schema_steps(3))
    )


@pytest.mark.parametrize(("text", "ms"), [("800ms", 800), (" 1,5 S", 1500), ("2m", 120_000), ("OFF", 0), ("0.5s", 500)])
def test_times_are_parsed(text, ms):
    assert parse_dead_after_ms(text) == ms


@pytest.mark.parametrize("text", ["800", "499ms", "0s", "-1s", "2h", "soon", "1e3ms", "9" * 30 + "s", " "])
def test_other_text_is_refused_before_the_log(text):
    with pytest.raises(Invalid, match="with its unit"):
        ArmHa(dead_after=text).validate()


def test_arm_keeps_the_time_until_another_one_is_given(cluster):
    assert cluster.run(ArmHa())["dead_after_ms"] == 800
    cluster.run(ArmHa(dead_after="5s"))
    cluster.run(DisarmHa())
    cluster.run(ArmHa())
    assert times(cluster) == (5000, 6000)
    cluster.run(ArmHa(dead_after="off"))
    assert times(cluster) == (0, 20_000)
    assert cluster.event_texts("cluster.dead-after-off") == ["fast failover was switched off"]


def test_time_above_stale_after_is_refused_and_arms_nothing(cluster):
    with pytest.raises(Invalid, match="which is 20 s"):
        cluster.run(ArmHa(dead_after="21s"))
    assert not cluster.event_texts("cluster.ha-armed")


def test_longer_stale_after_switches_only_the_default_off(cluster):
    cluster.run(ReportHaSettings(node=NODE, policy=Policy(stale_after_s=60)))
    assert times(cluster) == (0, 60_000)
    cluster.run(ArmHa(dead_after="30s"))
    assert times(cluster) == (30_000, 6000)
    cluster.run(ReportHaSettings(node=NODE, policy=Policy(stale_after_s=10)))
    assert times(cluster) == (10_000, 6000)


def test_setting_of_a_node_counts_only_when_it_changes(cluster):
    cluster.run(ReportDeadAfter(node=NODE, dead_after_ms=3000))
    assert times(cluster) == (3000, 6000)
    cluster.run(ArmHa(dead_after="1s"))
    cluster.run(ReportDeadAfter(node=NODE, dead_after_ms=3000))
    cluster.run(ReportDeadAfter(node=FIRST), node=FIRST)
    assert times(cluster) == (1000, 6000)
    cluster.run(ReportDeadAfter(node=NODE))
    assert times(cluster) == (800, 6000)


def test_each_gap_counts_twice_for_a_day(cluster):
    report_gap(cluster, 2000)
    cluster.ahead_ms += GAP_MEMORY_MS // 2
    report_gap(cluster, 500)
    assert cluster.event_texts("node.network-gap") == [
        "node first did not answer for 2000 ms; for 24 hours a host counts as failed only after 4000 ms"
    ]
    found = []
    for _ in range(3):
        cluster.run(ForgetNetworkGaps(node=NODE))
        found.append(dead_after_ms(cluster.reader))
        cluster.ahead_ms += GAP_MEMORY_MS // 2
    assert found == [4000, 1000, 800]


def test_gap_raises_the_time_at_most_to_stale_after_and_arm_ends_that(cluster):
    report_gap(cluster, 15_000)
    assert times(cluster) == (20_000, 6000)
    cluster.run(ArmHa())
    assert times(cluster) == (800, 6000)


def test_gap_does_not_switch_the_rule_on(cluster):
    cluster.run(ArmHa(dead_after="off"))
    report_gap(cluster, 2000)
    assert times(cluster) == (0, 20_000)


def test_cluster_that_was_armed_before_the_upgrade_stays_off_until_a_time_is_given(old_cluster):
    assert old_cluster.run(ArmHa()) == msgspec.to_builtins(Policy(armed=True))
    with pytest.raises(Problem) as refusal:
        old_cluster.run(ArmHa(dead_after="1s"))
    assert refusal.value.code == "level-low"
    old_cluster.run(DisarmHa())
    upgrade(old_cluster)
    result = old_cluster.run(ArmHa())
    assert times(old_cluster) == (0, 20_000)
    assert is_off_since_upgrade(old_cluster.reader)
    assert "--dead-after 800ms" in result_notes("ha arm", result)[0]
    old_cluster.run(ArmHa(dead_after="off"))
    assert not is_off_since_upgrade(old_cluster.reader)


def test_cluster_that_was_never_armed_gets_the_default_with_the_upgrade(old_cluster):
    assert times(old_cluster) == (0, 20_000)
    upgrade(old_cluster)
    assert times(old_cluster) == (800, 6000)


def test_arm_says_what_a_gap_costs(cluster):
    notes = " ".join(result_notes("ha arm", cluster.run(ArmHa())))
    assert "network 6 s after the failure" in notes
    assert "cut off for 0.8 s, its VMs are restarted" in notes


def test_status_names_the_gap_that_delays_a_failover(cluster):
    protect(cluster, run_vm(cluster, "web"))
    report_gap(cluster, 400)
    assert all_protections(cluster.reader)[0].detail == ""
    report_gap(cluster, 2000)
    (status,) = all_protections(cluster.reader)
    assert status.state == "protected"
    assert status.detail == "a failover waits for 4000 ms, because node first did not answer for 2000 ms"


@pytest.mark.parametrize(("dead_after", "network_ms"), [("800ms", 6000), ("8s", 8700)])
def test_summary_and_vm_have_the_same_time_for_the_network(engine, dead_after, network_ms):
    create_members(engine)
    protect(engine, run_vm(engine, "web"))
    engine.run(ArmHa(dead_after=dead_after))
    (vm,) = all_protections(engine.reader)
    assert SummarizeHa().fetch(engine.reader).network_after_ms == vm.network_after_ms == network_ms

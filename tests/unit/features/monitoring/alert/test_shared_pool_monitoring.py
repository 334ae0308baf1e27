"""What alerts, `doctor`, the incident, the checklist and the metrics say about pools on Ceph and NFS."""

import pytest

from girginosvm.core.parsing.units import GIB
from girginosvm.daemon.diagnostics.host_facts import compare_with_host
from girginosvm.features.ha.shared_standby.commands import PromoteVm
from girginosvm.features.monitoring.checklist.failover_line import failover_line
from girginosvm.features.monitoring.diagnostics.checks import run_checks
from girginosvm.features.monitoring.diagnostics.facts import Situation
from girginosvm.features.monitoring.diagnostics.pool_checks import check_shared_pools
from girginosvm.features.monitoring.metrics.states import cluster_gauges
from girginosvm.features.replication.shared_disks.commands import ClientKey, RecordClients
from girginosvm.features.storage.shared_pool.commands import StoreFenceProof
from girginosvm.features.storage.shared_pool.records import FenceProof, OrphanDisk, SilentClient, UnknownClient
from girginosvm.features.storage.shared_pool.reports import ReportPoolSurvey, ReportSharedPool
from tests.support.incident_records import incident_of, steps_of
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import run_vm
from tests.support.shared_failover import protect_shared, record, report_fence
from tests.support.shared_pools import CEPH, NFS, add_shared_pool, report_shared_pool

ADDRESS = "127.0.0.1:0/7"


@pytest.fixture
def pool(watch):
    return add_shared_pool(watch.engine)


def pool_alerts(watch):
    return [(alert.rule, alert.text) for alert in watch.alerts() if alert.resource in ("pool", "disk")]


def doctor(engine):
    checks = check_shared_pools(Situation(engine.reader, SECOND, engine.now_ms))
    return {check.code: check.state for check in checks if check.name == "pool"}


def gauge(engine, name):
    (found,) = (each for each in cluster_gauges(engine.reader, SECOND, is_leader=True) if each.name == name)
    return [value for _, value in found.series]


async def test_pool_that_two_nodes_lose_is_one_problem_that_names_the_waiting_vms(engine, watch, pool):
    run_vm(engine, "web", pool=pool)
    run_vm(engine, "well", pool=pool, node=THIRD)
    run_vm(engine, "local")
    for node in (FIRST, SECOND):
        report_shared_pool(engine, pool, node, problem="no answer")
    await watch.wait(180, step_s=60)
    text = "storage pool ceph on first, second cannot be used: no answer; VMs that wait for it (1): web"
    assert pool_alerts(watch) == [("pool-unavailable", text)]
    incident = incident_of(engine)
    assert [cause.nodes for cause in incident.causes] == [("first", "second")]
    assert (steps_of(incident), incident.waiting) == ({"web": ("frozen", "pool")}, 1)
    assert [step.command for step in incident.commands] == ["girginosvm storage pool check ceph"]
    assert doctor(engine)["pool.waiting"] == "fail"
    assert gauge(engine, "shared_pool_waiting_vms") == [1]
    assert gauge(engine, "shared_pool_capacity_bytes") == [1000 * GIB]
    for node in (FIRST, SECOND):
        report_shared_pool(engine, pool, node)
    await watch.wait(120, step_s=60)
    assert (pool_alerts(watch), incident_of(engine).state) == ([], "over")


async def test_guest_without_a_connection_is_a_problem_although_its_node_reaches_the_pool(engine, watch, pool):
    vm = run_vm(engine, "web", pool=pool)
    engine.run(RecordClients(node=FIRST, vm=vm, clients=(ClientKey(vm, pool, ADDRESS),)), node=FIRST)
    engine.run(ReportPoolSurvey(pool=pool, node=FIRST, silent=(SilentClient(vm=vm, address=ADDRESS),)), node=FIRST)
    await watch.wait(180, step_s=60)
    text = "guests have lost their connection to storage pool ceph (1): web"
    assert pool_alerts(watch) == [("pool-unavailable", text)]
    assert (doctor(engine)["pool.waiting"], gauge(engine, "shared_pool_waiting_vms")) == ("fail", [1])
    engine.run(ReportPoolSurvey(pool=pool, node=FIRST), node=FIRST)
    await watch.wait(120, step_s=60)
    assert pool_alerts(watch) == []


@pytest.mark.parametrize(
    ("figures", "rules"),
    [
        ({"health": "warning"}, []),
        ({"free_bytes": 30 * GIB}, ["pool-low"]),
        ({"free_bytes": GIB}, ["pool-full"]),
        ({"is_full": True, "health": "error"}, ["pool-full"]),
        ({"health": "error"}, ["pool-error"]),
    ],
)
async def test_space_and_health_have_one_alert_for_all_nodes(engine, watch, pool, figures, rules):
    report_shared_pool(engine, pool, FIRST, **figures)
    await watch.wait(700, step_s=350)
    assert [rule for rule, _ in pool_alerts(watch)] == rules


async def test_last_figures_of_a_pool_that_no_node_reaches_are_not_reported(engine, watch, pool):
    report_shared_pool(engine, pool, FIRST, health="error", free_bytes=GIB)
    for node in engine.rows("SELECT id FROM node"):
        report_shared_pool(engine, pool, node["id"], problem="no answer")
    await watch.wait(180, step_s=90)
    assert [rule for rule, _ in pool_alerts(watch)] == ["pool-unavailable"]
    assert "pool.ceph" not in doctor(engine)
    assert gauge(engine, "shared_pool_health") == []


async def test_loss_on_an_unreachable_node_is_explained_by_that(engine, watch, pool):
    report_shared_pool(engine, pool, THIRD, problem="no answer")
    watch.set_away(THIRD)
    await watch.wait(180, step_s=90)
    assert pool_alerts(watch) == []


async def test_unclaimed_pool_asks_for_its_claim_and_its_guests_still_run(engine, watch, pool):
    run_vm(engine, "web", pool=pool)
    engine.run(ReportSharedPool(pool=pool, node=FIRST, revision=1, problem_code="pool-foreign"), node=FIRST)
    await watch.wait(180, step_s=90)
    assert [rule for rule, _ in pool_alerts(watch)] == ["pool-unclaimed"]
    incident = incident_of(engine)
    assert steps_of(incident) == {"web": ("running", "pool")}
    assert [step.command for step in incident.commands] == ["girginosvm storage pool claim ceph"]


async def test_orphans_and_unknown_clients_are_named(engine, watch, pool):
    orphan, client = OrphanDisk(path="rbd:ceph/a", size_bytes=1), UnknownClient(path="rbd:ceph/b", address=ADDRESS)
    engine.run(ReportPoolSurvey(pool=pool, node=FIRST, orphans=(orphan,), clients=(client,)), node=FIRST)
    await watch.wait(3700, step_s=1850)
    assert dict(pool_alerts(watch)) == {
        "pool-orphan": "disks in storage pool ceph belong to no VM (1): rbd:ceph/a",
        "pool-unknown-client": f"unknown clients have disks of storage pool ceph open: rbd:ceph/b ({ADDRESS})",
    }
    assert doctor(engine) == {"pool.clients": "fail", "pool.orphans": "warn", "pool.fence-ok": "ok"}


@pytest.mark.parametrize(("settings", "usual_s"), [(CEPH, 10), (NFS, 80)], ids=["ceph", "nfs"])
async def test_fence_is_a_problem_when_it_takes_longer_than_its_storage_needs(engine, watch, settings, usual_s):
    pool = add_shared_pool(engine, "shared", settings)
    vm = run_vm(engine, "web", pool=pool)
    if settings is CEPH:
        record(engine, FIRST, vm, pool, ADDRESS)
    protect_shared(engine, vm, SECOND)
    watch.set_away(FIRST)
    engine.run(PromoteVm(vm=vm))
    await watch.wait(usual_s, step_s=40)
    assert (pool_alerts(watch), steps_of(incident_of(engine))) == ([], {"web": ("restarting", "wait")})
    await watch.wait(120, step_s=40)
    assert [rule for rule, _ in pool_alerts(watch)] == ["fence-waiting"]
    (shown,) = incident_of(engine).vms
    assert (shown.step, shown.former_node) == ("inspect", "first")
    assert doctor(engine)["pool.fencing"] == "fail"
    report_fence(engine, SECOND)
    await watch.wait(120, step_s=60)
    assert pool_alerts(watch) == []


def test_vm_without_a_standby_node_can_be_taken_over_from_a_lost_one(engine, watch, pool):
    run_vm(engine, "web", pool=pool)
    watch.set_away(FIRST)
    assert steps_of(incident_of(engine)) == {"web": ("unknown", "take-over")}


async def test_protected_vm_needs_no_drbd_but_a_proved_fence(engine, watch, pool):
    vm = run_vm(engine, "web", pool=pool)
    assert (failover_line(engine.reader).state, doctor(engine)) == ("open", {"pool.fence-ok": "ok"})
    protect_shared(engine, vm, SECOND)
    assert (failover_line(engine.reader).state, doctor(engine)) == ("ok", {"pool.fence-slow": "ok"})
    watch.context.node = FIRST
    _, expected = await compare_with_host(watch.context)
    codes = [check.code for check in run_checks(Situation(engine.reader, FIRST, engine.now_ms))]
    assert (expected.has_copies, codes.count("pool.fence-slow")) == (False, 1)
    engine.run(StoreFenceProof(pool=pool, revision=1, proof=FenceProof(result="failed", problem="it wrote")))
    assert (failover_line(engine.reader).state, doctor(engine)) == ("open", {"pool.fence-failed": "warn"})
    await watch.wait(1000, step_s=500)
    assert ("vm-unprotected", "web") in watch.listed()

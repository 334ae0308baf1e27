"""What alerts and `doctor` say about a pool on a LUN."""

import pytest
from msgspec.structs import replace

from girginosvm.core.parsing.units import GIB
from girginosvm.features.ha.shared_standby.commands import PromoteVm
from girginosvm.features.monitoring.diagnostics.facts import Situation
from girginosvm.features.monitoring.diagnostics.pool_checks import check_shared_pools
from girginosvm.features.replication.lun_access.fence_commands import FenceNode
from girginosvm.features.storage.lun_pool.commands import ReportLunPaths
from girginosvm.features.storage.lun_pool.records import LunFigures
from girginosvm.features.storage.shared_pool.commands import StorePoolSettings
from tests.support.incident_records import incident_of
from tests.support.lun_access import LunEntries
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import run_vm
from tests.support.shared_failover import protect_shared
from tests.support.shared_pools import LUN, add_shared_pool, report_shared_pool


@pytest.fixture
def lun(watch):
    entries = LunEntries(watch.engine, add_shared_pool(watch.engine, "san", LUN))
    entries.claim(FIRST)
    for node in (FIRST, SECOND, THIRD):
        entries.admit(node)
        report_paths(entries, node)
    return entries


def report_paths(lun, node, **figures):
    usual = LunFigures(paths=2, paths_up=2, size_bytes=1000 * GIB, registrations=6)
    lun.send(ReportLunPaths, node, figures=replace(usual, **figures))


def alerts(watch):
    return [(alert.rule, alert.text) for alert in watch.alerts() if alert.resource == "pool"]


def doctor(engine):
    checks = check_shared_pools(Situation(engine.reader, SECOND, engine.now_ms))
    return [(check.state, check.says.removeprefix("pool san: ")) for check in checks if check.code == "pool.lun"]


@pytest.mark.parametrize(
    ("figures", "text"),
    [
        ({"paths_up": 1}, "only some paths to the LUN are up: first (1/2)"),
        (
            {"size_bytes": 900 * GIB},
            "the pool cannot grow, because these nodes still see a smaller LUN: first (900 GiB)",
        ),
        ({"registrations": 38}, "the LUN has 38 registrations for 6 paths, and arrays limit their number"),
    ],
)
async def test_degraded_lun_has_the_same_finding_in_alert_and_doctor(engine, watch, lun, figures, text):
    report_paths(lun, FIRST, **figures)
    await watch.wait(360, step_s=120)
    assert (alerts(watch), doctor(engine)) == ([("lun-degraded", f"storage pool san: {text}")], [("warn", text)])
    report_paths(lun, FIRST, registrations=37)
    await watch.wait(120, step_s=60)
    assert (alerts(watch), doctor(engine)) == ([], [])


async def test_node_without_a_path_is_one_alert_and_its_last_paths_do_not_count(engine, watch, lun):
    report_paths(lun, FIRST, paths_up=0)
    report_shared_pool(engine, lun.id, FIRST, problem="no path is up")
    await watch.wait(360, step_s=120)
    assert alerts(watch) == [("pool-unavailable", "storage pool san on first cannot be used: no path is up")]


async def test_only_doctor_warns_of_one_path_and_of_an_array_without_tas(engine, watch, lun):
    report_paths(lun, FIRST, paths=1, paths_up=1)
    without_tas = replace(LUN, reports_aborts=False)
    engine.run(StorePoolSettings(pool=lun.id, revision=1, settings=without_tas, key=""))
    await watch.wait(360, step_s=120)
    one_path = ("warn", "these nodes have only one path to the LUN: first")
    tas = ("warn", "the array has TAS=0, so its VMs do not fail over automatically")
    assert (alerts(watch), doctor(engine)) == ([], [tas, one_path])
    engine.run(StorePoolSettings(pool=lun.id, revision=2, settings=replace(without_tas, trust_abort=True), key=""))
    assert doctor(engine) == [one_path]


async def test_forgotten_reservation_is_an_alert_for_an_hour(engine, watch, lun):
    lun.admit(FIRST, is_forgotten=True)
    await watch.wait(60, step_s=30)
    assert ([rule for rule, _ in alerts(watch)], doctor(engine)[0][0]) == (["lun-reservation-lost"], "fail")
    await watch.wait(3900, step_s=1300)
    await watch.wait(120, step_s=60)
    assert (alerts(watch), doctor(engine)) == ([], [])


async def test_turn_of_an_absent_node_is_an_alert_until_its_fence_has_ended(engine, watch, lun):
    lun.take_turn(FIRST)
    assert doctor(engine) == []
    watch.set_away(FIRST)
    await watch.wait(120, step_s=40)
    text = "changes of disks wait for node first, which is unreachable"
    assert (alerts(watch), doctor(engine)) == ([("fence-waiting", f"storage pool san: {text}")], [("fail", text)])
    engine.run(FenceNode(pool=lun.id, node=FIRST))
    assert doctor(engine) == [("fail", "node first is not fenced yet: no node has reported on that fence")]
    lun.report_fence(SECOND)
    await watch.wait(120, step_s=60)
    assert (alerts(watch), doctor(engine)) == ([], [])


async def test_late_fence_of_a_node_names_the_vms_that_wait_for_it(engine, watch, lun):
    vms = [run_vm(engine, name, pool=lun.id) for name in ("web", "stays")]
    lun.record(FIRST, *engine.reader.column("SELECT path FROM vm_disk ORDER BY path"))
    protect_shared(engine, vms[0], SECOND)
    watch.set_away(FIRST)
    engine.run(PromoteVm(vm=vms[0]))
    await watch.wait(120, step_s=40)
    ((rule, text),) = alerts(watch)
    assert (rule, "until their former node is fenced (1: web)" in text) == ("fence-waiting", True)
    assert [vm.step for vm in incident_of(engine).vms if vm.name == "web"] == ["inspect"]

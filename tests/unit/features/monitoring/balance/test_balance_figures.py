"""When a node counts as short or as busy, and how new VMs avoid it."""

from contextlib import closing

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Invalid
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.monitoring.balance.commands import SetBalance
from girginosvm.features.monitoring.balance.figures import HostLayout, summarize
from girginosvm.features.monitoring.balance.hours import is_within
from girginosvm.features.monitoring.balance.level_reconciler import LevelReconciler
from girginosvm.features.monitoring.balance.records import Policy, load_policy
from girginosvm.features.monitoring.balance.reports import ReportBusyLevel
from girginosvm.features.monitoring.metrics.recent import RecentNeeds
from girginosvm.features.shared.timestamps import parse_time_ms
from tests.support.balance_cluster import IDLE, add_interval
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import run_round
from tests.support.member_records import FIRST
from tests.support.node_records import create_cluster, create_vm


def measured(loads, host=IDLE):
    recent = RecentNeeds()
    for number, cores in enumerate(loads, 1):
        add_interval(recent, 30_000 * number, cores if isinstance(cores, dict) else {"vm": cores}, host)
    return recent


@pytest.mark.parametrize(
    ("loads", "is_short", "percent"),
    [
        ([12] * 10, True, 150),
        ([8] * 5 + [2] + [8] * 4, True, 100),
        ([7] * 10, False, 87),
        ([1] * 5 + [16] * 5, False, 200),
        ([8] * 9 + [0], False, 90),
    ],
)
def test_shortage_has_lasted_and_still_lasts(loads, is_short, percent):
    cpu = summarize(measured(loads).last(5, 300_000), HostLayout()).cpu
    assert (cpu.is_short, cpu.percent) == (is_short, percent)


def test_spike_counts_on_a_target_but_is_little_relief():
    figures = summarize(measured([0] * 9 + [4]).last(5, 300_000), HostLayout())
    assert figures.vms["vm"] == (4000, GIB, 400)


def test_dedicated_cores_shrink_a_target():
    cpu = summarize(measured([4] * 10).last(5, 300_000), HostLayout()).cpu.without_cpus(4)
    assert (cpu.percent, cpu.limit) == (100, 3600)


def test_too_few_old_or_interrupted_measurements_give_no_figures():
    assert measured([8] * 9).last(5, 270_000) == []
    recent = measured([8] * 10)
    assert (len(recent.last(5, 330_000)), recent.last(5, 400_000)) == (10, [])
    recent.add({"": IDLE}, {"": IDLE}, 300_000, 400_000)
    add_interval(recent, 430_000, {})
    assert recent.last(5, 430_000) == []


def test_idle_dedicated_cores_do_not_hide_a_shortage_of_the_others():
    intervals = measured([{"vds": 1, "vps": 4}] * 10).last(5, 300_000)
    figures = summarize(intervals, HostLayout(dedicated_cpus=4, dedicated_vms={"vds"}))
    assert (figures.cpu.percent, figures.vms["vds"][0]) == (100, 0)


@pytest.mark.parametrize(
    ("free_mb", "layout", "is_short"),
    [
        (1024, HostLayout(GIB), False),
        (200, HostLayout(GIB), True),
        (1024, HostLayout(GIB, is_overcommitted=True), True),
        (1024, HostLayout(GIB, is_overcommitted=True, huge_bytes=12 * GIB), False),
    ],
)
def test_full_memory_is_a_shortage_only_if_more_may_be_needed(free_mb, layout, is_short):
    recent = measured([1] * 10, replace(IDLE, memory_used_bytes=16 * GIB - free_mb * MIB))
    assert summarize(recent.last(5, 300_000), layout).memory.is_short == is_short


async def test_level_is_reported_rarely_and_withdrawn_without_figures(cluster, engine):
    vm, reconciler, reports = cluster.add("web", 0), LevelReconciler(cluster.contexts[FIRST]), []
    for minute, cores in enumerate([1, 5] + [4.2, 5] * 8 + [8, 1] * 4 + [None] * 5):
        cluster.cores[vm] = cores
        cluster.wait(1, measuring=[FIRST] if cores else [])
        entries = len(engine.log)
        await run_round(reconciler)
        reports += [(minute, engine.reader.value("SELECT level FROM node_busy"))] * (len(engine.log) - entries)
    assert reports == [(1, 1), (18, 2), (28, None)]


def test_new_vms_avoid_a_busy_node_until_the_other_one_is_much_fuller(engine):
    create_cluster(engine, "n2")
    engine.run(ReportBusyLevel(node=NODE, level=1))
    assert [create_vm(engine, name, memory_mb=2048)["node"] for name in "abc"] == ["n2", "n2", NODE]
    engine.run(SetBalance(place_by_load=False))
    engine.run(ReportBusyLevel(node=NODE, level=1))
    assert create_vm(engine, "d")["node"] == NODE


def test_everything_is_off_in_an_upgraded_cluster():
    with closing(Engine(level=3)) as engine:
        engine.furnish()
        engine.raise_level(4)
        assert load_policy(engine.reader) == Policy(is_automatic=False, places_by_load=False)


def test_hours_are_taken_as_people_write_them(engine):
    written = {"22-6": "22:00-06:00", " 9.30 - 12 , 20:00-24:00": "09:30-12:00,20:00-24:00", "Always": "always"}
    assert {text: engine.run(SetBalance(hours=text))["hours"] for text in written} == written
    for text in ("night", "22", "25-3", "3-3", "1:60-2", "1-2,"):
        with pytest.raises(Invalid, match="not a range of hours"):
            engine.run(SetBalance(hours=text))


@pytest.mark.parametrize(
    ("time", "is_open"), [("01-10 20:59", False), ("01-10 21:00", True), ("01-10 04:59", True), ("07-10 04:00", False)]
)
def test_hours_cross_midnight_and_follow_summer_time(time, is_open):
    assert (
        is_within("22:00-06:00", "Europe/Berlin CET-1CEST,M3.5.0,M10.5.0/3", parse_time_ms(f"2027-{time}")) == is_open
    )

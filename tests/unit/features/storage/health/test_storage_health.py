"""The rules of `status --storage` on a fake host. ``tests/drivers/test_disks.py`` has what real disks can show."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import NotFound
from girginosvm.core.host.disk_types import DiskScan, ScannedArray, ScannedPlace, ScanOrder, SmartValues, Space
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.daemon.diagnostics.physical_disk_facts import physical_disk_facts
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.physical_disk_checks import check_physical_disks
from girginosvm.features.storage.health import monitor
from girginosvm.features.storage.health.commands import MAX_PARTS, ReportStorageHealth
from girginosvm.features.storage.health.handlers import show_health
from girginosvm.features.storage.health.history import DAY_MS, FORGET_AFTER_MS
from girginosvm.features.storage.health.queries import ListPhysicalDisks
from girginosvm.features.storage.health.records import StoragePart
from girginosvm.features.storage.health.requests import ShowStorageHealth
from tests.support.disk_bench import FAST, HEALTHY, THIN, DiskNode, FakeHardware, nvme, part_of, problems
from tests.support.feature_engine import ADMIN, NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import add_node, add_pool
from tests.support.replica_records import FIRST, SECOND, THIRD, create_members, replicate, run_vm

ROOMY = Space(capacity_bytes=100 * GIB, free_bytes=50 * GIB, inodes=10_000, free_inodes=5000)

AT_END_OF_LIFE = {
    "passed": False,
    "critical_warning": 4,
    "used_percent": 100,
    "media_errors": 0,
    "spare_percent": 100,
    "min_spare_percent": 10,
}


class Node(DiskNode):
    def __init__(self, engine: Engine, root: Path) -> None:
        super().__init__(engine, root)
        self.fast = self.context.host_path(FAST)
        self.disks = FakeHardware(self.host.state, self.fast)

    def set_alpha(self, **fields: Any) -> None:
        self.disks.plug(replace(nvme("ALPHA", "nvme0n1"), **fields))

    def restart_agent(self) -> None:
        del monitor._MONITORS[self.context]

    def doctor(self) -> list[tuple[str, str]]:
        checks = check_physical_disks(Facts(physical_disks=physical_disk_facts(self.context)))
        return [(check.state, check.says) for check in checks]


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with contextlib.closing(Engine()) as engine:
        yield Node(engine, tmp_path)


@pytest.mark.parametrize(
    ("media", "values", "state", "findings"),
    [
        ("hdd", {"passed": False}, "fail", ["smart-failed"]),
        ("nvme", {"passed": False, "critical_warning": 1}, "fail", ["spare-exhausted"]),
        ("nvme", {"passed": False, "critical_warning": 2}, "warn", ["hot"]),
        ("nvme", {"passed": False, "critical_warning": 32}, "fail", ["critical-warning"]),
        ("nvme", AT_END_OF_LIFE, "warn", ["worn"]),
        ("nvme", AT_END_OF_LIFE | {"used_percent": 99}, "fail", ["critical-warning", "worn"]),
        ("nvme", AT_END_OF_LIFE | {"critical_warning": 12}, "fail", ["critical-warning", "worn"]),
        ("nvme", AT_END_OF_LIFE | {"media_errors": 1}, "fail", ["critical-warning", "media-errors", "worn"]),
        ("nvme", AT_END_OF_LIFE | {"spare_percent": 15}, "fail", ["critical-warning", "spare-low", "worn"]),
        ("nvme", {"spare_percent": 15, "min_spare_percent": 10}, "warn", ["spare-low"]),
        ("nvme", {"spare_percent": 100, "min_spare_percent": 99, "temperature_c": 72}, "ok", []),
        ("ssd", {"used_percent": 90, "media_errors": 1}, "warn", ["media-errors", "worn"]),
        ("ssd", {"used_percent": 89, "temperature_c": 69}, "ok", []),
        ("hdd", {"pending_sectors": 1, "reallocated_sectors": 8}, "warn", ["pending-sectors", "reallocated-sectors"]),
        ("hdd", {"temperature_c": 60}, "warn", ["hot"]),
        ("hdd", {"temperature_c": 60, "max_temperature_c": 65}, "ok", []),
    ],
)
async def test_smart_values_are_judged(node: Node, media: str, values: Any, state: str, findings: list[str]) -> None:
    node.set_alpha(media=media, smart=SmartValues(**{"passed": True, **values}))
    health = await node.check()
    assert (health.verdict, part_of(health, "ALPHA").findings) == (state, findings)


@pytest.mark.parametrize(
    ("media", "used", "ending"),
    [("ssd", None, "its wear is unknown"), ("ssd", 0, "0 % of its life used"), ("hdd", None, "SMART shows no problem")],
)
async def test_ssd_without_a_figure_says_that(node: Node, media: str, used: int | None, ending: str) -> None:
    node.set_alpha(media=media, smart=SmartValues(passed=True, used_percent=used))
    assert part_of(await node.check(), "ALPHA").says.endswith(ending)


@pytest.mark.parametrize(
    ("gap", "media", "state", "text", "doctor"),
    [
        ("no-program", "hdd", "unknown", "install the package smartmontools", "warn"),
        ("unsupported", "hdd", "unknown", "RAID controller", "ok"),
        ("unreadable", "ssd", "unknown", "smartctl -x /dev/nvme0n1", "ok"),
        ("asleep", "hdd", "unknown", "smartctl -x /dev/nvme0n1", "ok"),
        ("timeout", "virtual", "warn", "cable", "warn"),
        ("no-program", "virtual", "ok", "", "ok"),
    ],
)
async def test_disk_without_data_is_ok_only_if_virtual(
    node: Node, gap: str, media: str, state: str, text: str, doctor: str
) -> None:
    node.set_alpha(smart=None, smart_gap=gap, media=media)
    health = await node.check()
    assert (health.verdict, text in part_of(health, "ALPHA").next, node.doctor()[0][0]) == (state, True, doctor)
    if (state, doctor) == ("unknown", "ok"):
        assert node.doctor()[0][1] == "3 of 4 disks are known to be healthy"


async def test_values_of_sleeping_disk_count_for_a_day_and_bad_ones_for_ever(node: Node) -> None:
    node.disks.set_critical_warning("BRAVO", 4)
    await node.check()
    node.set_alpha(smart=None, smart_gap="asleep")
    node.disks.plug(replace(nvme("BRAVO", "nvme1n1"), smart=None, smart_gap="asleep"))
    assert problems(await node.check()) == {"BRAVO": ["critical-warning"]}
    node.pass_time(DAY_MS)
    assert problems(await node.check()) == {"ALPHA": ["asleep"], "BRAVO": ["critical-warning", "asleep"]}


@pytest.mark.parametrize(
    ("name", "fields", "findings"),
    [
        ("fast", {"free_bytes": 500 * MIB}, ["space-full"]),
        ("fast", {"free_bytes": 2 * GIB}, ["space-low"]),
        ("fast", {"free_inodes": 99}, ["inodes-full"]),
        ("fast", {"free_inodes": 499}, ["inodes-low"]),
        ("fast", {"inodes": 0, "free_inodes": 0}, []),
        ("fast", {"is_read_only": True}, ["read-only"]),
        ("thin", {"metadata_percent": 81}, ["metadata-low"]),
        ("thin", {"metadata_percent": 91, "free_bytes": 0}, ["space-full", "metadata-full"]),
        ("database", {"free_bytes": 63 * MIB}, ["space-full"]),
        ("database", {"free_bytes": 4 * GIB}, ["space-low"]),
    ],
)
async def test_space_is_judged(node: Node, name: str, fields: Any, findings: list[str]) -> None:
    path = {"fast": node.fast, "thin": THIN, "database": str(node.context.settings.path("db"))}[name]
    node.disks.put(path, ScannedPlace(space=replace(ROOMY, **fields)))
    assert problems(await node.check()) == ({name: findings} if findings else {})
    assert (node.doctor()[0][0] == "ok") == (set(findings) <= {"space-full", "space-low"})


async def test_counters_and_values_at_a_limit_write_nothing_to_the_log(node: Node) -> None:
    lengths = []
    for step in range(4):
        smart = SmartValues(passed=True, reallocated_sectors=8 + step, temperature_c=60 - step, power_on_hours=step)
        node.set_alpha(media="hdd", smart=smart)
        node.disks.put(node.fast, ScannedPlace(space=replace(ROOMY, free_inodes=499 + step)))
        node.disks.read_bad_sector("BRAVO")
        assert f"bad sectors ({8 + step})" in part_of(await node.check(), "ALPHA").says
        lengths.append(len(node.engine.log))
    assert len(set(lengths)) == 1
    node.set_alpha(media="hdd", smart=SmartValues(passed=True, temperature_c=54))
    await node.check()
    assert node.engine.event_texts("storage.problem-ended") == [
        "on node h1, disk nvme0n1 (serial number ALPHA) no longer has a known problem"
    ]
    assert len(node.engine.event_texts("storage.problem")) == 3


async def test_io_errors_are_counted_once_follow_the_disk_through_a_boot_and_end_after_a_day(node: Node) -> None:
    node.disks.log_io_error("nvme1n1", age_ms=DAY_MS)
    node.disks.log_io_error("sr0")
    node.disks.read_bad_sector("ALPHA")
    await node.check()
    assert "24 hours (1)" in part_of(await node.check(), "ALPHA").says
    node.restart_agent()
    node.disks.change(boot_id="2", io_errors=())
    node.disks.plug(nvme("ALPHA", "nvme1n1"))
    node.disks.plug(nvme("BRAVO", "nvme0n1"))
    node.disks.log_io_error("nvme1n1")
    health = await node.check()
    assert (problems(health), "24 hours (2)" in part_of(health, "ALPHA").says) == ({"ALPHA": ["io-errors"]}, True)
    node.pass_time(DAY_MS)
    assert problems(await node.check()) == {}


async def test_disk_that_is_swapped_between_two_scans_takes_its_errors_along(node: Node) -> None:
    await node.check()
    node.disks.read_bad_sector("BRAVO")
    node.disks.replace_in_array("BRAVO", "DELTA")
    assert problems(await node.check()) == {}


async def test_disk_that_is_gone_after_a_boot_is_missing_until_its_pool_is_accepted(node: Node) -> None:
    await node.check()
    node.restart_agent()
    node.disks.pull("ALPHA")
    node.disks.put(node.fast, ScannedPlace(disks=("nvme2n1",)))  # its mount point
    node.pass_time(DAY_MS)
    await node.check()  # before the pool's own report
    add_pool(node.engine, NODE, pool="fast", free_gb=0, problem="it is not mounted")
    node.pass_time(DAY_MS)
    health = await node.check()
    assert problems(health) == {"ALPHA": ["missing"], "fast": ["pool-problem"]}
    assert (part_of(health, "ALPHA").vms, part_of(health, "CHARLIE").pools) == (["web"], ["thin"])
    assert node.doctor() == [("fail", part_of(health, "ALPHA").says)]
    add_pool(node.engine, NODE, pool="fast")
    assert problems(await node.check()) == {}
    node.pass_time(FORGET_AFTER_MS)
    await node.check()
    add_pool(node.engine, NODE, pool="fast", free_gb=0, problem="it is not mounted")
    assert problems(await node.check()) == {"fast": ["pool-problem"]}


async def test_bad_disk_without_a_pool_stops_alarming_when_it_is_pulled(node: Node) -> None:
    node.disks.plug(replace(nvme("SPARE", "nvme9n1"), is_offline=True))
    assert problems(await node.check()) == {"SPARE": ["offline"]}
    node.disks.unplug("nvme9n1")
    assert problems(await node.check()) == {}


async def test_rebuilding_array_only_warns(node: Node) -> None:
    await node.check()
    node.disks.pull("BRAVO")
    node.disks.change(arrays=(ScannedArray(name="md0", level="raid1", slots=2, missing=1, is_rebuilding=True),))
    health = await node.check()
    assert (health.verdict, problems(health)) == ("warn", {"md0": ["raid-rebuilding"]})


async def test_vm_counts_only_on_the_disks_of_its_logical_volume(node: Node) -> None:
    volume = node.engine.rows("SELECT path FROM vm_disk WHERE path LIKE '/dev/%'")[0]["path"]
    node.disks.put(volume, ScannedPlace(disks=("nvme2n1",)))
    health = await node.check()
    assert (part_of(health, "BRAVO").vms, part_of(health, "CHARLIE").vms) == ([], ["db"])


async def test_failed_scan_leaves_nothing_ok_and_keeps_failures(node: Node) -> None:
    node.disks.set_critical_warning("ALPHA", 4)
    await node.check()
    node.host.state.fail("disks.scan", "program-timeout", "the scan did not finish")
    health = await node.check()
    assert {part.serial: part.state for part in health.parts} == {"ALPHA": "fail"} | dict.fromkeys(
        ("", "system", "BRAVO", "CHARLIE"), "unknown"
    )
    assert part_of(health, "").says.endswith("(the scan did not finish)")
    assert node.engine.rows("SELECT 1 FROM storage_health WHERE state = 'ok'") == []
    assert len(node.engine.event_texts("storage.%")) == 1
    node.pass_time(60_000)
    await run_round(node.reconciler)
    assert len(node.engine.rows("SELECT 1 FROM storage_health WHERE state = 'ok'")) == 3


async def test_unreadable_kernel_log_and_damaged_history_do_not_end_the_scan(node: Node) -> None:
    node.context.settings.path(monitor.HISTORY_FILE).write_bytes(b"\xff{")
    node.context.settings.path("disks.new").mkdir()  # so it cannot be written either
    node.disks.change(kernel_log_error="/dev/kmsg: Operation not permitted")
    health = await node.check()
    assert (health.verdict, problems(health)) == ("unknown", {"": ["kernel-log-unreadable"]})


async def test_unreachable_node_has_no_disk_that_is_ok(node: Node) -> None:
    add_node(node.engine, "n2")
    good = StoragePart(kind="disk", key="a", name="sda", state="ok", serial="A")
    bad = replace(good, key="b", serial="B", state="fail", findings="smart-failed of-a-later-release")
    node.engine.run(ReportStorageHealth(node="n2", parts=(good, bad)), node="n2")
    node.engine.run(ReportReachability(node="n2", away=True))
    health = await show_health(node.context, ShowStorageHealth(node="N2"), ADMIN)
    assert [(part.serial, part.state) for part in health.parts] == [("B", "fail"), ("", "unknown"), ("A", "unknown")]
    listed = ListPhysicalDisks(filter="node=n2,state=unknown").fetch(node.engine.reader).items
    assert [(disk.serial, disk.findings) for disk in listed] == [("A", ["unreachable"])]
    with pytest.raises(NotFound, match="node n3 does not exist"):
        await show_health(node.context, ShowStorageHealth(node="n3"), ADMIN)


async def test_scans_are_shared_and_the_reconciler_waits_five_minutes(node: Node) -> None:
    orders = []

    async def scan(order: ScanOrder) -> DiskScan:
        orders.append(order)
        node.pass_time(1000)
        await asyncio.sleep(0)
        return await node.disks.scan(order)

    node.host.disks.scan = scan
    await asyncio.gather(*(show_health(node.context, ShowStorageHealth(), ADMIN) for _ in range(20)))
    await show_health(node.context, ShowStorageHealth(max_age_s=600), ADMIN)
    assert len(orders) == 2  # the first had begun before the others were asked for
    await run_round(node.reconciler)
    assert len(orders) == 2
    node.pass_time(310_000)
    await run_round(node.reconciler)
    assert len(orders) == 3


async def test_report_of_too_many_disks_keeps_the_bad_ones(node: Node) -> None:
    disks = [replace(nvme(f"{number:03}" * 50, f"sd{number}"), model="m" * 200) for number in range(MAX_PARTS + 5)]
    node.disks.change(disks=(*node.disks.stored().disks, *disks[:-1], replace(disks[-1], is_offline=True)))
    await node.check()
    assert node.engine.rows("SELECT count(*) AS n, sum(state = 'fail') AS bad FROM storage_health") == [
        {"n": MAX_PARTS, "bad": 1}
    ]


async def test_health_is_answered_below_feature_level_3(tmp_path: Path) -> None:
    with contextlib.closing(Engine(level=2)) as engine:
        node = Node(engine, tmp_path)
        node.set_alpha(smart=replace(HEALTHY, passed=False))
        length = len(engine.log)
        assert (part_of(await node.check(), "ALPHA").vms, len(engine.log)) == (["web"], length)


@pytest.mark.parametrize("member", [FIRST, SECOND, THIRD])
async def test_replicated_vm_counts_on_both_of_its_nodes(tmp_path: Path, member: str) -> None:
    with contextlib.closing(Engine()) as engine:
        create_members(engine)
        replicate(engine, run_vm(engine, "web"))
        health = await show_health(
            ReconcilerHarness(engine, tmp_path, node=member).context, ShowStorageHealth(node=member), ADMIN
        )
        assert part_of(health, "FAKE0001").vms == ([] if member == THIRD else ["web"])

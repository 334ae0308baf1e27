"""Disks fail, vanish and are replaced: on the fake host, and on QEMU's NVMe with the real kernel, smartctl, mdadm and
LVM. The tests are the steps of one story, since the real host takes long to start."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import NamedTuple

import pytest

from girginosvm.core.host.disk_types import ScanOrder
from tests.drivers.drbd_hosts import attach_commands
from tests.support.disk_bench import FAST, THIN, DiskNode, FakeHardware, Hardware, part_of, problems
from tests.support.feature_engine import Engine
from tests.support.lab.disk_host import DiskHost
from tests.support.lab.kernel_host import KernelHosts

_MORE_VOLUMES = f"""
vgcreate wide /dev/vdb /dev/vdc
lvcreate --size 8M --name second wide /dev/vdc
lvcreate --virtualsize 8M --name sparse data-vg/thin
modprobe --all loop drbd
truncate -s 16M "$0/replica.raw"
loop=$(losetup --find --show "$0/replica.raw")
{attach_commands("r7", 7, "$loop")}
"""


class Bench(NamedTuple):
    node: DiskNode
    hardware: Hardware


@contextlib.contextmanager
def real_host(fast: str) -> Iterator[DiskHost]:
    machines = KernelHosts(0)
    host = DiskHost(machines.state / "h1", machines.switch)
    machines.hosts.append(host)
    with machines:
        host.prepare(fast)
        yield host


@pytest.fixture(scope="module", params=["fake", pytest.param("real", marks=pytest.mark.lab)])
def bench(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Bench]:
    with contextlib.ExitStack() as stack:
        node = DiskNode(stack.enter_context(contextlib.closing(Engine())), tmp_path_factory.mktemp("disks"))
        fast = node.context.host_path(FAST)
        hardware: Hardware = FakeHardware(node.host.state, fast)
        if request.param == "real":
            host = hardware = stack.enter_context(real_host(fast))
            host.run("mkdir", "-p", node.context.settings.path("db"), node.context.settings.path("storage"))
        node.host.disks = hardware
        yield Bench(node, hardware)


async def check_tracing(host: DiskHost, fast: str) -> None:
    """Volumes are traced through LVM, DRBD and loop devices."""
    host.run("sh", "-ec", _MORE_VOLUMES, fast, timeout=180)
    order = ScanOrder(("/dev/wide", THIN), ("/dev/drbd7", "/dev/wide/second", "/dev/data-vg/sparse", "/dev/a/b"))
    places = (await host.scan(order)).places
    mirror = set(map(host.name_of, ("BRAVO", "CHARLIE")))
    assert {path: set(place.disks) for path, place in places.items()} == {
        "/dev/drbd7": {host.name_of("ALPHA")},
        "/dev/wide": {"vdb", "vdc"},
        "/dev/wide/second": {"vdc"},
        THIN: mirror,
        "/dev/data-vg/sparse": mirror,
        "/dev/a/b": set(),
    }
    assert places[THIN].space.metadata_percent > 0


async def test_healthy_disks_have_their_pools_and_vms(bench: Bench) -> None:
    health = await bench.node.check()
    assert (health.verdict, problems(health)) == ("ok", {})
    users = {name: (part_of(health, name).pools, part_of(health, name).vms) for name in ("ALPHA", "BRAVO", "md0")}
    assert users == {"ALPHA": (["fast"], ["web"]), "BRAVO": (["thin"], ["db"]), "md0": (["thin"], ["db"])}
    smart = part_of(health, "ALPHA").smart
    assert (smart.passed, smart.critical_warning, smart.temperature_c) == (True, 0, 50)
    assert part_of(health, "system").says.endswith("a virtual disk without SMART")
    assert 0 < part_of(health, "fast").free_bytes <= part_of(health, "fast").size_bytes
    if isinstance(bench.hardware, DiskHost):  # ATA, which needs other rights than NVMe
        assert (part_of(health, "ECHO").smart.passed, part_of(health, "ECHO").smart.reallocated_sectors) == (True, 0)
        assert part_of(health, "thin").size_bytes == 32 << 20
        await check_tracing(bench.hardware, bench.node.context.host_path(FAST))


async def test_critical_warning_io_error_and_failed_member_are_failures(bench: Bench) -> None:
    bench.hardware.set_critical_warning("ALPHA", 4)
    bench.hardware.read_bad_sector("BRAVO")
    bench.hardware.fail_in_array("BRAVO")
    health = await bench.node.check()
    assert health.verdict == "fail"
    assert problems(health) == {
        "ALPHA": ["critical-warning"],
        "BRAVO": ["raid-faulty", "io-errors"],
        "md0": ["raid-degraded"],
    }
    alpha = part_of(health, "ALPHA")
    assert alpha.says == (
        f"disk {alpha.name} (serial number ALPHA): the disk reports a critical warning (its reliability is degraded); "
        "pools: fast; VMs: web"
    )
    assert "girginosvm node evacuate h1" in alpha.next
    failed = bench.node.engine.rows("SELECT serial FROM storage_health WHERE state = 'fail' ORDER BY serial")
    assert [row["serial"] for row in failed] == ["", "ALPHA", "BRAVO"]


async def test_member_that_is_pulled_is_missing(bench: Bench) -> None:
    bench.hardware.set_critical_warning("ALPHA", 0)
    bench.hardware.pull("BRAVO")
    health = await bench.node.check()
    assert problems(health) == {"BRAVO": ["missing"], "md0": ["raid-degraded"]}
    assert part_of(health, "BRAVO").vms == ["db"]


async def test_replaced_disk_stops_alarming_and_new_one_inherits_no_errors(bench: Bench) -> None:
    bench.hardware.replace_in_array("BRAVO", "DELTA")
    health = await bench.node.check()
    assert (health.verdict, problems(health), part_of(health, "DELTA").pools) == ("ok", {}, ["thin"])
    assert bench.node.engine.rows("SELECT 1 FROM storage_health WHERE serial = 'BRAVO' OR state <> 'ok'") == []


async def test_disk_that_vanishes_from_under_a_pool_is_a_failure(bench: Bench) -> None:
    bench.hardware.pull("ALPHA")
    health = await bench.node.check()
    alpha = part_of(health, "ALPHA")
    assert (alpha.state, alpha.findings, alpha.pools, alpha.vms) == ("fail", ["missing"], ["fast"], ["web"])
    assert "device-lost" in part_of(health, "fast").findings

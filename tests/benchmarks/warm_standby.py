"""Processor time and wall time of warm takeovers on one host, beside cold starts of the same VMs.

`WARM_VMS=50` is the default. The agent's drivers run on real libvirt and QEMU. The disks are files, so DRBD's promotion
is not part of it. Neither is the boot: the guests halt at the first instruction of their firmware.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from statistics import median
from unittest.mock import patch
from xml.etree import ElementTree as ET

from msgspec.structs import replace

from girginosvm.core.host.host_types import DiskSpec, DomainSpec, PowerState
from girginosvm.core.host.warm_standbys import WarmStandbySpec
from girginosvm.hypervisor.libvirt import domain_xml
from girginosvm.hypervisor.warm_standby.driver import LibvirtWarmStandbys
from tests.benchmarks.result_table import print_row
from tests.drivers.domain_drivers import MIB, QemuDriver
from tests.support.lab.lab_host import LabHost

_HALT = b"\xf4\xeb\xfd\x90"  # hlt, and a jump back to it


def measure() -> None:
    with LabHost() as host:
        host.root.chmod(0o711)
        firmware, add_platform = host.root / "halt.bin", domain_xml._add_platform
        firmware.write_bytes(_HALT * (MIB // 16))

        def add_halting_platform(root: ET.Element, spec: DomainSpec) -> None:
            add_platform(root, spec)
            ET.SubElement(root.find("os"), "loader", type="rom").text = str(firmware)

        with patch.object(domain_xml, "_add_platform", add_halting_platform):
            asyncio.run(_measure(host, int(os.environ.get("WARM_VMS", "50"))))


async def _measure(host: LabHost, count: int) -> None:
    driver = QemuDriver(host)
    standbys = LibvirtWarmStandbys(driver.connection, Path(f"/proc/{host.pid}/root"))
    specs = [_vm(driver, number) for number in range(count)]

    async def start_cold(spec: DomainSpec) -> None:
        await driver.domains.define(spec)
        await driver.domains.start(spec.id, generation=1)

    async def activate(spec: DomainSpec) -> None:
        if not await standbys.activate(WarmStandbySpec(spec)):
            raise RuntimeError("a warm standby is unusable")

    async def remove(some: list[DomainSpec]) -> None:
        if {domain.power for domain in await driver.domains.observe()} != {PowerState.RUNNING}:
            raise RuntimeError("a VM does not run")
        for spec in some:
            await driver.domains.power_off(spec.id, generation=1)
            await driver.domains.undefine(spec.id, generation=1)

    try:
        await start_cold(specs[0])  # libvirt probes QEMU once
        await remove(specs[:1])
        cold_ms, cold_s = await _run_all(host, specs, start_cold)
        await remove(specs)
        for spec in specs:
            await standbys.ensure(WarmStandbySpec(spec))
        memory_mib = median(map(_private_mib, host.qemu_pids(with_warm_standbys=True)))
        warm_ms, warm_s = await _run_all(host, specs, activate)
        await remove(specs)
    finally:
        await driver.close()
    print_row(
        f"{count} warm takeovers: processor time of each",
        f"{warm_ms:.0f} ms",
        f"cold start: {cold_ms:.0f} ms; the share is {warm_ms / cold_ms:.1%}, the goal 10%",
    )
    print_row(f"{count} warm takeovers: until the vCPUs run", _format_wall(warm_s), f"cold: {_format_wall(cold_s)}")
    print_row("private memory of a warm standby", f"{memory_mib:.0f} MiB", "")


def _vm(driver: QemuDriver, number: int) -> DomainSpec:
    spec, seed = driver.spec(f"w{number}", memory_bytes=256 * MIB), driver.spec().disks[0]
    nic = replace(spec.nics[0], mac=f"52:54:00:00:{number >> 8:02x}:{number & 255:02x}")
    return replace(spec, disks=(*spec.disks, DiskSpec(seed.path, "raw", "vdb", read_only=True)), nics=(nic,))


async def _run_all(
    host: LabHost, specs: list[DomainSpec], start: Callable[[DomainSpec], Awaitable[None]]
) -> tuple[float, list[float]]:
    """Start all VMs at once. Returns the processor time of each in ms, and the seconds until each one ran."""

    async def timed(spec: DomainSpec) -> float:
        await start(spec)
        return time.perf_counter() - began

    before_s = _host_cpu_s(host) + time.process_time()
    began = time.perf_counter()
    walls_s = await asyncio.gather(*map(timed, specs))
    used_s = time.process_time() + _host_cpu_s(host) - before_s
    return 1000 * used_s / len(specs), walls_s


def _host_cpu_s(host: LabHost) -> float:
    """Return the processor time of all processes of a host, with that of their children that have ended (proc(5))."""
    ticks = 0
    for pid in host.pids():
        with contextlib.suppress(OSError):  # it has just ended, and counts for its parent
            ticks += sum(map(int, Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def _private_mib(pid: int) -> float:
    rows = Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines()
    return sum(int(row.split()[1]) for row in rows if row.startswith("Private_")) / 1024


def _format_wall(seconds: list[float]) -> str:
    return f"median {median(seconds):.2f} s, last {max(seconds):.2f} s"

"""What keeping the interface names of a real Debian guest adds to the downtime of its import, beside guestfish.

It runs in the target system, which has libguestfs.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from girginosvm.core.clock import SystemClock
from girginosvm.core.converter.guest_jobs import GuestOrder, OpenGuest
from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.parsing.units import GIB
from girginosvm.core.system.child_process import descendants
from girginosvm.daemon.worker.client import ProcessWorkers
from girginosvm.features.transfer.vm_import.guest.access import run_job
from tests.benchmarks.result_table import print_row, ratio
from tests.support.import_guests import LINK_FILE, MAC, guestfish, order_for
from tests.support.import_sources import run
from tests.support.lab.debian_servers import esxi_server
from tests.support.node_processes import REPO

BY_HAND = f"""cat /etc/network/interfaces
mkdir-p /etc/systemd/network
write {LINK_FILE} "[Match]\\nMACAddress={MAC}\\n[Link]\\nName=ens192\\n"
write /etc/udev/rules.d/70-net.rules "ATTR{{address}}==\\"{MAC}\\", NAME=\\"ens192\\"\\n"
"""


def measure() -> None:
    subprocess.run([REPO / "build/target/run.sh", "python", "-m", __name__], cwd=REPO, check=True)


def _measure_in_target() -> None:
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        disk = _copy(Path(name), 2 * GIB)
        began = time.perf_counter()
        guestfish(disk, BY_HAND, inspects=True)
        by_hand_s = time.perf_counter() - began
        cold_s, large_mib = asyncio.run(_write(_copy(Path(name), 2048 * GIB), 2048 * GIB, head_start_s=0))
        warm_s, small_mib = asyncio.run(_write(_copy(Path(name), 2 * GIB), 2 * GIB, head_start_s=cold_s))
    for label, seconds in (("appliance started in advance", warm_s), ("appliance without a head start", cold_s)):
        comparison = f"guestfish -i: {by_hand_s:.1f} s ({ratio(seconds, by_hand_s)}); emulated, one run"
        print_row(f"import: keep the interface names, {label}", f"{seconds:.1f} s", comparison)
    print_row("import: memory for that, with a disk of 2 TiB", f"{large_mib} MiB", f"with 2 GiB: {small_mib} MiB")


def _copy(folder: Path, size_bytes: int) -> TargetDisk:
    shutil.copyfile(esxi_server(), path := folder / "copy.qcow2")
    run("qemu-img", "resize", "-q", path, str(size_bytes))
    return TargetDisk(str(path), "qcow2")


async def _write(disk: TargetDisk, size_bytes: int, head_start_s: float) -> tuple[float, int]:
    """Return the seconds from the end of the last pass to the result, and the most memory of all processes in MiB."""

    async def last_pass() -> GuestOrder:
        await asyncio.sleep(began - time.perf_counter())
        return order_for(disk)

    folder, began, most_kib = Path(disk.path).parent, time.perf_counter() + head_start_s, 0
    job = OpenGuest((size_bytes,), str(folder / "scratch"), uses_kvm=False, timeout_s=600)
    running = asyncio.create_task(run_job(ProcessWorkers(SystemClock(), folder / "no-socket"), job, last_pass))
    while not (await asyncio.wait([running], timeout=0.5))[0]:
        most_kib = max(most_kib, _resident_kib())
    duration_s = time.perf_counter() - began
    assert LINK_FILE in running.result().files, running.result()
    return duration_s, most_kib // 1024


def _resident_kib() -> int:
    total = 0
    for process in descendants():
        with contextlib.suppress(OSError):
            total += sum(map(int, re.findall(r"VmRSS:\s+(\d+)", Path(f"/proc/{process}/status").read_text())))
    return total


if __name__ == "__main__":
    _measure_in_target()

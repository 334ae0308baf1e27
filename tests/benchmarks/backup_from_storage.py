"""A backup after a restart of the guest and a change of 1 %, on real Ceph and on real thin LVM, beside restic.

The disk is that of ``vm_backup.py``. restic reads the same disk as a stream, where we read it: in the host with the
thin pool, or through ``rbd export``. The last backup is restored, and compared with what the guest has written.

The thin pool is in User-Mode Linux, where each start of a program is slow, and QEMU's monitor even more. So its VM
stays off.
"""

from __future__ import annotations

import asyncio
import compileall
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

import msgspec

from girginosvm.backup.stores.directory import create_marker
from girginosvm.core.storage.sources import Rbd
from tests.benchmarks import vm_backup
from tests.benchmarks.backup_after_new_qemu import _read
from tests.benchmarks.result_table import print_row, ratio
from tests.benchmarks.vm_backup import CHECKOUT, DISK, DISK_BYTES, RUNS, STEPS
from tests.drivers.ceph_hosts import CephDisk
from tests.support import thin_backup_scenarios as thin
from tests.support.backed_up_disk import BackedUpDisk
from tests.support.lab.ceph import POOL, in_network_of
from tests.support.lab.ceph_guests import ceph_lab, connected
from tests.support.lab.thin_host import thin_host

MODULE = "tests.benchmarks.backup_from_storage"
_KINDS = {"ceph": ("Ceph after a restart", RUNS), "thin": ("thin LVM in User-Mode Linux, VM off", 1)}  # and their runs
Figures = tuple[float, float, float, str]  # our seconds, those of them for the export, restic's, and our last snapshot


def measure() -> None:
    for kind in _KINDS:
        subprocess.run([CHECKOUT / "build/target/run.sh", "python", "-m", MODULE, kind], cwd=CHECKOUT, check=True)


async def _compare(disk: BackedUpDisk, stream: str, runs: int, *, has_guest: bool) -> Figures:
    """``stream`` is a line of the shell that ends where restic's command begins, and gives it the disk."""
    snapshot, rounds = "", []

    async def back_up(number: int) -> tuple[float, float]:
        nonlocal snapshot
        os.sync()
        began = time.perf_counter()
        (exported,) = (await disk.begin(str(number), str(number - 1) if number else None)).disks
        export_s = time.perf_counter() - began
        job = ("export", "ours", "0", snapshot, msgspec.json.encode(exported).decode())
        snapshot = vm_backup._run(*STEPS, *job, is_flushed=True).output
        assert await disk.drivers.disk_exports.finish(disk.vm, succeeded=True)
        wall_s = time.perf_counter() - began
        assert exported.is_incremental == bool(number), exported.snapshot_problem
        await disk.trim("near")
        return wall_s, export_s

    def run_restic(*options: str) -> float:
        return vm_backup._run(
            "bash", "-o", "pipefail", "-c", f"{stream} restic backup --stdin {' '.join(options)}"
        ).wall_s

    await disk.create(DISK_BYTES, base=os.path.abspath(DISK), base_format="raw", full_copy=True)
    if has_guest:
        await disk.start()
    await back_up(0)
    run_restic("--compression=off")  # this one is not measured
    for number in range(1, runs + 1):
        await _change(disk, number)
        if has_guest:
            await disk.restart()
        rounds.append((*await back_up(number), run_restic()))
    ours, export, restic = map(median, zip(*rounds, strict=True))
    return ours, export, restic, snapshot


async def _change(disk: BackedUpDisk, seed: int) -> None:
    writes = []
    for offset, length in vm_backup._change_disk(Path(DISK), seed):
        (data := disk.folder / f"data{len(writes)}").write_bytes(_read(Path(DISK), offset, length))
        writes.append(f"write -s {data} {offset} {length}")
    await (disk.as_guest if disk.is_running else disk.as_program)(*writes, "flush")


def _on_ceph() -> Figures:
    async def compare() -> Figures:
        async with connected(lab.ceph, host) as drivers:
            disk = CephDisk(drivers, lab.ceph, host.root)
            image = f"{POOL}/{Rbd(disk.path).image}"
            stream = f"rbd -c {lab.ceph.state}/ceph.conf export --no-progress {image} - |"
            return await _compare(disk, stream, _KINDS["ceph"][1], has_guest=True)

    with ceph_lab(1) as lab, in_network_of((host := lab.hosts[0]).pid):
        host.root.chmod(0o711)
        lab.ceph.set_propose_interval(1.0)
        return asyncio.run(compare())


def _on_thin_lvm() -> Figures:
    with thin_host(3072) as host:
        return tuple(json.loads(host.run_python(MODULE, "in-host", os.getcwd(), timeout=900)))


async def _in_thin_host() -> Figures:
    async with thin.agent(thin.WITHOUT_QEMU) as drivers:
        disk = thin.ThinDisk(drivers, thin.POOL, thin.ROOT)
        return await _compare(disk, f"<{disk.path}", _KINDS["thin"][1], has_guest=False)


def _enter(folder: str) -> None:
    os.environ.update(RESTIC_PASSWORD="bench", RESTIC_REPOSITORY=f"{folder}/restic", PYTHONPATH=str(CHECKOUT))
    os.environ.update(RESTIC_CACHE_DIR=f"{folder}/cache")
    os.chdir(folder)


def _print(kind: str) -> None:
    compileall.compile_dir(CHECKOUT / "girginosvm", quiet=1)
    vm_backup._fill_disk(Path(DISK))
    create_marker(Path("ours"))
    vm_backup._run("restic", "init")
    place, runs = _KINDS[kind]
    ours, export, restic, snapshot = _on_ceph() if kind == "ceph" else _on_thin_lvm()
    label = f"backup on {place}, 1 % changed; {runs} run{'s' * (runs > 1)}"
    print_row(label, f"{ours:.1f} s", f"restic: {restic:.1f} s")
    print_row("  of that for snapshot, comparison and export", f"{export:.2f} s")
    print_row("  share of restic's time", ratio(ours, restic), "goal: 0.15x")
    vm_backup._checked(vm_backup._restore("ours", snapshot, "raw"), "raw")


if __name__ == "__main__":
    if sys.argv[1] == "in-host":
        _enter(sys.argv[2])
        print(json.dumps(asyncio.run(_in_thin_host())))
    else:
        with tempfile.TemporaryDirectory(prefix="girginosvm-bench-", dir="/var/tmp") as temporary:
            _enter(temporary)
            _print(sys.argv[1])

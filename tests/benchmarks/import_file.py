"""The import of a disk file of 2 GiB, three quarters full, beside ``qemu-img convert`` with a flush."""

from __future__ import annotations

import asyncio
import os
import statistics
import subprocess
import time
from pathlib import Path

from girginosvm.core.clock import SystemClock
from girginosvm.core.converter.file_jobs import CopyFiles, DescribeFiles
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.daemon.worker.client import ProcessWorkers
from tests.benchmarks.result_table import format_range, print_row, ratio
from tests.support.import_files import new_target
from tests.support.lab.lab_host import LabHost
from tests.support.lab.lab_node import NETWORK_OPTIONS, LabNode
from tests.support.lab.namespaces import wait_until

RUNS = 3
SIZE_BYTES = 2 * GIB


def write_source(folder: Path, disk_format: str) -> Path:
    """Create the disk in a directory of its own, named as an upload."""
    raw, source = folder / "source.raw", folder / disk_format / f"0-disk.{disk_format}"
    source.parent.mkdir()
    with raw.open("wb") as file:
        for _ in range(SIZE_BYTES // (16 * MIB)):
            file.seek(4 * MIB, os.SEEK_CUR)
            file.write(os.urandom(MIB) * 12)
    subprocess.run(["qemu-img", "convert", "-f", "raw", "-O", disk_format, raw, source], check=True)
    raw.unlink()
    fsync_path(source)
    return source


def convert_s(source: Path) -> float:
    target, began = source.with_name("plain"), time.perf_counter()
    subprocess.run(["qemu-img", "convert", "-t", "writeback", "-O", "qcow2", source, target], check=True)
    duration_s = time.perf_counter() - began
    target.unlink()
    return duration_s


def job_s(source: Path) -> float:
    """Return the time of the job that copies, with the start of its worker."""
    workers, directory = ProcessWorkers(SystemClock(), source.with_name("no-socket")), str(source.parent)
    vm = asyncio.run(workers.run(DescribeFiles(directory)))
    target, began = new_target(source.with_name("target"), SIZE_BYTES), time.perf_counter()
    asyncio.run(workers.run(CopyFiles(directory, vm, (target,))))
    duration_s = time.perf_counter() - began
    subprocess.run(["qemu-img", "compare", "-q", source, target.path], check=True)
    os.unlink(target.path)
    return duration_s


def import_s(node: LabNode, source: Path) -> float:
    began = time.perf_counter()
    as_it_is = ("--disk-bus", "virtio", "--no-keep-interface-names")  # the disk has no system
    node("vm", "import", str(source), "--name", "imported", "--network", "lab", *as_it_is, timeout=600)
    duration_s = time.perf_counter() - began
    node.wait_state("imported", "stopped")
    node("vm", "destroy", "imported", "--purge", "--force")
    wait_until(lambda: node.find_vm("imported") is None, 60, "the VM to go")
    return duration_s


def measure() -> None:
    with LabHost() as host:
        node = LabNode(host)
        node.write_settings({})
        node.start()
        node("net", "pool", "add", *NETWORK_OPTIONS)
        for disk_format in ("qcow2", "vmdk"):
            source = write_source(host.state, disk_format)
            runs = [(convert_s(source), job_s(source), import_s(node, source)) for _ in range(RUNS)]
            plain, job, whole = zip(*runs, strict=True)
            for label, durations_s in (("the job that copies", job), ("all of vm import", whole)):
                times = ratio(statistics.median(durations_s), statistics.median(plain))
                comparison = f"qemu-img convert with a flush: {format_range(plain, 's')}; {times}"
                print_row(f"import 2 GiB of {disk_format}: {label}", format_range(durations_s, "s"), comparison)
            source.unlink()

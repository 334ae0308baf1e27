"""The move of a stopped VM beside `qemu-img convert` over the same link, and the bytes that a running VM with
snapshots sends. No guest boots."""

from __future__ import annotations

import os
import time

from girginosvm.core.parsing.units import MIB
from tests.benchmarks.result_table import print_row, ratio
from tests.support.lab.cluster import LabCluster
from tests.support.lab.disk_moves import disk_path, move, qemu_io, sent_bytes
from tests.support.node_processes import LocalApi, create_qcow2

STOPPED_MIB = 2048
SNAPSHOT_MIB = 256
_WRITE_MIB = 64
_NBD_PORT = 49200
_GIGABIT = ("tbf", "rate", "1gbit", "burst", "4mb", "latency", "20ms")


def measure() -> None:
    with LabCluster(2) as cluster:
        cluster.start_nodes(create_qcow2(cluster.state / "blank.qcow2"))
        cluster.join("h2")
        _measure_snapshots(cluster)
        vm = _create_vm(cluster, "stopped")
        _write(cluster, vm, 1, STOPPED_MIB)
        _measure_stopped(cluster, vm, "h1", "h2", "a link without a limit")
        cluster.hosts["h2"].run("tc", "qdisc", "add", "dev", "mgmt0", "root", *_GIGABIT)
        _measure_stopped(cluster, vm, "h2", "h1", "1 Gbit/s")


def _create_vm(cluster: LabCluster, name: str) -> str:
    options = ("--image", "tiny", "--network", "lab", "--memory", "64", "--disk", "2", "--node", "h1", "--no-start")
    return str(cluster.nodes["h1"]("vm", "create", name, *options)["vm"])


def _write(cluster: LabCluster, vm: str, pattern: int, size_mib: int) -> None:
    qemu_io(cluster, vm, 0, *(f"write -P {pattern} {at}M {_WRITE_MIB}M" for at in range(0, size_mib, _WRITE_MIB)))


def _measure_stopped(cluster: LabCluster, vm: str, source: str, target: str, link: str) -> None:
    plain_s = _convert_over_nbd(cluster, disk_path(cluster, vm, 0), source, target)
    duration_s = move(LocalApi(cluster.hosts[source].root), f"/v1/vms/{vm}/migrate", target=target)
    print_row(
        f"move of a stopped VM with {STOPPED_MIB} MiB, {link}",
        f"{duration_s:.1f} s",
        f"qemu-img convert to qemu-nbd, unencrypted: {plain_s:.1f} s ({ratio(duration_s, plain_s)}); one run",
    )


def _convert_over_nbd(cluster: LabCluster, disk: str, source: str, target: str) -> float:
    """Return the seconds until a copy is flushed on the target. The server ends with its only connection."""
    host = cluster.hosts[target]
    copy = host.root / "copy.qcow2"
    host.run("qemu-img", "create", "-q", "-f", "qcow2", str(copy), "2G")
    host.run("qemu-nbd", "--fork", "-fqcow2", "--cache=writeback", f"-b{host.address}", f"-p{_NBD_PORT}", str(copy))
    options = ("-n", "--target-is-zero", "-t", "writeback", "-f", "qcow2", "-O", "raw")
    began = time.perf_counter()
    cluster.hosts[source].run("qemu-img", "convert", *options, disk, f"nbd://{host.address}:{_NBD_PORT}", timeout=300)
    duration_s = time.perf_counter() - began
    copy.unlink()
    return duration_s


def _measure_snapshots(cluster: LabCluster) -> None:
    """Move a disk that shares data with both of its snapshots, and has some of its own."""
    node, source, vm = cluster.nodes["h1"], cluster.hosts["h1"], _create_vm(cluster, "snapshots")
    for number in (1, 2):
        _write(cluster, vm, number, SNAPSHOT_MIB // number)
        node("vm", "snapshot", "create", vm, "--name", f"s{number}")
    _write(cluster, vm, 3, SNAPSHOT_MIB // 4)
    node("vm", "start", vm)
    file_bytes, before = os.stat(disk_path(cluster, vm, 0)).st_blocks * 512, sent_bytes(source)
    move(LocalApi(source.root), f"/v1/vms/{vm}/migrate", target="h2")
    link_bytes = sent_bytes(source) - before
    print_row(
        "bytes on the link for a running VM with two snapshots",
        f"{link_bytes / MIB:.0f} MiB",
        f"its file: {file_bytes / MIB:.0f} MiB ({ratio(link_bytes, file_bytes)}); the link also carries its memory",
    )
    node("vm", "delete", vm, "--purge", "--force")

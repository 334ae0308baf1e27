"""VMs on a real LUN: a failover beside the same commands by hand, the fence of a host with many VMs, and writes.

`FAILOVERS=5` and `FENCED_VMS=50` are the defaults. The guests halt at once, since two cores cannot emulate that many.
Array and hosts run in User-Mode Linux, where a command takes longer than on a real host.
"""

from __future__ import annotations

import asyncio
import os
import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.lun.active_volumes import mapped_name
from girginosvm.hypervisor.lun.devices import gate_node
from tests.benchmarks import failover
from tests.benchmarks.result_table import format_range, print_row, ratio
from tests.support.lab.counting_vm import seconds_after
from tests.support.lab.lab_node import CHECKOUT
from tests.support.lab.lun_cluster import LunCluster, LunNode
from tests.support.lab.lun_lab import WWID
from tests.support.lab.lun_volume_device import FILES
from tests.support.lab.namespaces import wait_until
from tests.support.lab.warm_standbys import has_warm_standby

FAILOVERS = int(os.environ.get("FAILOVERS", "5"))
FENCED_VMS = int(os.environ.get("FENCED_VMS", "50"))
FAILOVERS_OF_MANY = 2
WRITE_RUNS = 9
PARALLEL_CREATIONS = 8
DISK_BYTES = 4 * MIB
# The size of a write, how many are sent at once, and how many in a run.
WRITES = ((4096, 1, 1000), (4096, 16, 4000), (MIB, 4, 150))
_SYSTEM_ID = 'global/system_id_source="lvmlocal" local/system_id="girginosvm-lun"'
_HALT = b"\xfa\xf4\xeb\xfd"  # cli, hlt, and a jump back to it


class Stages(NamedTuple):
    """The ms from the first decision of a failover."""

    fenced: float  # to the end of the last fence
    active: float  # to the first active volume
    running: float  # to the first running vCPU


def measure() -> None:
    subprocess.run([CHECKOUT / "build/target/run.sh", "python", "-m", __name__], cwd=CHECKOUT, check=True)


def _measure_in_target_system() -> None:
    with LunCluster(gib_bytes=DISK_BYTES) as cluster:
        for host in cluster.hosts.values():
            host.spawn("virsh", "event", "--loop", "--timestamp", "--event", "lifecycle", log=failover.EVENTS_LOG)
        _upload_image(cluster)
        vms = _create_vms(cluster, range(1), "h1", "h2")
        fence_ms, active_ms, running_ms = zip(*(_fail_over(cluster, vms) for _ in range(FAILOVERS)), strict=True)
        by_hand_ms = _fail_over_by_hand(cluster, vms[0])
        label = f"from the decision of a failover to a running vCPU, {FAILOVERS} runs"
        _compare(label, running_ms, "sg_persist, sg_reset, lvchange, virsh start", by_hand_ms, "ms")
        print_row("  to the end of the fence", format_range(fence_ms, "ms"))
        print_row("  to the active volume", format_range(active_ms, "ms"))
        node, standby = _wait_until_protected(cluster, vms)
        _measure_writes(cluster.nodes[node], _disk_of(cluster, vms[0]))
        vms += _create_vms(cluster, range(1, FENCED_VMS), node, standby)
        many_ms = [_fail_over(cluster, vms).fenced for _ in range(FAILOVERS_OF_MANY)]
        label = f"from the decision to the fence of a host with {FENCED_VMS} VMs, {FAILOVERS_OF_MANY} runs"
        _compare(label, many_ms, "with one VM", fence_ms, "ms")


def _compare(label: str, ours: Any, other: str, theirs: Any, unit: str) -> None:
    share = ratio(median(ours), median(theirs))
    print_row(label, format_range(ours, unit), f"{other}: {format_range(theirs, unit)}; {share}")


def _upload_image(cluster: LunCluster) -> None:
    raw, image = cluster.state / "halt.raw", cluster.state / "halt.qcow2"
    raw.write_bytes((_HALT.ljust(510, b"\0") + b"\x55\xaa").ljust(MIB, b"\0"))
    subprocess.run(["qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, image], check=True)
    cluster.nodes["h1"]("image", "upload", "halt", "--file", str(image))


def _create_vms(cluster: LunCluster, numbers: range, node: str, standby: str) -> list[str]:
    options = {"image": "halt", "memory_mb": 64, "node": node, "pool": cluster.pool, "network": "lab"}

    def create(number: int) -> str:
        vm = cluster.run("/v1/vms", name=f"vm{number}", **options)["vm"]
        cluster.run(f"/v1/vms/{vm}/replicas", target=standby)
        return str(vm)

    with ThreadPoolExecutor(PARALLEL_CREATIONS) as threads:
        return list(threads.map(create, numbers))


def _disk_of(cluster: LunCluster, vm: str) -> str:
    return str(cluster.api.call_ok("GET", f"/v1/vms/{vm}")["disks"][0]["path"])


def _wait_until_protected(cluster: LunCluster, vms: list[str]) -> tuple[str, str]:
    """Return the node and the standby node of the first VM, when each VM has its warm standby."""
    cluster.api.call("POST", "/v1/ha/arm", {})
    for vm in reversed(vms):
        cluster.api.call("POST", f"/v1/vms/{vm}/ha/unflap", {})
        facts = cluster.wait_for(f"/v1/vms/{vm}/ha/explanation", lambda reply: reply["state"] == "protected")["facts"]
        standby = cluster.hosts[facts["standby"]]
        wait_until(lambda vm=vm, host=standby: has_warm_standby(host, vm), 240, "a warm standby")
    cluster.api.call("POST", "/v1/ha/arm", {})  # the cluster has learned from the gap to wait longer
    return facts["node"], facts["standby"]


def _fail_over(cluster: LunCluster, vms: list[str]) -> Stages:
    old, standby = _wait_until_protected(cluster, vms)
    cluster.failed = old
    time.sleep(failover.SETTLE_S)
    fault_s = time.time()
    cluster.switch.partition(old)
    time.sleep(failover.SETTLE_S)  # requests for the state would take processor time

    def are_running(reply: Any) -> bool:
        rows = [row for row in reply["items"] if seconds_after(row["at"], fault_s) > 0 and row["running_at"]]
        return len(rows) == len(vms)

    decisions = cluster.wait_for(f"/v1/ha/history?limit={len(vms)}", are_running)["items"]
    decided_s = min(seconds_after(row["at"], fault_s) for row in decisions)
    calls = {name: _calls_since(cluster.nodes[name].calls_file, fault_s) for name in cluster.other_nodes(old)}
    fenced_s = max(map(_end_of_fence_s, calls.values()))
    active_s = min(ended for _, ended, method in calls[standby] if method == "activate")
    running_s = failover.resumed_after_s(cluster.hosts[standby], fault_s)
    if not decided_s < fenced_s:
        raise RuntimeError("no node has fenced the host")
    cluster.switch.restore_links()
    wait_until(lambda: len(cluster.array.keys()) == 3, 240, f"the admission of {old}")
    return Stages(*(1000 * (seconds - decided_s) for seconds in (fenced_s, active_s, running_s)))


def _calls_since(calls_file: Path, fault_s: float) -> list[tuple[float, float, str]]:
    """Beginning, end and name of a node's calls of ``Luns``, in seconds since the fault."""
    lines = (line.split() for line in calls_file.read_text().splitlines())
    calls = ((float(began) - fault_s, float(ended) - fault_s, method) for began, ended, method in lines)
    return [call for call in calls if call[0] > 0]


def _end_of_fence_s(calls: list[tuple[float, float, str]]) -> float:
    """When a node has read the reservation back after its last reset; 0 if it has sent none."""
    reset_s = max((ended for _, ended, method in calls if method == "reset"), default=0)
    return reset_s and min(ended for began, ended, method in calls if method == "read_reservation" and began > reset_s)


def _fail_over_by_hand(cluster: LunCluster, vm: str) -> list[float]:
    """The same VM on the same host, while girginosvm stands still. Both times include the lab's loop device."""
    name, standby = _wait_until_protected(cluster, [vm])
    node, victim, disk = cluster.nodes[name], cluster.nodes[standby].kernel, _disk_of(cluster, vm)
    own, other = (cluster.array.key_of(each.initiator) for each in (node.kernel, victim))
    cluster.api.call("POST", "/v1/ha/disarm", {})
    cluster.wait_for(f"/v1/vms/{vm}/ha/explanation", lambda reply: not reply["facts"]["protected"])
    time.sleep(failover.SETTLE_S)
    for each in cluster.nodes.values():
        each.suspend()
    lvm = f"--devices {gate_node(WWID)} --config '{_SYSTEM_ID}'"
    commands = f"""
        sg_persist --no-inquiry --out --preempt-abort --prout-type=7 --param-rk={own} --param-sark={other} /dev/sda
        sg_reset --device --no-esc /dev/sda
        sg_persist --no-inquiry --read-keys /dev/sda || sg_persist --no-inquiry --read-keys /dev/sda
        sg_persist --no-inquiry --read-reservation /dev/sda
        lvchange {lvm} --activate y {disk.removeprefix("/dev/")}"""
    settle = "for path in /dev/sd?; do until sg_turs $path; do :; done; done"  # takes the unit attentions
    register = f"for path in /dev/sd?; do sg_persist --out --register-ignore -Z --param-sark={other} $path; done"
    link = f"{FILES}/{os.path.basename(disk)}"
    add_device = f"setsid --fork {sys.executable} -S -m tests.support.lab.lun_volume_device {disk}"
    durations_ms = []
    for _ in range(FAILOVERS):
        node.host.run("sh", "-c", f"virsh destroy {vm}; kill -9 $(readlink {link} | cut -d/ -f3); rm {link} {disk}")
        asyncio.run(node.kernel.luns.keep_open(()))
        node.kernel.shell(f"dmsetup remove --retry {mapped_name(disk)}; {settle}")
        began = time.perf_counter()
        node.kernel.shell(commands)
        device = f"cd {CHECKOUT}; {add_device} {node.kernel.replication_address} 2>/dev/null | head -1"
        node.host.run("sh", "-ec", f"{device}; virsh start {vm}")
        durations_ms.append(1000 * (time.perf_counter() - began))
        victim.shell(f"{settle}; {register}")
    for each in cluster.nodes.values():
        each.resume()
    return durations_ms


def _measure_writes(node: LunNode, disk: str) -> None:
    """QEMU's block layer writes with the options of a guest's disk. The plain volume has the same place on the LUN."""
    host = node.kernel
    table = f"0 {DISK_BYTES // 512} linear {host.device} {host.offset_of(disk) // 512}"
    host.shell(f"dmsetup create plain --table '{table}'; dd if={disk} of=/run/boot-sector count=1")
    for size, depth, count in WRITES:
        rates: dict[str, list[float]] = {disk: [], "/dev/mapper/plain": []}
        for path in [*rates] * WRITE_RUNS:
            options = f"-w -f raw -t none -i native -s {size} -d {depth} -c {count}"
            seconds = re.findall(r"in ([\d.]+) seconds", host.shell(f"qemu-img bench {options} {path}"))[0]
            rates[path].append(count * size / MIB / float(seconds))
        ours, plain = rates.values()
        _compare(f"writes of {size // 1024} KiB, {depth} at once", ours, "a plain logical volume", plain, "MiB/s")
    host.shell(f"dd if=/run/boot-sector of={disk} conv=fsync; dmsetup remove --retry plain")


if __name__ == "__main__":
    _measure_in_target_system()

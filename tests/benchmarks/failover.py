"""Failovers on hosts with DRBD, counted from the fault, beside the same promotion and start by hand.

`FAILOVERS=30` is the default, with and without the leader on the failed host. Only DRBD runs in emulated hosts. Those
are about 30 times slower than real ones, so the time that the standby node waits for them is shown separately.
"""

from __future__ import annotations

import os
import re
import signal
import statistics
import time
from datetime import datetime

from tests.benchmarks.result_table import format_range, print_row
from tests.support.lab.counting_vm import CountingVm, seconds_after
from tests.support.lab.drbd_nodes import DrbdNode
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.lab_host import LabHost
from tests.support.lab.namespaces import wait_until
from tests.support.lab.remote_drbd_release import CALLS_FILE
from tests.support.lab.warm_standbys import has_warm_standby

RUNS_BY_HAND = 10
DEAD_AFTER_S = 0.8
SETTLE_S = 3  # for the paused QEMU and the probes of the new standby node
EVENTS_LOG = "events.log"
RUNNING = "to a running vCPU"


def measure() -> None:
    count = int(os.environ.get("FAILOVERS", "30"))
    with KernelCluster() as cluster:
        vm = CountingVm(cluster)
        for node in cluster.nodes.values():
            node.host.spawn("virsh", "event", "--loop", "--timestamp", "--event", "lifecycle", log=EVENTS_LOG)
        runs = {leads: [fail_over(vm, leads=leads) for _ in range(count)] for leads in (False, True)}
        by_hand = [1000 * seconds for seconds in _start_by_hand_s(vm)]
    for leads, times in runs.items():
        print_row(f"{count} failovers, the failed host {'is' if leads else 'is not'} the leader; from the fault", "")
        for name in times[0]:
            print_row(f"  {name}", format_range((1000 * run[name] for run in times), "ms"))
    started = [1000 * (run[RUNNING] - run["to the decision"]) for times in runs.values() for run in times]
    comparison = f"drbdadm primary, virsh start: {format_range(by_hand, 'ms')}"
    print_row("from the decision to a running vCPU", format_range(started, "ms"), comparison)
    print_row("  as a share of that", f"{statistics.median(started) / statistics.median(by_hand):.0%}")


def fail_over(vm: CountingVm, *, leads: bool) -> dict[str, float]:
    old, standby, cluster = vm.node, vm.standby, vm.cluster
    cluster.choose_leader(old.host.name if leads else "witness")
    wait_until(lambda: has_warm_standby(standby.host, vm.id), 60, "the warm standby")
    time.sleep(SETTLE_S)
    pids, fault_s = old.qemu_pids(), time.time()
    old.isolate()
    # The old guest waits for its disk in a loop. On real hosts that takes no processor from the new one.
    old.host.run("kill", "-STOP", *pids)
    time.sleep(SETTLE_S)  # requests for the state would take processor time, too
    vm.wait_for_failover(standby)
    decision = vm.wait_for_open_network()
    old.host.run("kill", "-CONT", *pids)
    if vm.wait_for_write(standby)[0] <= vm.counts(old)[-1]:
        raise RuntimeError("the VM has lost a write")
    running_s, drbd_s = resumed_after_s(standby.host, fault_s), _waited_for_drbd_s(standby, fault_s)
    cluster.switch.restore_links()
    cluster.api.call("POST", f"/v1/vms/{vm.id}/ha/unflap", {})
    vm.wait_until_protected()
    cluster.api.call("POST", "/v1/ha/arm", {})  # the cluster has learned from the gap to wait longer
    return {
        "to the decision": seconds_after(decision["at"], fault_s),
        RUNNING: running_s,
        "  of that in emulated DRBD": drbd_s,
        "  without that": running_s - drbd_s,
        "to the open network": seconds_after(decision["network_open_at"], fault_s),
    }


def resumed_after_s(host: LabHost, fault_s: float) -> float:
    """When libvirt has reported that the vCPU runs."""
    times = re.findall(r"^(\S+ \S+): event .*: Resumed", (host.state / EVENTS_LOG).read_text(), re.MULTILINE)
    return min(seconds for text in times if (seconds := datetime.fromisoformat(text).timestamp() - fault_s) > 0)


def _waited_for_drbd_s(node: DrbdNode, fault_s: float) -> float:
    """How long calls to DRBD were running, from the end of the silence until the disk was writable."""
    lines = (line.split() for line in (node.root / CALLS_FILE).read_text().splitlines())
    calls = sorted((float(began), float(ended), method) for began, ended, method in lines if float(ended) > fault_s)
    last_s = min(ended for _, ended, method in calls if method == "promote")
    total_s, counted_s = 0.0, fault_s + DEAD_AFTER_S
    for began, ended, _ in calls:
        total_s += max(0, min(ended, last_s) - max(began, counted_s))
        counted_s = max(counted_s, ended)
    return total_s


def _start_by_hand_s(vm: CountingVm) -> list[float]:
    """The same VM on the same host, without girginosvm."""
    host, kernel = vm.node.host, vm.node.kernel
    vm.cluster.api.call("POST", "/v1/ha/disarm", {})
    vm.cluster.wait_for(
        f"/v1/vms/{vm.id}/ha/explanation", lambda reply: not reply["facts"]["protected"], "the end of protection"
    )
    time.sleep(SETTLE_S)
    for pid in vm.node.agent_pids():
        os.kill(pid, signal.SIGKILL)
    drbdadm = ("drbdadm", "-c", f"/run/girginosvm/drbd/{vm.id}.conf")
    durations_s = []
    for _ in range(RUNS_BY_HAND):
        host.run("virsh", "destroy", vm.id)
        kernel.run(*drbdadm, "secondary", "all")
        began = time.perf_counter()
        kernel.run(*drbdadm, "primary", "all")
        host.run("virsh", "start", vm.id)
        durations_s.append(time.perf_counter() - began)
    return durations_s

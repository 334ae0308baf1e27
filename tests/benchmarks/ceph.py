"""VMs on real Ceph: new VMs and migrations beside libvirt's programs, failovers, and the fence of many disks.

`FAILOVERS=20` is the default, for Ceph's own interval between commits of its monitors and for a short one.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import subprocess
import time
from functools import partial
from itertools import cycle, islice
from statistics import median

from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.libvirt.host import LibvirtHost
from girginosvm.hypervisor.shared_storage.ceph import images, librbd
from tests.benchmarks import failover, migration
from tests.benchmarks.migration import PLAIN, PLAIN_ADDRESS, RUNS, longest_gap, seconds_of
from tests.benchmarks.result_table import format_range, print_row, ratio
from tests.support.lab.ceph import POOL, USER, in_network_of
from tests.support.lab.ceph_cluster import CephCluster
from tests.support.lab.counting_vm import seconds_after
from tests.support.lab.lab_node import CHECKOUT
from tests.support.lab.namespaces import wait_until
from tests.support.lab.shared_pool_cluster import SharedVm
from tests.support.lab.warm_standbys import has_warm_standby

FAILOVERS = int(os.environ.get("FAILOVERS", "20"))
FENCED_DISKS = 50
INTERVALS_S = (1.0, 0.1)  # paxos_propose_interval: Ceph's default, and what the manual suggests
ADDRESS = "10.78.0.190"
VM_OPTIONS = ("--image", "tiny", "--network", "lab", "--memory", "128", "--node", "h1", "--pool", "ceph")


def measure() -> None:
    subprocess.run([CHECKOUT / "build/target/run.sh", "python", "-m", __name__], cwd=CHECKOUT, check=True)


def _measure_in_target_system() -> None:
    with CephCluster(propose_interval_s=INTERVALS_S[0]) as cluster:
        image = _start_plain_vm(cluster)
        _measure_migrations(cluster)
        for host in cluster.hosts.values():
            host.spawn("virsh", "event", "--loop", "--timestamp", "--event", "lifecycle", log=failover.EVENTS_LOG)
        vm = SharedVm(cluster)
        for interval_s in INTERVALS_S:
            cluster.ceph.set_propose_interval(interval_s)
            runs = [_fail_over(vm) for _ in range(FAILOVERS)]
            print_row(f"{FAILOVERS} failovers with paxos_propose_interval {interval_s}; from the fault", "")
            for name in runs[0]:
                print_row(f"  {name}", format_range((1000 * run[name] for run in runs), "ms"))
        cluster.nodes["h1"]("vm", "stop", vm.id, "--force")
        with in_network_of(cluster.hosts["h1"].pid):
            asyncio.run(_measure_fences(cluster))
        cluster.ceph.set_propose_interval(INTERVALS_S[0])
        _measure_creations(cluster, image)


def _compare(label: str, ours_ms: list[float], other: str, theirs_ms: list[float]) -> None:
    share = ratio(median(ours_ms), median(theirs_ms))
    print_row(label, format_range(ours_ms, "ms"), f"{other}: {format_range(theirs_ms, 'ms')}; {share}")


def _start_plain_vm(cluster: CephCluster) -> str:
    """Start a VM of virsh with the disk and the definition of a deleted VM. Returns the name of its image in Ceph."""
    node, host = cluster.nodes["h1"], cluster.hosts["h1"]
    node("vm", "create", PLAIN, *VM_OPTIONS, "--address", PLAIN_ADDRESS, "--no-start")
    xml = host.run("virsh", "dumpxml", "--inactive", node.find_vm(PLAIN)["id"]).stdout
    xml = migration.with_copied_seed(cluster, PLAIN, xml)
    node("vm", "delete", PLAIN, "--force")
    migration.start_plain_vm(host, PLAIN, xml, PLAIN_ADDRESS)
    return re.findall(f"name='{POOL}/([^']*)'", xml)[0]


def _measure_migrations(cluster: CephCluster) -> None:
    first = cluster.hosts["h1"]
    cluster.nodes["h1"]("vm", "create", "web", *VM_OPTIONS, "--address", ADDRESS)
    first.fetch_page(ADDRESS)
    ours_ms, plain_ms, gaps, plain_gaps = [], [], [], []
    for source, target in islice(cycle((("h1", "h2"), ("h2", "h1"))), RUNS):
        with longest_gap(first, ADDRESS, gaps):
            ours_ms.append(1000 * seconds_of(partial(migration.migrate, cluster, "web", target)))
        with longest_gap(first, PLAIN_ADDRESS, plain_gaps):
            plain_ms.append(1000 * migration.run_virsh_migrate(cluster, PLAIN, source, target))
    _compare(f"live migration on Ceph, {RUNS} runs", ours_ms, "virsh migrate", plain_ms)
    gaps_ms, plain_gaps_ms = ([gap.coarse_ms for gap in each] for each in (gaps, plain_gaps))
    _compare("  its longest gap of a ping", gaps_ms, "virsh migrate", plain_gaps_ms)
    cluster.hosts["h2"].run("virsh", f"destroy {PLAIN}; undefine {PLAIN}")
    cluster.nodes["h1"]("vm", "delete", "web", "--purge", "--force")


def _measure_creations(cluster: CephCluster, image: str) -> None:
    """Both clone an image that is in Ceph already, and end when the VM runs. virt-install makes no seed."""
    node, host, ceph = cluster.nodes["h1"], cluster.hosts["h1"], cluster.ceph
    with librbd.opened(ceph.admin, image, is_writable=True) as parent:
        parent.call("rbd_snap_create", "base")
        parent.call("rbd_snap_protect", "base")
    secret = host.run("virsh", "-q", "secret-list").stdout.split()[0]
    server = f"source.protocol=rbd,source.host0.name={ceph.address},source.host0.port=3300"
    access = (
        f"xpath0.set=./auth/@username={USER},xpath1.set=./auth/secret/@type=ceph,"
        f"xpath2.set=./auth/secret/@uuid={secret},format=raw,cache=none"
    )

    def virt_install(name: str) -> None:
        librbd.clone(ceph.admin, image, "base", name)
        options = (
            *("--name", name, "--memory", "128", "--osinfo", "debian11", "--network", "bridge=br-vsw"),
            *("--disk", f"{server},source.name={POOL}/{name},{access}", "--graphics", "vnc,listen=socket"),
        )
        variables = (f"XDG_CACHE_HOME={host.root}", "PATH=/usr/sbin:/usr/bin")  # it needs the system's Python
        host.run("env", *variables, "virt-install", "--import", "--noautoconsole", *options)

    ours_ms, plain_ms = [], []
    for name in (f"new{number}" for number in range(RUNS)):
        ours_ms.append(1000 * seconds_of(partial(node, "vm", "create", name, *VM_OPTIONS)))
        node("vm", "delete", name, "--purge", "--force")
        plain_ms.append(1000 * seconds_of(partial(virt_install, name)))
        host.run("virsh", f"destroy {name}; undefine {name}")
    _compare(f"new VM from an image on Ceph, {RUNS} runs", ours_ms, "RBD clone, virt-install", plain_ms)


def _fail_over(vm: SharedVm) -> dict[str, float]:
    """The old guest still reaches Ceph, and writes until it is fenced."""
    cluster, (old, standby) = vm.cluster, vm.wait_until_protected()
    cluster.failed = old
    wait_until(lambda: has_warm_standby(cluster.hosts[standby], vm.id), 60, "the warm standby")
    time.sleep(failover.SETTLE_S)
    fault_s = time.time()
    cluster.switch.partition(old)
    time.sleep(failover.SETTLE_S)  # requests for the state would take processor time
    decision = vm.wait_for_failover(old)
    if vm.wait_for_write(standby)[0] <= vm.counts(old)[-1]:
        raise RuntimeError("the VM has lost a write")
    cluster.switch.restore_links()
    vm.forget_failover()
    return {
        "to the decision": seconds_after(decision["at"], fault_s),
        failover.RUNNING: failover.resumed_after_s(cluster.hosts[standby], fault_s),
        "to the open network": seconds_after(decision["network_open_at"], fault_s),
    }


async def _measure_fences(cluster: CephCluster) -> None:
    """Clients of librbd that own the locks stand for the guests, since two cores cannot emulate that many."""
    host, spec = cluster.hosts["h1"], cluster.ceph.spec("many")
    disks = [f"{spec.path}/trial-{number}" for number in range(FENCED_DISKS)]
    for disk in disks:
        librbd.create(cluster.ceph.admin, "scratch", 4 * MIB)
        images.publish(cluster.ceph.admin, "scratch", os.path.basename(disk), 4 * MIB)
    async with contextlib.AsyncExitStack() as stack:
        drivers = LibvirtHost(host.uri, host.root / "benchmark")
        stack.push_async_callback(drivers.close)
        pools = drivers.shared_pools
        await pools.connect(spec)
        for interval_s in INTERVALS_S:
            cluster.ceph.set_propose_interval(interval_s)
            durations_ms = []
            for _ in range(RUNS):
                addresses = [await pools.open_trial(disk) for disk in disks]
                before = {await pools.write_trial(disk) for disk in disks}
                began = time.perf_counter()
                await pools.fence(spec.path, addresses, disks)
                durations_ms.append(1000 * (time.perf_counter() - began))
                if (before, {await pools.write_trial(disk) for disk in disks}) != ({True}, {False}):
                    raise RuntimeError("the fence has not stopped every client")
            label = f"fence of {FENCED_DISKS} disks with paxos_propose_interval {interval_s}, {RUNS} runs"
            print_row(label, format_range(durations_ms, "ms"))


if __name__ == "__main__":
    _measure_in_target_system()

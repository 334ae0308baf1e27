"""Writes to a replicated disk beside the same writes to a local one, and a resync beside DRBD with its defaults.
Both hosts are emulated, so only the ratios mean something."""

from __future__ import annotations

import asyncio
import re
import uuid

from girginosvm.core.host.replica_types import ReplicaSpec
from girginosvm.core.parsing.units import MIB
from tests.benchmarks.result_table import format_range, print_row
from tests.drivers.drbd_hosts import DrbdReplicaHosts
from tests.drivers.replica_hosts import DISK_BYTES
from tests.support.lab.kernel_host import KernelHost, KernelHosts

RUNS = 3
WRITES = 100
PLAIN_MINOR = 200
PLAIN_CONFIG = """\
global {{ usage-count no; }}
resource plain {{
    device minor {minor}; meta-disk internal;
    on h1 {{ disk {h1_disk}; address {h1}:7700; }}
    on h2 {{ disk {h2_disk}; address {h2}:7700; }}
}}
"""


def measure() -> None:
    with KernelHosts(2) as machines:
        hosts = DrbdReplicaHosts(machines)
        first, second = machines.hosts
        minor = asyncio.run(_create_replicated_disk(hosts)).disks[0].minor
        local = _create_loop_device(first, "local")
        plain = _create_plain_resource(first, second)
        replicated_ms: list[float] = []
        local_ms: list[float] = []
        resyncs_s: list[float] = []
        plain_resyncs_s: list[float] = []
        for _ in range(RUNS):
            replicated_ms.append(_write_ms(first, f"/dev/drbd{minor}"))
            local_ms.append(_write_ms(first, local))
            resyncs_s.append(_resync_s(second, minor))
            plain_resyncs_s.append(_resync_s(second, plain))
    print_row(
        "write of 4 KiB to a replicated disk, flushed",
        format_range(replicated_ms, "ms"),
        f"local disk: {format_range(local_ms, 'ms')}; emulated hosts",
    )
    print_row(
        f"resync of {DISK_BYTES // MIB} MiB",
        format_range(resyncs_s, "s"),
        f"DRBD with its defaults: {format_range(plain_resyncs_s, 's')}; emulated hosts",
    )


async def _create_replicated_disk(hosts: DrbdReplicaHosts) -> ReplicaSpec:
    """Create a disk that both hosts have, on which the first one may write."""
    specs = await hosts.create(str(uuid.uuid4()))
    for host, spec in zip((hosts.first, hosts.second), specs, strict=True):
        await host.replicas.ensure(spec)
    vm = specs[0].vm
    await hosts.first.wait_for(vm, lambda replica: replica.peers[0].connection == "connected", "the connection")
    await hosts.first.replicas.skip_first_sync(vm)
    await hosts.first.replicas.promote(vm)
    return specs[0]


def _create_loop_device(host: KernelHost, name: str) -> str:
    file = f"/srv/{name}.raw"
    host.run("truncate", "-s", str(DISK_BYTES + 2 * MIB), file)
    device = host.run("losetup", "--find", "--show", file).stdout.strip()
    host.run("losetup", "--direct-io=on", device, check=False)
    return device


def _create_plain_resource(first: KernelHost, second: KernelHost) -> int:
    """Create the same with drbdadm and a minimal configuration, as an administrator would. Returns its minor number."""
    config = PLAIN_CONFIG.format(
        minor=PLAIN_MINOR,
        h1_disk=_create_loop_device(first, "plain"),
        h2_disk=_create_loop_device(second, "plain"),
        h1=first.replication_address,
        h2=second.replication_address,
    )
    for host in (first, second):
        host.run("sh", "-c", "cat >/run/plain.conf", stdin=config)
        for command in (("create-md", "--force"), ("up",)):
            host.run("drbdadm", "-c", "/run/plain.conf", *command, "plain")
    first.run("sh", "-c", "until drbdadm -c /run/plain.conf cstate plain | grep -q ^Connected; do sleep 0.2; done")
    first.run("drbdadm", "-c", "/run/plain.conf", "new-current-uuid", "--clear-bitmap", "plain/0")
    first.run("drbdadm", "-c", "/run/plain.conf", "primary", "plain")
    return PLAIN_MINOR


def _write_ms(host: KernelHost, device: str) -> float:
    """The time of one write, by dd's own measure."""
    options = ("if=/dev/zero", f"of={device}", "bs=4k", f"count={WRITES}", "oflag=direct,dsync", "conv=nocreat")
    output = host.run("dd", *options).stderr
    duration = re.search(r", ([\d.]+) s,", output)
    assert duration is not None, output
    return float(duration[1]) * 1000 / WRITES


def _resync_s(host: KernelHost, minor: int) -> float:
    """Copy the whole disk to the secondary again. Returns the seconds."""
    script = (
        f"s=$(date +%s%N); drbdsetup invalidate {minor}; "
        f"until grep -q '^ *{minor}: cs:Connected .* ds:UpToDate/UpToDate' /proc/drbd; do sleep 0.1; done; "
        "echo $((($(date +%s%N) - s) / 1000000))"
    )
    return int(host.run("sh", "-ec", script, timeout=300).stdout) / 1000

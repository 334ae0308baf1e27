"""Encryption between nodes beside WireGuard that is set up by hand, and a failover with and without it.

DRBD and WireGuard run in emulated hosts, so only the ratios mean something. `ENCRYPTION_ROUNDS=3` is the default.
"""

from __future__ import annotations

import asyncio
import os
import re
import statistics
import sys
from collections import defaultdict

from girginosvm.core.host.replica_types import ReplicaSpec
from tests.benchmarks import failover
from tests.benchmarks.result_table import format_range, print_row, ratio
from tests.support.lab.counting_vm import CountingVm
from tests.support.lab.encrypted_pair import GUESTS, EncryptedPair
from tests.support.lab.kernel_cluster import KernelCluster
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.wireguard_programs import install_command

SAMPLES = 5
WRITES = 100
WRITE, THROUGHPUT = ("a replicated write of 4 KiB, encrypted", "ms"), ("TCP in a VPC, encrypted", "Mbit/s")
# The usual way: addresses inside of the tunnel, and guests whose MTU needs no fragments.
BY_HAND = """
ip link add wg0 mtu 1440 up type wireguard
wg set wg0 private-key /run/wg.key listen-port 51820 peer {key} endpoint {endpoint}:51820 allowed-ips 10.99.0.0/24
ip address add 10.99.0.{own}/24 dev wg0
ip link add vx0 mtu 1390 up master by-hand type vxlan id 9 local 10.99.0.{own} remote 10.99.0.{other} dstport 4790
"""
PYTHON = (sys.executable, "-I", "-S", "-c")
SENDER = """
import contextlib, os, socket
server, data = socket.create_server(("", 5201)), bytes(1 << 17)
if not os.fork():
    os.closerange(0, 3)
    while True:
        with contextlib.suppress(OSError), server.accept()[0] as client:
            while True:
                client.sendall(data)
"""
RECEIVER = f"""
import socket, time
sender, buffer = socket.create_connection(("{GUESTS[1]}", 5201)), bytearray(1 << 17)
for _ in range({SAMPLES + 1}):
    began, count = time.monotonic(), 0
    while (seconds := time.monotonic() - began) < 1:
        count += sender.recv_into(buffer)
    print(count * 8 / seconds / 1e6)
"""


def measure() -> None:
    rounds = int(os.environ.get("ENCRYPTION_ROUNDS", "3"))
    with KernelHosts(memory_mib=384) as kernels:
        asyncio.run(_compare_with_hand(EncryptedPair(kernels), rounds))
    with KernelCluster() as cluster:
        _compare_failovers(CountingVm(cluster), rounds)


async def _compare_with_hand(pair: EncryptedPair, rounds: int) -> None:
    await pair.create_vpc()
    _set_up_by_hand(pair)
    disk, disk_by_hand = await pair.replicate("ours"), await pair.replicate("hand", ("10.99.0.1", "10.99.0.2"))
    for guest in ("guest", "hand"):
        pair.hosts[1].run("ip", "netns", "exec", guest, *PYTHON, SENDER)
    ours, by_hand = defaultdict(list), defaultdict(list)
    for _ in range(rounds):
        await pair.decrypt()
        await _sample(pair, disk_by_hand, "hand", by_hand)
        await pair.encrypt()
        await _sample(pair, disk, "guest", ours)
    for (label, unit), values in ours.items():
        reference = by_hand[label, unit]
        share = ratio(statistics.median(values), statistics.median(reference))
        print_row(label, format_range(values, unit), f"{share} of WireGuard by hand: {format_range(reference, unit)}")


def _set_up_by_hand(pair: EncryptedPair) -> None:
    pair.create_guests("hand", "by-hand", 1390)
    keys = [host.run("sh", "-c", "wg genkey | tee /run/wg.key | wg pubkey").stdout.strip() for host in pair.hosts]
    for own, other in ((0, 1), (1, 0)):
        script = BY_HAND.format(key=keys[other], endpoint=pair.hosts[other].address, own=own + 1, other=other + 1)
        pair.hosts[own].run("sh", "-ec", script)


async def _sample(
    pair: EncryptedPair, disk: ReplicaSpec, guest: str, results: dict[tuple[str, str], list[float]]
) -> None:
    host = pair.hosts[0]
    write = ("dd", "if=/dev/zero", f"of=/dev/drbd{disk.disks[0].minor}", "bs=4k", f"count={WRITES}", "oflag=direct")
    await pair.wait_until_equal(disk)
    for _ in range(SAMPLES):
        results[WRITE].append(1000 * float(re.findall(r"copied, (\S+) s", host.run(*write).stderr)[0]) / WRITES)
    if not (await pair.disks.first.observe(disk.vm)).is_in_sync:
        raise RuntimeError("the writes were not replicated")
    rates = host.run("ip", "netns", "exec", guest, *PYTHON, RECEIVER).stdout.split()
    results[THROUGHPUT] += map(float, rates[1:])  # TCP starts slowly


def _compare_failovers(vm: CountingVm, rounds: int) -> None:
    for node in vm.cluster.nodes.values():
        node.kernel.run(*install_command("wg"))
        node.host.spawn("virsh", "event", "--loop", "--timestamp", "--event", "lifecycle", log=failover.EVENTS_LOG)

    def times_ms() -> list[float]:
        return [1000 * failover.fail_over(vm, leads=False)[failover.RUNNING] for _ in range(rounds)]

    plain = times_ms()
    vm.cluster.run("/v1/cluster/encryption/on")
    vm.wait_until_protected()
    label = "failover with encryption, from the fault to a running vCPU"
    print_row(label, format_range(times_ms(), "ms"), f"without: {format_range(plain, 'ms')}")

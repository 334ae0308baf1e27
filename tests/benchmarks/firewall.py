"""Packets between two namespaces on a bridge, with and without the filters, and the time until a changed rule is in
force on a host with 100 and with 1,000 VMs. One core sends, filters and receives."""

from __future__ import annotations

import socket
import time
from contextlib import ExitStack
from pathlib import Path
from statistics import mean

from girginosvm.features.network.firewall.commands import SetFirewall, SetPreset
from girginosvm.features.network.firewall.rules import FirewallRule
from girginosvm.features.network.network.commands import AddNetwork
from tests.benchmarks import security_group
from tests.benchmarks.result_table import format_range, print_row
from tests.support.feature_reconciler import run_round
from tests.support.network_lab import NetworkLab
from tests.support.node_records import add_node, add_pool, create_vm

RUNS = 7
# In each run, the two bridges take turns so often and for so long. So other load on the machine meets both alike.
TURNS, TURN_S = 25, 0.02


def measure() -> None:
    with ExitStack() as stack:
        plain, lab = (NetworkLab(stack, 1, has_services=False) for _ in range(2))
        (node,) = lab.nodes
        add_node(lab.engine, node.id, memory_gb=1024)
        add_pool(lab.engine, node.id, free_gb=10_000)
        networks = [each.run(AddNetwork(name="lan", bridge="br-lan", cidr="10.0.0.0/16")) for each in (plain, lab)]
        pairs = [
            [each.create_guest(network) for _ in range(2)] for each, network in zip((plain, lab), networks, strict=True)
        ]
        plain.nodes[0].run("nft", "flush ruleset")
        _compare("anti-spoofing", *pairs, port=80)
        if Path("/proc/sys/net/bridge").exists():
            _compare_without_br_netfilter(*pairs)
        lab.run(SetPreset(vm=pairs[1][0].id, name="locked"))
        for first, count in ((2, 100), (100, 1000)):
            for number in range(first, count):
                create_vm(lab.engine, f"web{number}", node=node.id, network=networks[1]["network"], firewall="web")
            _measure_changes(lab, pairs[1][1], count)
        _compare("two firewalls, 1,000 VMs", *pairs, port=81)
    security_group.measure()


def _measure_changes(lab, guest, count) -> None:
    node = guest.node
    node.reconcile()
    ours, reloads = [], []
    for run in range(RUNS):
        rules = tuple(FirewallRule(protocol=protocol, ports=f"80-{90 + run}") for protocol in ("tcp", "udp"))
        began = time.perf_counter()
        lab.engine.run(SetFirewall(vm=guest.id, rules=rules))
        node.call(run_round, node.reconcilers[0])
        ours.append((time.perf_counter() - began) * 1000)
    ruleset = node.run("nft", "list ruleset")
    for _ in range(3):
        began = time.perf_counter()
        node.run("nft", "-f", "-", stdin=f"flush ruleset\n{ruleset}")
        reloads.append((time.perf_counter() - began) * 1000)
    print_row(
        f"a changed rule is in force, {count:,} VMs",
        format_range(ours, "ms"),
        f"nft -f of all rules: {format_range(reloads, 'ms')}",
    )
    node.run("nft", "flush ruleset")
    began = time.perf_counter()
    node.call(run_round, node.reconcilers[0])
    print_row(f"deleted filters are back, {count:,} VMs", f"{(time.perf_counter() - began) * 1000:,.0f} ms")
    node.reconcile()


def _compare_without_br_netfilter(plain, filtered) -> None:
    """AlmaLinux and Debian do not load it. Firewalls need it on a kernel without nf_conntrack_bridge."""
    settings = [
        (pair[0].node, f"bridge/bridge-nf-call-{name}tables") for pair in (plain, filtered) for name in ("ip", "ip6")
    ]
    for node, name in settings:
        node.set(name, 0)
    _compare("anti-spoofing, no br_netfilter", plain, filtered, port=79)
    for node, name in settings:
        node.set(name, 1)


def _compare(label, plain, filtered, *, port) -> None:
    for name, unit, prepare in (("TCP", "Gbit/s", _tcp), ("UDP, 64 bytes", "kpps", _udp)):
        reference, ours = zip(*(_run(prepare, (plain, filtered), port) for _ in range(RUNS)), strict=True)
        print_row(f"{label}: {name}", format_range(ours, unit), f"plain bridge: {format_range(reference, unit)}")


def _run(prepare, pairs, port) -> list[float]:
    with ExitStack() as sockets:
        steps = [prepare(sockets, *pair, port) for pair in pairs]
        return list(map(mean, zip(*([_rate(step) for step in steps] for _ in range(TURNS)), strict=True)))


def _rate(step) -> float:
    total, began = 0.0, time.perf_counter()
    while (elapsed := time.perf_counter() - began) < TURN_S:
        total += sum(step() for _ in range(100))
    return total / elapsed


def _tcp(sockets, sender, receiver, port):
    for guest in (sender, receiver):  # every kernel has it; with BBR, some connections stay at half of the speed
        guest.set("ipv4/tcp_congestion_control", "reno")
    client, server = map(sockets.enter_context, sender.connect(receiver, receiver.address, port))
    data = bytearray(1 << 18)
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    server.setblocking(True)
    return lambda: server.recv_into(data, client.send(data), socket.MSG_WAITALL) * 8e-9


def _udp(sockets, sender, receiver, port):
    client, server = (
        sockets.enter_context(guest.socket(socket.AF_INET, socket.SOCK_DGRAM)) for guest in (sender, receiver)
    )
    server.bind(("", port))
    client.connect((receiver.address, port))
    return lambda: client.send(bytes(64)) and len(server.recv(64)) / 64_000

"""The time until a large security group is in force for many VMs, and what that does to the leases of protected VMs.

The kernel runs one transaction of nftables at a time, and each renewal of a lease needs two. The comparison writes the
same rules for each VM, with one ``nft -f``.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections import defaultdict
from contextlib import ExitStack, contextmanager

from girginosvm.core.errors import HostError
from girginosvm.core.host import leases
from girginosvm.core.settings import Settings
from girginosvm.features.network.firewall.commands import SetFirewall, SetPreset
from girginosvm.features.network.firewall.groups import SetGroup
from girginosvm.features.network.firewall.rules import FirewallRule
from girginosvm.hypervisor.lease.frame_filter import NftFrameFilter
from girginosvm.hypervisor.net.nftables import chain
from tests.benchmarks.result_table import format_range, print_row
from tests.support.feature_reconciler import run_round
from tests.support.network_lab import NetworkLab
from tests.support.node_records import add_node, add_pool, create_vm

VMS, RULES, RUNS = 100, 500, 3
WAIT_MS = Settings().stale_after * 1000
# A renewal is late if it has not ended when the next one is due.
LATE_MS = WAIT_MS * leases.RENEWAL_INTERVAL
# Much more often than the guard does it, so that a renewal meets each transaction.
PAUSE_S = 0.05


def measure() -> None:
    with ExitStack() as stack:
        lab = NetworkLab(stack, 1, has_services=False)
        (node,) = lab.nodes
        add_node(lab.engine, node.id, memory_gb=1024)
        add_pool(lab.engine, node.id, free_gb=10_000)
        vms = [create_vm(lab.engine, f"vm{number}", node=node.id, memory_mb=64)["vm"] for number in range(VMS)]
        node.call(NftFrameFilter().enforce, ["gvmprotected"])
        times_ms, renewals_ms = defaultdict(list), defaultdict(list)
        for _ in range(RUNS):
            for name, work in _steps(lab, vms):
                with _renewing(node, renewals_ms[name]):
                    began = time.perf_counter()
                    work()
                    times_ms[name].append((time.perf_counter() - began) * 1000)
    ours = ("added", "changed", "restarted")
    labels = (f"a group of {RULES} rules is in force, {VMS} VMs", "a change of that group", "the same after a restart")
    for name, label in zip(ours, labels, strict=True):
        comparison = f"goal: 1,000 ms; nft -f of these rules for each VM: {format_range(times_ms['plain'], 'ms')}"
        print_row(label, format_range(times_ms[name], "ms"), comparison if name == "added" else "")
    print_row(
        f"renewals of a lease meanwhile (late: {LATE_MS:,.0f} ms)",
        _lateness([ms for name in ours for ms in renewals_ms[name]]),
        f"goal: none late; during nft -f: {_lateness(renewals_ms['plain'])}; idle: {_lateness(renewals_ms['idle'])}",
    )


def _steps(lab, vms):
    """Prepare each step, and yield its name with the work that is measured."""
    (node,) = lab.nodes

    def reconcile():
        node.call(run_round, node.reconcilers[0])
        if problems := lab.engine.rows("SELECT problem FROM firewall_found WHERE problem <> ''"):
            raise RuntimeError(f"the kernel has refused the rules: {problems[0]}")

    for vm in vms:
        lab.engine.run(SetPreset(vm=vm, name="open"))
    lab.run(SetGroup(name="partners", rules=_rules(1000)))
    yield "idle", lambda: time.sleep(0.5)
    for vm in vms:
        lab.engine.run(SetFirewall(vm=vm, groups=("partners",)))
    yield "added", reconcile
    lab.engine.run(SetGroup(name="partners", rules=_rules(2000)))
    yield "changed", reconcile
    node.restart_agent()
    yield "restarted", reconcile
    lines = [f"ip saddr {text} tcp dport {rule.ports} counter accept" for rule in _rules(1000) for text in rule.remote]
    script = f"table bridge plain {{\n{''.join(chain(f'vm{number}', lines) for number in range(VMS))}}}\n"
    yield "plain", lambda: node.run("nft", "-f", "-", stdin=script)
    node.run("nft", "delete table bridge plain")


def _rules(first_port):
    sources = (f"10.{n >> 8}.{n & 255}.1,172.16.{n & 255}.1" for n in range(RULES))
    return tuple(
        FirewallRule(protocol="tcp", ports=str(port), source=text) for port, text in enumerate(sources, first_port)
    )


@contextmanager
def _renewing(node, times_ms):
    """Renew a lease again and again, and add the time of each renewal to the list. One that fails is infinite."""
    frame_filter, is_done = NftFrameFilter(), threading.Event()

    async def renew():
        while not is_done.is_set():
            began, number = time.perf_counter(), len(times_ms)
            try:
                await frame_filter.begin_renewal(number, int(WAIT_MS * leases.RENEWAL_LIMIT))
                is_renewed = await frame_filter.renew(number, {"gvmprotected": int(WAIT_MS * leases.DURATION)})
            except HostError:
                is_renewed = False
            times_ms.append((time.perf_counter() - began) * 1000 if is_renewed else float("inf"))
            await asyncio.sleep(PAUSE_S)

    guard = threading.Thread(target=asyncio.run, args=(renew(),))
    node.call(guard.start)  # a new thread is in the namespace of its creator
    try:
        yield
    finally:
        is_done.set()
        guard.join()


def _lateness(times_ms) -> str:
    return f"{sum(ms > LATE_MS for ms in times_ms)} of {len(times_ms)} late, slowest {max(times_ms):,.0f} ms"

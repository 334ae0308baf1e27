"""A plan for 256 nodes and 10,000 VMs, and simulated weeks beside simpler ways to balance.

The plan is made by the agent's handler on a real database, with the agent's threads. The other nodes answer from memory
with encoded figures, so the network between them is not measured.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import sys
import tempfile
import time
from pathlib import Path
from random import Random

import msgspec

from girginosvm.core.parsing.units import GIB
from girginosvm.daemon.agent.main import _GC_THRESHOLDS, _SWITCH_INTERVAL_S
from girginosvm.features.monitoring.balance.figures import NodeFigures, gauge_of
from girginosvm.features.monitoring.balance.handlers import HANDLERS
from girginosvm.features.monitoring.balance.queries import RecentLoad, ShowBalancePlan
from girginosvm.features.vm.vm.queries import ShowVm
from girginosvm.state import sqlite
from girginosvm.state.reader import ReaderPool
from tests.benchmarks import project_pages
from tests.benchmarks.result_table import format_latencies, format_range, print_row, ratio
from tests.support.balance_week import NODES, STRATEGIES, VM_COUNT, Cluster, make_week
from tests.support.copied_vms import copy_rows_in
from tests.support.feature_engine import ADMIN, NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import add_node, add_pool
from tests.support.replica_records import run_vm

_NODE_COUNT, _VM_COUNT = 256, 10_000
_SEEDS = range(1, 7)


def _fill(engine: Engine) -> str:
    """A fifth of the VMs are in anti-affinity groups of four. Returns the ID of a VM."""
    engine.furnish()
    for number in range(_NODE_COUNT):
        add_node(engine, f"node{number}", memory_gb=512)
        add_pool(engine, f"node{number}", free_gb=10_000)
    vm = run_vm(engine, "first", node="node0", memory_mb=4096)
    copy_rows_in(engine.path, 1, _VM_COUNT - 1, anti_affinity="iif(k % 20 < 4, 'group' || (k / 20), '')")
    with contextlib.closing(sqlite.open_writer(engine.path)) as db:
        db.execute(f"UPDATE vm SET node = 'node' || (substr(name, 6) % {_NODE_COUNT}) WHERE node = 'elsewhere'")
    return vm


class _Peers:
    """The first ``short`` nodes need about 110 % of their 64 processors, and the others half of them."""

    def __init__(self, engine: Engine, short: int) -> None:
        self._answers, random = {}, Random(1)
        for number in range(_NODE_COUNT):
            ids = engine.reader.column("SELECT id FROM vm WHERE node = ?", (f"node{number}",))
            needs = {vm: random.randint(*((1000, 2600) if number < short else (0, 1600))) for vm in ids}
            vms = {vm: (need, 4 * GIB, need) for vm, need in needs.items()}
            cpu = gauge_of([sum(needs.values())], 64_000, 57_600, 51_200)
            memory = gauge_of([4 * GIB * len(vms)], 512 * GIB, 511 * GIB, 510 * GIB)
            self._answers[f"node{number}"] = msgspec.json.encode(RecentLoad(NodeFigures(cpu, memory, vms)))

    @contextlib.asynccontextmanager
    async def forward(self, node, request):
        async def chunks():
            yield self._answers[node]

        yield chunks()


async def _request_times_ms(readers: ReaderPool, vm: str, work: asyncio.Task) -> list[float]:
    """Read a VM every 5 ms until the work has ended. The wait for the event loop counts."""
    times_ms = []
    while not work.done():
        due = time.perf_counter() + 0.005
        await asyncio.sleep(0.005)
        await readers.read_inline(ShowVm(vm=vm).fetch)
        times_ms.append(1000 * (time.perf_counter() - due))
    return times_ms


async def _measure_plans(engine: Engine, readers: ReaderPool, vm: str) -> None:
    context = ReconcilerHarness(engine, engine.path.parent / "host", node=NODE).context
    context.read = readers.read
    idle = format_latencies(await _request_times_ms(readers, vm, asyncio.create_task(asyncio.sleep(1))))
    for short in (0, 4, 64, _NODE_COUNT):
        context.peers, times_ms, others_ms, cpu_began = _Peers(engine, short), [], [], time.process_time()
        for _ in range(5):
            began = time.perf_counter()
            work = asyncio.create_task(HANDLERS[ShowBalancePlan](context, ShowBalancePlan(), ADMIN))
            others_ms += await _request_times_ms(readers, vm, work)
            times_ms.append(1000 * (time.perf_counter() - began))
        plan, cpu_ms = work.result(), 200 * (time.process_time() - cpu_began)
        result = (
            f"goal: 1 s; CPU {cpu_ms:.0f} ms; {len(plan.moves)} moves, {plan.postponed} nodes left for the next plan"
        )
        print_row(
            f"plan, {_NODE_COUNT} nodes, {_VM_COUNT:,} VMs, {short} nodes short", format_range(times_ms, "ms"), result
        )
        print_row("  another request meanwhile", format_latencies(others_ms), f"without a plan: {idle}")


def measure_plan() -> None:
    interval_s, thresholds = sys.getswitchinterval(), gc.get_threshold()
    gc.set_threshold(*_GC_THRESHOLDS)
    sys.setswitchinterval(_SWITCH_INTERVAL_S)
    try:
        with contextlib.closing(Engine()) as engine, contextlib.closing(ReaderPool(engine.path)) as readers:
            asyncio.run(_measure_plans(engine, readers, _fill(engine)))
    finally:
        sys.setswitchinterval(interval_s)
        gc.set_threshold(*thresholds)


def measure_weeks(peak_percent: int) -> None:
    """Print the sums of all seeds, and the minutes of overload of each."""
    weeks = [make_week(100 * peak_percent + seed, peak_percent) for seed in _SEEDS]
    runs = {name: [Cluster(week).run(strategy) for week in weeks] for name, strategy in STRATEGIES.items()}
    minutes = {name: sum(each.overload for each in clusters) for name, clusters in runs.items()}
    moved = {name: sum(each.moved_bytes for each in clusters) // GIB for name, clusters in runs.items()}
    print_row(f"{len(weeks)} weeks, {len(NODES)} nodes, {VM_COUNT} VMs, peak load {peak_percent} %", "")
    for name, clusters in runs.items():
        in_outages, by_week = sum(each.overload_in_outages for each in clusters), [each.overload for each in clusters]
        share = ratio(minutes["balancing"], minutes[name])
        print_row(
            f"  {name}: overload",
            f"{minutes[name]:,} min",
            f"balancing: {share}; {in_outages} with a host down; {by_week}",
        )
        if moved[name]:
            count, share = sum(len(each.moves) for each in clusters), ratio(moved["balancing"], moved[name])
            print_row(f"  {name}: moved", f"{moved[name]:,} GiB", f"balancing: {share}; {count} moves")


def measure() -> None:
    measure_plan()
    for peak_percent in (65, 80, 95):
        measure_weeks(peak_percent)
    with tempfile.TemporaryDirectory() as folder:
        project_pages.measure(Path(folder, "pages"))

"""For how long other changes wait with 100,000 VMs: for a higher feature level, and for a comparison of the databases.

The state machine runs in this process. It applies nothing else during the times that are shown.
"""

from __future__ import annotations

import contextlib
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from girginosvm import __version__
from girginosvm.core.registry import Backfill, Feature, Registry, SchemaChange
from girginosvm.features.administration.cluster.backfills import ContinueBackfill, unfinished_backfills
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.cluster.node.commands import ReportNode, ReportRelease
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.state.fingerprint import HeldState
from tests.benchmarks.large_database import VM_COUNT
from tests.benchmarks.result_table import print_row
from tests.support.copied_vms import copy_rows_in
from tests.support.feature_engine import FACTS, NODE, Engine

# A schema change of a later level, which gives each VM a row in a new table with an index.
_EXAMPLE = SchemaChange(
    1,
    "CREATE TABLE note (vm TEXT PRIMARY KEY, name TEXT NOT NULL) STRICT; CREATE INDEX note_name ON note (name);",
    level=REGISTRY.level + 1,
    backfill=Backfill("vm", "id", "INSERT OR IGNORE INTO note SELECT id, name FROM vm WHERE id BETWEEN ?1 AND ?2"),
)


def _duration_ms(function: Callable[[], object]) -> float:
    began = time.perf_counter()
    function()
    return 1000 * (time.perf_counter() - began)


def _fill(engine: Engine) -> None:
    image = engine.furnish()
    pool, network = (engine.reader.value(f"SELECT id FROM {table}") for table in ("pool", "network"))
    engine.run(CreateVm(name="m0", image=image, pool=pool, network=network))
    copy_rows_in(engine.path, 1, VM_COUNT - 1)


def _raise_level(engine: Engine, level: int) -> tuple[float, float]:
    """Return the times of the leader's trial, and of the log entry."""
    engine.run(ReportRelease(node=NODE, release=__version__, level=level))
    steps = engine.machine.pending_schema_steps(level)
    command = RaiseFeatureLevel(level=level, voters=(NODE,), reached=(NODE,), steps=steps)
    return _duration_ms(partial(engine.machine.dry_run_schema_steps, steps)), _duration_ms(partial(engine.run, command))


def _measure_comparison(engine: Engine) -> None:
    report = partial(engine.run, ReportNode(node=NODE, name="h1", facts=FACTS))

    def paced_report_ms() -> float:
        time.sleep(0.02)
        return _duration_ms(report)

    idle_ms = statistics.median(paced_report_ms() for _ in range(50))
    states: list[HeldState] = []
    hold_ms = _duration_ms(lambda: states.append(HeldState(engine.path)))
    with ThreadPoolExecutor(1) as thread:
        digests = thread.submit(_duration_ms, states[0].digests)
        busy_ms = [paced_report_ms() for _ in iter(digests.done, True)]
    print_row("start of a comparison", f"{hold_ms:,.0f} ms", f"digests in a thread: {digests.result() / 1000:,.1f} s")
    note = f"longest: {max(busy_ms):,.0f} ms; without a comparison: {idle_ms:,.1f} ms"
    print_row("a command during a comparison", f"{statistics.median(busy_ms):,.1f} ms", note)


def measure() -> None:
    registry = Registry((*REGISTRY.features, Feature(name="note", schema=(_EXAMPLE,))), level=_EXAMPLE.level)
    with contextlib.closing(Engine(registry, level=3)) as engine:
        _fill(engine)
        for level in range(4, REGISTRY.level + 1):
            trial_ms, entry_ms = _raise_level(engine, level)
            print_row(f"{VM_COUNT:,} VMs: change to level {level}", f"{entry_ms:,.0f} ms", f"trial: {trial_ms:,.0f} ms")
        _measure_comparison(engine)
        _raise_level(engine, _EXAMPLE.level)
        batches_ms, processor_ms = [], []
        while unfinished_backfills(engine.reader, registry.backfills):
            began = time.thread_time()
            batches_ms.append(_duration_ms(partial(engine.run, ContinueBackfill())))
            processor_ms.append(1000 * (time.thread_time() - began))
        note = f"median: {statistics.median(batches_ms):,.1f} ms; most processor time: {max(processor_ms):,.0f} ms"
        print_row("longest batch of a backfill", f"{max(batches_ms):,.0f} ms", note)

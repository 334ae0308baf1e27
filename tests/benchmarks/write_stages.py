"""Where the time of one write goes: three nodes, one HTTP client, and the median time between two stages. For the
leader all stages, for the followers only the flush. Then how long checkpoints hold up 8 clients."""

from __future__ import annotations

import asyncio
import bisect
import itertools
import json
import ssl
import statistics
import time
from collections import defaultdict
from pathlib import Path

import aiohttp

from tests.benchmarks import http_writes
from tests.benchmarks.concurrent_clients import ROUNDS
from tests.benchmarks.result_table import format_latencies, format_range, print_row
from tests.support.node_processes import Node

WRITES = 300
PROPOSED = "raft: proposed to node"
LEADER_STAGES = (
    "agent: request received",
    "agent: proposed",
    "raft: received from agent",
    PROPOSED,
    "flush: submitted",
    "apply: submitted",
    "apply: started",
    "apply: done",
    "raft: applied",
    "raft: answered",
    "agent: outcome received",
    "agent: answered",
)
FLUSH_STAGES = ("flush: submitted", "flush: started", "flush: done")
ROLES = ("leader", "follower 1", "follower 2")
StageTimes = dict[str, list[int]]


def _writer(node: Node) -> tuple[http_writes.HttpWrite, ssl.SSLContext]:
    tls = ssl.create_default_context(cafile=str(node.root / "var/lib/girginosvm/pki/ca.crt"))
    return http_writes.girginosvm_writer(f"https://127.0.0.1:{node.port}"), tls


async def _send_writes(node: Node) -> list[tuple[int, int]]:
    """Return start and end of each write in ns."""
    write, tls = _writer(node)
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls, limit=1)) as session:
        spans = []
        for _ in range(WRITES):
            began = time.monotonic_ns()
            await write(session)
            spans.append((began, time.monotonic_ns()))
    return spans


def _read_records(files: list[Path]) -> StageTimes:
    times_by_stage: StageTimes = defaultdict(list)
    for file in files:
        for stage, at_ns in json.loads(file.read_text()):
            times_by_stage[stage].append(at_ns)
    return {stage: sorted(times) for stage, times in times_by_stage.items()}


def _stage_times(records: StageTimes, stages: tuple[str, ...], began: int, ended: int) -> list[int]:
    """Return when each stage was passed, in order; empty if one is missing."""
    at_ns, passed = began, []
    for stage in stages:
        times = records.get(stage, [])
        position = bisect.bisect_left(times, at_ns)
        if position == len(times) or times[position] > ended:
            return []
        at_ns = times[position]
        passed.append(at_ns)
    return passed


def _print_gaps(paths: list[list[int]], stages: tuple[str, ...], title: str) -> None:
    """Print a row for each pair of successive stages. `paths` contains the times of each write at `stages`."""
    for number, (start, end) in enumerate(itertools.pairwise(stages)):
        gaps_ns = [path[number + 1] - path[number] for path in paths]
        print_row(f"  {title}{start} -> {end}", f"{statistics.median(gaps_ns) / 1000:,.0f} us" if gaps_ns else "-")


def _print_checkpoints(name: str, records: StageTimes, since_ns: int) -> None:
    spans = zip(records["checkpoint: started"], records["checkpoint: done"], strict=True)
    waits_ms = [(ended - began) / 1e6 for began, ended in spans if began > since_ns and ended - began > 1e6]
    print_row(f"  {name}: waits for checkpoints, above 1 ms", str(len(waits_ms)), format_range(waits_ms or [0], "ms"))


def measure(folder: Path) -> None:
    """Measure in `folder`."""
    records_folder = folder / "records"
    records_folder.mkdir(parents=True)
    with http_writes.running_cluster(
        folder / "nodes", module="tests.benchmarks.stage_recorder", STAGES=str(records_folder)
    ) as nodes:
        spans = asyncio.run(_send_writes(nodes[0]))
        write, tls = _writer(nodes[0])
        latencies_ms = [ms for _ in range(ROUNDS) for ms in asyncio.run(http_writes.run_http_clients(write, 8, tls))]
        pids = [[str(node.pid(name)) for name in ("raft", "agent")] for node in nodes]
        for node in nodes:
            node.stop()
        records = [_read_records([records_folder / pid for pid in node_pids]) for node_pids in pids]
    paths = [
        [began, *times, ended]
        for began, ended in spans
        if (times := _stage_times(records[0], LEADER_STAGES, began, ended))
    ]
    total_ms = statistics.median([path[-1] - path[0] for path in paths]) / 1e6 if paths else 0.0
    print_row(
        "one write, one client, three nodes",
        f"{total_ms:,.1f} ms",
        f"median of {len(paths)} writes; time between two stages:",
    )
    _print_gaps(paths, ("client", *LEADER_STAGES, "client"), "")
    proposed_position = 1 + LEADER_STAGES.index(PROPOSED)
    for name, node_records in zip(ROLES, records, strict=True):
        flushes = []
        for path in paths:
            proposed_at = path[proposed_position]
            times = _stage_times(node_records, FLUSH_STAGES, proposed_at, path[-1])
            if times:
                flushes.append([proposed_at, *times])
        _print_gaps(flushes, (PROPOSED, *FLUSH_STAGES), f"{name}: ")
    print_row("writes of 8 clients", f"{len(latencies_ms):,}", format_latencies(latencies_ms))
    for name, node_records in zip(ROLES, records, strict=True):
        _print_checkpoints(name, node_records, spans[-1][1])

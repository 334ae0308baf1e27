"""Measures the lists that each open panel loads beside a growing history, and a change beside open streams.

All figures are processor time: of the query with its answer, and of the agent.
"""

from __future__ import annotations

import contextlib
import itertools
import statistics
import time
from pathlib import Path
from typing import Any

from girginosvm.features.administration.event.queries import ListEvents
from girginosvm.features.cluster.operation.queries import ListOperations
from girginosvm.features.tenants.self_service.routes.history import ListOwnOperations
from tests.benchmarks.process_usage import CpuTimeMeter
from tests.benchmarks.result_table import print_row, ratio
from tests.support.long_history import HistoryCluster
from tests.support.node_processes import Node, UnixConnection, create_qcow2
from tests.support.project_teams import Client, new_token, succeed

_ROWS = 18_000  # of events, and of operations; then ten times as many. A twentieth is of the project, and the oldest.
_LISTS: dict[str, tuple[str, Any]] = {
    "newest 200 events": ("administrator", ListEvents(sort="-index", limit=200)),
    "newest 200 events of a project": ("team", ListEvents(sort="-index", limit=200)),
    "newest 200 operations of a project": ("team", ListOperations(sort="-created_at", limit=200)),
    "newest 100 operations of a customer": ("tenant", ListOwnOperations(limit=100)),
}
_STREAMS, _ROUNDS = 50, 3
# The number of changes in a round, and the pause after each.
_PACES = {"changes in a row": (150, 0.0), "single changes": (8, 0.3)}


def _list_ms(cluster: HistoryCluster, who: str, query: Any) -> float:
    durations_s = []
    for _ in range(21):
        began_s = time.thread_time()
        cluster.fetch(who, query)
        durations_s.append(time.thread_time() - began_s)
    return 1000 * statistics.median(durations_s)


def _measure_lists() -> None:
    results = []
    for rows in (_ROWS, 10 * _ROWS):
        cluster = HistoryCluster(vms=10)
        with contextlib.closing(cluster.engine):
            cluster.add_history("acme", rows // 20, ("event", "operation"))
            cluster.add_history("beta", rows - rows // 20, ("event", "operation"))
            results.append([_list_ms(cluster, *each) for each in _LISTS.values()])
    for name, few_ms, many_ms in zip(_LISTS, *results, strict=True):
        comparison = f"among {_ROWS:,}: {few_ms:.1f} ms, {ratio(many_ms, few_ms)}"
        print_row(f"{name}, among {10 * _ROWS:,}", f"{many_ms:.1f} ms", comparison)


def _change_ms(node: Node, vm: str, listeners: list[Client], count: int, pause_s: float) -> float:
    meter = CpuTimeMeter([node.pid("agent")])
    with contextlib.ExitStack() as streams:
        answers = []
        for listener in listeners:
            connection = UnixConnection(node.root / "run/girginosvm/agent.sock")
            streams.callback(connection.close)
            connection.request("GET", "/v1/events/stream", headers=listener.headers)
            answers.append(streams.enter_context(connection.getresponse()))
            answers[-1].readline()
        meter.begin()
        for _ in range(count):
            succeed(node, "POST", f"/v1/vms/{vm}/settings", {"notes": str(time.time_ns())})
            time.sleep(pause_s)
        time.sleep(0.3)
        meter.end()
        for answer in answers:  # each stream has got all changes
            changes = (line for line in iter(answer.readline, b"") if line == b"event: change\n")
            assert len(list(itertools.islice(changes, count))) == count
    return meter.ms_per_write(count)[0]


def _measure_streams(root: Path) -> None:
    root.mkdir()
    with Node(root) as node:
        node.ready().upload_image("tiny", create_qcow2(root / "tiny.qcow2"))
        vm = succeed(node, "POST", "/v1/vms", {"name": "db01", "image": "tiny", "memory_mb": 64})["vm"]
        teams = []
        for name in (f"team{number}" for number in range(_STREAMS)):
            succeed(node, "POST", "/v1/projects", {"name": name})
            teams.append(new_token(node, name, **{name: "viewer"}))
        for name, pace in _PACES.items():
            rounds = [[_change_ms(node, vm, each, *pace) for each in ([], teams)] for _ in range(_ROUNDS)]
            alone_ms, beside_ms = map(statistics.median, zip(*rounds, strict=True))
            comparison = f"without streams: {alone_ms:.1f} ms, {ratio(beside_ms, alone_ms)}"
            print_row(f"{name} in another project, {_STREAMS} streams of teams", f"{beside_ms:.1f} ms", comparison)


def measure(folder: Path) -> None:
    """Print each figure beside that for a tenth of the history, or without streams."""
    _measure_lists()
    _measure_streams(folder)

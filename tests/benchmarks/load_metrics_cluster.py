"""What the other nodes' VMs cost an agent, with 256 nodes and 100,000 VMs: while it is idle, and for each change.

The node is the leader and runs its share of the VMs. The other nodes and their VMs are only rows, without Raft.
"""

from __future__ import annotations

import contextlib
import itertools
import shutil
import statistics
import time
from collections.abc import Callable
from pathlib import Path

from girginosvm.state import sqlite
from tests.benchmarks.large_database import VM_COUNT, copy_vm_rows
from tests.benchmarks.load_metrics import IDLE_S, create_host, start_node
from tests.benchmarks.process_usage import CpuTimeMeter, cpu_percentages
from tests.benchmarks.result_table import print_row
from tests.support.node_processes import Node

NODE_COUNT = 256
_WRITES = 100
_PAUSE_S = 0.03  # so that one pass of a reconciler does not serve many writes


def _add_other_nodes(node: Node) -> None:
    copy_vm_rows(node, last=VM_COUNT - VM_COUNT // NODE_COUNT)
    with contextlib.closing(sqlite.open_writer(node.root / "var/lib/girginosvm/db/state.db")) as db, db:
        (own,) = sqlite.fetch_all(db, "SELECT * FROM node")
        others = (own | {"id": f"node{number}", "name": f"node{number}"} for number in range(1, NODE_COUNT))
        db.executemany(
            f"INSERT INTO node VALUES ({', '.join('?' * len(own))})", (tuple(row.values()) for row in others)
        )
        db.execute(f"UPDATE vm SET node = 'node' || (created_index % {NODE_COUNT - 1} + 1) WHERE node = 'elsewhere'")
        db.execute("DELETE FROM usage_change; DELETE FROM availability_change")


def _cpu_ms(node: Node, write: Callable[[int], tuple[int, object]]) -> float:
    """Return the agent's processor time for one write, with its request. The median leaves out routine passes."""
    numbers, durations_ms = itertools.count(1), []
    for _ in range(3):
        meter = CpuTimeMeter([node.pid("agent")])
        meter.begin()
        for number in itertools.islice(numbers, _WRITES):
            status, answer = write(number)
            assert status < 300, answer
            time.sleep(_PAUSE_S)
        meter.end()
        durations_ms += meter.ms_per_write(_WRITES)
    return statistics.median(durations_ms)


def measure(root: Path) -> None:
    """Measure in the new directory ``root``."""
    create_host(root, VM_COUNT // NODE_COUNT)
    with start_node(root) as node:
        pass
    _add_other_nodes(node)
    label = f"{NODE_COUNT} nodes, {VM_COUNT:,} VMs:"
    with start_node(root) as node:
        time.sleep(IDLE_S / 6)  # the first passes
        (percent,) = cpu_percentages([node.pid("agent")], IDLE_S)
        print_row(f"{label} CPU of the leader's idle agent", f"{percent:.1f} % of a core")
        token_ms = _cpu_ms(node, lambda k: node.request("POST", "/v1/tokens", {"name": f"t{k}", "role": "viewer"}))
        print_row(f"{label} its CPU for a new token", f"{token_ms:.1f} ms", "with a new connection each")
        stop_ms = _cpu_ms(node, lambda k: node.request("POST", f"/v1/vms/crowd{k}/stop", {}))
        print_row(f"{label} for the stop of another node's VM", f"{stop_ms:.1f} ms", "the same")
    shutil.rmtree(root)

"""100,000 VMs in the database: the inventory, one more create, and the latency of the event stream.

The first VM is created by its command. The others are copies of its rows, on a node that does not exist, since only
reading is measured.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import statistics
import time

from tests.benchmarks.result_table import print_row
from tests.support.copied_vms import copy_rows_in
from tests.support.node_processes import Node, UnixConnection

VM_COUNT = 100_000


def copy_vm_rows(node: Node, first: int = 1, last: int = VM_COUNT, **expressions: str) -> None:
    """Copy the rows of the first VM, once for each number `k`. The raft process must not run meanwhile.

    `expressions` are SQL for further columns that differ.
    """
    copy_rows_in(node.root / "var/lib/girginosvm/db/state.db", first, last, **expressions)


def measure_inventory(node: Node) -> None:
    began = time.perf_counter()
    status, body = node.get_bytes("/v1/admin/inventory")
    duration_s = time.perf_counter() - began
    assert (status, len(json.loads(body)["vms"]) > VM_COUNT) == (200, True)
    print_row(f"{VM_COUNT:,} VMs: inventory", f"{duration_s:,.1f} s", f"{len(body) / 2**20:,.0f} MiB of JSON")


def measure_event_latency(node: Node) -> None:
    """Measure the time from a request until a client of the event stream receives the change, 20 times."""
    connection = UnixConnection(node.root / "run/girginosvm/agent.sock")
    connection.request("GET", "/v1/events/stream")
    stream = connection.getresponse()
    assert stream.status == 200, stream.read()
    durations_ms, request_durations_ms = [], []
    for number in range(20):
        began = time.perf_counter()
        created_network = node.call("POST", "/v1/networks", {"name": f"n{number}", "bridge": f"bn{number}"})
        request_durations_ms.append((time.perf_counter() - began) * 1000)
        while created_network["network"].encode() not in stream.readline():
            pass
        durations_ms.append((time.perf_counter() - began) * 1000)
    with contextlib.suppress(OSError, http.client.HTTPException):
        connection.close()
    print_row(
        f"{VM_COUNT:,} VMs: change to event stream (SSE)",
        f"{statistics.median(durations_ms):,.1f} ms",
        f"the request alone: {statistics.median(request_durations_ms):,.1f} ms, a new connection each",
    )


def measure_creates(node: Node) -> None:
    """Create more VMs: placement, memory and address allocation among the existing ones."""
    durations_ms = []
    for number in range(10):
        began = time.perf_counter()
        body = {"name": f"more{number}", "image": "tiny", "memory_mb": 64, "start": False}
        answer = node.call("POST", "/v1/vms", body)
        durations_ms.append((time.perf_counter() - began) * 1000)
        assert "vm" in answer, json.dumps(answer)
    print_row(
        f"{VM_COUNT:,} VMs: create accepted",
        f"{statistics.median(durations_ms):,.1f} ms",
        "over the local socket, a new connection each",
    )


def measure(node: Node) -> Node:
    """Fill the database and run the measurements. Returns the restarted node."""
    node.stop()
    began = time.perf_counter()
    copy_vm_rows(node)
    print_row(f"{VM_COUNT:,} VMs: fill the database", f"{time.perf_counter() - began:,.1f} s", "rows copied by SQL")
    restarted_node = Node(node.root, GIRGINOSVM_TOKEN="bench-token-of-this-run-and-no-other").ready()
    measure_inventory(restarted_node)
    measure_event_latency(restarted_node)
    measure_creates(restarted_node)
    return restarted_node

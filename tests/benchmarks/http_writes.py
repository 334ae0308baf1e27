"""Writes over HTTP with the same client: to a cluster of three nodes, and to the JSON gateway of etcd. Both use TLS for
clients, and mutual TLS between the members.

A write to girginosvm includes authentication by token, schema, permissions, Idempotency-Key, the raft process and
SQLite on three nodes.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import itertools
import ssl
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path

import aiohttp

from tests.benchmarks.concurrent_clients import (
    ROUNDS,
    Write,
    compare_with_etcd,
    run_clients,
    writes_per_s,
)
from tests.benchmarks.etcd import Etcd, find_or_unpack_etcd
from tests.benchmarks.list_requests import TOKEN
from tests.benchmarks.process_usage import CpuTimeMeter
from tests.benchmarks.result_table import format_latencies, percentile_99, print_row, ratio
from tests.support.certificates import Authority
from tests.support.node_processes import Node
from tests.support.ports import free_port

_numbers = itertools.count()
HttpWrite = Callable[[aiohttp.ClientSession], Awaitable[None]]


@contextlib.contextmanager
def running_cluster(folder: Path, *, module: str = "girginosvm", **environment: str) -> Iterator[list[Node]]:
    """Start three nodes on fake hosts and join them to a cluster."""
    nodes: list[Node] = []
    try:
        for name in ("n1", "n2", "n3"):
            root = folder / name
            root.mkdir(parents=True)
            nodes.append(
                Node(
                    root,
                    module=module,
                    GIRGINOSVM_ADDRESS="127.0.0.1",
                    GIRGINOSVM_RAFT_PORT=str(free_port()),
                    GIRGINOSVM_NODE_NAME=name,
                    **({} if nodes else {"GIRGINOSVM_TOKEN": TOKEN}),
                    **environment,
                )
            )
            nodes[-1].ready()
        for node in nodes[1:]:
            token = nodes[0].call("POST", "/v1/membership/tokens", {})["token"]
            node.call("POST", "/v1/membership/join", {"center": f"https://127.0.0.1:{nodes[0].port}", "token": token})
            node.wait_for(
                "/v1/membership", lambda answer: sum(member["state"] == "member" for member in answer["members"]) > 1
            )
        nodes[0].wait_for("/v1/membership", lambda answer: answer["voters"] == 3)
        yield nodes
    finally:
        for node in nodes:
            node.remove()


def girginosvm_writer(url: str) -> HttpWrite:
    async def write(session: aiohttp.ClientSession) -> None:
        body = {"name": f"t{next(_numbers)}", "role": "viewer"}
        headers = {"Authorization": f"Bearer {TOKEN}"}
        async with session.post(f"{url}/v1/tokens", json=body, headers=headers) as answer:
            await answer.read()
            assert answer.status == 201, await answer.text()

    return write


def etcd_writer(url: str) -> HttpWrite:
    value = base64.b64encode(bytes(256)).decode()

    async def write(session: aiohttp.ClientSession) -> None:
        key = base64.b64encode(f"t{next(_numbers)}".encode()).decode()
        async with session.post(f"{url}/v3/kv/put", json={"key": key, "value": value}) as answer:
            await answer.read()
            assert answer.status == 200, await answer.text()

    return write


async def run_http_clients(
    write_once: HttpWrite, count: int, tls: ssl.SSLContext, cpu_meter: CpuTimeMeter | None = None
) -> list[float]:
    """Return the latency of each write in ms. Each client has its own keep-alive connection and sends one write at a
    time."""
    async with contextlib.AsyncExitStack() as stack:

        async def connect() -> Write:
            connector = aiohttp.TCPConnector(ssl=tls, limit=1)
            session = await stack.enter_async_context(aiohttp.ClientSession(connector=connector))
            await write_once(session)  # open the connection first: the handshake is not measured
            return lambda number: write_once(session)

        writes = [await connect() for _ in range(count)]
        cpu_meter = cpu_meter or CpuTimeMeter([])
        cpu_meter.begin()
        latencies_ms = await run_clients(writes)
        cpu_meter.end()
        return latencies_ms


def node_cpu_meter(nodes: Sequence[Node]) -> CpuTimeMeter:
    """Return a meter of the raft processes of all nodes, followed by their agents."""
    return CpuTimeMeter([node.pid(name) for name in ("raft", "agent") for node in nodes])


def format_cpu_times(ms_per_process: Sequence[float]) -> str:
    """Format the times of `node_cpu_meter` by process and node."""
    node_count = len(ms_per_process) // 2
    return ", ".join(
        f"{name} {'/'.join(f'{value:.2f}' for value in values)}"
        for name, values in (("raft", ms_per_process[:node_count]), ("agent", ms_per_process[node_count:]))
    )


async def _measure(nodes: list[Node], etcd: Etcd) -> None:
    tls = ssl.create_default_context(cafile=str(nodes[0].root / "var/lib/girginosvm/pki/ca.crt"))
    for count in (1, 8, 64):
        latencies_ms: list[float] = []
        etcd_latencies_ms: list[float] = []
        cpu_meter, etcd_cpu_meter = node_cpu_meter(nodes), CpuTimeMeter(etcd.pids())
        for _ in range(ROUNDS):
            latencies_ms += await run_http_clients(
                girginosvm_writer(f"https://127.0.0.1:{nodes[0].port}"), count, tls, cpu_meter
            )
            etcd_latencies_ms += await run_http_clients(
                etcd_writer(etcd.url(etcd.leader())), count, etcd.tls or tls, etcd_cpu_meter
            )
        etcd_comparison = compare_with_etcd(latencies_ms, etcd_latencies_ms)
        print_row(
            f"HTTP, three nodes, {count} clients",
            f"{writes_per_s(latencies_ms):,.0f} /s",
            f"{format_latencies(latencies_ms)}; {etcd_comparison}",
        )
        slow_ms, etcd_slow_ms = percentile_99(latencies_ms), percentile_99(etcd_latencies_ms)
        print_row(
            "  99th percentile",
            f"{slow_ms:.1f} ms",
            f"etcd {etcd_slow_ms:.1f} ms: {ratio(slow_ms, etcd_slow_ms)}; "
            f"slowest {max(latencies_ms):.0f} ms, etcd {max(etcd_latencies_ms):.0f} ms",
        )
        ms_per_process, etcd_cpu_ms = (
            cpu_meter.ms_per_write(len(latencies_ms)),
            sum(etcd_cpu_meter.ms_per_write(len(etcd_latencies_ms))),
        )
        print_row(
            "  CPU time of one write, all processes",
            f"{sum(ms_per_process):.2f} ms",
            f"by node: {format_cpu_times(ms_per_process)}; etcd {etcd_cpu_ms:.2f} ms",
        )


def measure(folder: Path) -> None:
    """Measure in `folder`."""
    folder.mkdir()
    etcd_program = find_or_unpack_etcd(folder / "package")
    if isinstance(etcd_program, str):
        print_row("HTTP, three nodes", "not measured", etcd_program)
        return
    etcd = Etcd(etcd_program, folder / "etcd", Authority(folder), tls=True)

    async def run_both() -> None:
        async with etcd.running():
            await _measure(nodes, etcd)

    with running_cluster(folder / "nodes") as nodes:
        asyncio.run(run_both())

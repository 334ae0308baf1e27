"""Three members as processes on this host, beside three of etcd on the same disk: commits per second, the interruption
of writes by a crash or a transfer of the leader, and the resources of an idle cluster.

Clients use the local socket of the leader, as its agent does; clients of etcd use gRPC. The state machine only counts,
so consensus is measured (connections, TLS, flushes) and not SQLite. Rounds of the two systems alternate, so that other
load on the host affects both.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path

from girginosvm.core.errors import Problem
from tests.benchmarks import voters_and_observers
from tests.benchmarks.concurrent_clients import (
    ROUNDS,
    WRITE_BYTES,
    Write,
    compare_with_etcd,
    etcd_writer,
    girginosvm_writer,
    run_clients,
    writes_per_s,
)
from tests.benchmarks.etcd import Etcd, EtcdConnection, RequestRefused, find_or_unpack_etcd
from tests.benchmarks.member_processes import BenchmarkCluster
from tests.benchmarks.process_usage import cpu_percentages, resident_mib
from tests.benchmarks.result_table import format_latencies, format_range, print_row, ratio
from tests.benchmarks.single_node_commits import fdatasync_per_s
from tests.support.certificates import Authority
from tests.support.raft_processes import RaftProcesses

LEADER_KILLS = 30
LEADERSHIP_TRANSFERS = 20


async def measure_commits(cluster: RaftProcesses, etcd: Etcd | None, clients: int, fdatasync_rate: float) -> None:
    """Measure commits of both clusters in alternating rounds."""
    latencies_ms: list[float] = []
    etcd_latencies_ms: list[float] = []
    for number in range(ROUNDS):
        leader = await cluster.leader()
        latencies_ms += await run_clients(
            [girginosvm_writer(cluster, leader, f"{clients}.{number}.{client}") for client in range(clients)]
        )
        if etcd is not None:
            connections = [EtcdConnection(etcd.ports[etcd.leader()]) for _ in range(clients)]
            etcd_latencies_ms += await run_clients(
                [
                    etcd_writer(connection, f"{clients}.{number}.{client}")
                    for client, connection in enumerate(connections)
                ]
            )
            for connection in connections:
                connection.close()
    etcd_comparison = compare_with_etcd(latencies_ms, etcd_latencies_ms)
    fdatasync_ratio = ratio(writes_per_s(latencies_ms), fdatasync_rate)
    print_row(
        f"three members, {clients} clients",
        f"{writes_per_s(latencies_ms):,.0f} /s",
        f"{format_latencies(latencies_ms)}; {etcd_comparison}; {fdatasync_ratio} of one fdatasync writer",
    )


# Failover.


async def failover_ms(cluster: RaftProcesses) -> float:
    """Kill the leader. Returns the ms until another member acknowledges a write."""
    leader = await cluster.leader()
    follower = next(name for name in cluster.names if name != leader)
    await cluster.clients[follower].propose(b"before")
    began = time.perf_counter()
    cluster.kill(leader)
    while True:
        with contextlib.suppress(Problem):
            await cluster.clients[follower].propose(b"after")
            break
    duration_ms = (time.perf_counter() - began) * 1000
    cluster.start(leader)
    await cluster.wait_until_rejoined(leader)
    return duration_ms


async def etcd_failover_ms(etcd: Etcd) -> float:
    """Do the same with etcd. A write that is refused, or unanswered for 0.3 s, is repeated."""
    leader = etcd.leader()
    follower = next(name for name in etcd.names if name != leader)
    connection = EtcdConnection(etcd.ports[follower])
    await connection.put("before", b"")
    began = time.perf_counter()
    etcd.kill(leader)
    while True:
        try:
            async with asyncio.timeout(0.3):
                await connection.put("after", b"")
            break
        except RequestRefused, OSError, TimeoutError:
            connection.close()
            await asyncio.sleep(0.005)
    duration_ms = (time.perf_counter() - began) * 1000
    connection.close()
    etcd.start(leader)
    etcd.wait_until_rejoined(leader)
    return duration_ms


# Planned leadership transfer. The client uses the old leader, or the third member. The third member of etcd forwards
# writes that its leader drops silently during the transfer (raft.go, ErrProposalDropped). So the client waits for
# etcd's own timeout: 5 s and two elections of 1 s (config.go, ReqTimeout). The old leader refuses them at once.


class WriteLatencies:
    """The longest write latency during each leadership transfer in ms, and the number of refused writes."""

    def __init__(self) -> None:
        self.ms: list[float] = []
        self.refused = 0

    async def measure_during(self, write: Write, action: Callable[[], Awaitable[None]]) -> None:
        """Run the action while a client writes. Refused writes are repeated."""

        async def write_until_accepted(number: int) -> None:
            while True:
                try:
                    await write(number)
                    return
                except Problem, RequestRefused:
                    self.refused += 1

        client = asyncio.create_task(run_clients([write_until_accepted], 0.6))
        await asyncio.sleep(0.2)
        await action()
        self.ms.append(max(await client))

    def __str__(self) -> str:
        return f"{format_range(self.ms, 'ms')}, {self.refused} writes refused" if self.ms else "-"


async def transfer_leadership(cluster: RaftProcesses, latencies: WriteLatencies, *, at_leader: bool) -> None:
    leader = await cluster.leader()
    successor, third = (name for name in cluster.names if name != leader)
    write = girginosvm_writer(cluster, leader if at_leader else third, f"transfer.{at_leader:d}.{len(latencies.ms)}")
    await latencies.measure_during(write, lambda: cluster.clients[leader].transfer_leadership(successor))


async def etcd_transfer_leadership(etcd: Etcd, latencies: WriteLatencies, *, at_leader: bool) -> None:
    leader = etcd.leader()
    successor, third = (name for name in etcd.names if name != leader)
    control, connection = EtcdConnection(etcd.ports[leader]), EtcdConnection(etcd.ports[leader if at_leader else third])
    member, _ = etcd.status(successor)
    await latencies.measure_during(etcd_writer(connection, "transfer"), lambda: control.move_leader(member))
    control.close()
    connection.close()


# Idle cluster.


def print_idle_usage(name: str, pids: Sequence[int]) -> None:
    """Print memory and CPU usage of the members."""
    cpu_percent = cpu_percentages(pids)
    memory = [resident_mib(pid) for pid in pids]
    print_row(f"three idle members, {name}", format_range(memory, "MiB"), format_range(cpu_percent, "% of a core"))


async def _measure(folder: Path) -> None:
    fdatasync_rate = fdatasync_per_s(folder, WRITE_BYTES + 150)
    etcd_program = find_or_unpack_etcd(folder / "package")
    authority = Authority(folder)
    etcd = Etcd(etcd_program, folder / "etcd", authority) if isinstance(etcd_program, Path) else None
    if etcd is None:
        print_row("comparison with etcd", "", str(etcd_program))
    cluster = BenchmarkCluster(authority, folder, 3)
    async with cluster.running(), contextlib.AsyncExitStack() as stack:
        if etcd is not None:
            await stack.enter_async_context(etcd.running())
        print_idle_usage("girginosvm", [process.pid for process in cluster.processes.values()])
        if etcd is not None:
            print_idle_usage("etcd", etcd.pids())
        for clients in (1, 8, 64):
            await measure_commits(cluster, etcd, clients, fdatasync_rate)
        await measure_leader_changes(cluster, etcd)
    await voters_and_observers.measure(folder, etcd_program if isinstance(etcd_program, Path) else None)


async def measure_leader_changes(cluster: RaftProcesses, etcd: Etcd | None) -> None:
    for at_leader in (True, False):
        latencies, etcd_latencies = WriteLatencies(), WriteLatencies()
        for _ in range(LEADERSHIP_TRANSFERS):
            await transfer_leadership(cluster, latencies, at_leader=at_leader)
            if etcd is not None:
                await etcd_transfer_leadership(etcd, etcd_latencies, at_leader=at_leader)
        target = "old leader" if at_leader else "follower"
        print_row(
            f"leadership transfer, client at {target}",
            format_range(latencies.ms, "ms"),
            f"longest write; {latencies.refused} refused; etcd {etcd_latencies}; {LEADERSHIP_TRANSFERS} runs",
        )
    failovers_ms, etcd_failovers_ms = [], []
    for _ in range(LEADER_KILLS):
        failovers_ms.append(await failover_ms(cluster))
        if etcd is not None:
            etcd_failovers_ms.append(await etcd_failover_ms(etcd))
    print_row(
        "leader killed, time to next acknowledged write",
        format_range(failovers_ms, "ms"),
        f"etcd {format_range(etcd_failovers_ms, 'ms') if etcd_failovers_ms else '-'}; {LEADER_KILLS} runs",
    )


def measure(folder: Path) -> None:
    """Measure in `folder`."""
    folder.mkdir()
    asyncio.run(_measure(folder))

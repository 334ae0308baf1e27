"""The load of a cluster of three nodes: 500 concurrent creates, and a node that joins a cluster with 100,000 VMs. The
hosts are fake: consensus, placement and SQLite are measured."""

from __future__ import annotations

import asyncio
import itertools
import os
import shutil
import ssl
import time
from collections import Counter
from pathlib import Path

import aiohttp
import msgspec

from girginosvm import __version__
from girginosvm.core import codec
from girginosvm.core.access import Actor, Role
from girginosvm.core.clock import SystemClock, SystemRandomSource, new_request_id
from girginosvm.core.codec import Envelope
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED, encode_for_level
from girginosvm.core.logger import Logger
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.raft.ipc.client import RaftClient
from girginosvm.raft.subscriptions import TablesChanged
from tests.benchmarks import large_database
from tests.benchmarks.http_writes import format_cpu_times, node_cpu_meter, running_cluster
from tests.benchmarks.list_requests import TOKEN
from tests.benchmarks.result_table import print_row
from tests.support.node_processes import Node, create_qcow2
from tests.support.ports import free_port

CREATE_COUNT = 500
CLIENTS = 16
_COMPACT_ENTRIES = 20


async def _create_vms_s(node: Node) -> float:
    """Return the seconds until all creates are acknowledged: placed, with an address, and on the disks of at least two
    nodes."""
    tls = ssl.create_default_context(cafile=str(node.root / "var/lib/girginosvm/pki/ca.crt"))
    numbers = itertools.count()
    headers = {"Authorization": f"Bearer {TOKEN}"}

    async def client(session: aiohttp.ClientSession) -> None:
        while (number := next(numbers)) < CREATE_COUNT:
            body = {"name": f"m{number}", "image": "tiny", "memory_mb": 64, "network": "wide", "start": False}
            async with session.post(f"https://127.0.0.1:{node.port}/v1/vms", json=body, headers=headers) as answer:
                assert answer.status == 202, await answer.text()

    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls, limit=0)) as session:
        began = time.perf_counter()
        await asyncio.gather(*(client(session) for _ in range(CLIENTS)))
        return time.perf_counter() - began


def _encode_proposals(node: Node) -> list[bytes]:
    """Return creates as they are proposed to the log."""
    items = {kind: node.call("GET", f"/v1/{kind}")["items"] for kind in ("images", "networks", "pools")}
    image, pool = items["images"][0]["id"], items["pools"][0]["id"]
    network = next(item["id"] for item in items["networks"] if item["name"] == "wide")
    root = Actor(kind="local", id="local", name="root", role=Role.ADMIN)
    created = []
    for number in range(CREATE_COUNT):
        create = CreateVm(name=f"c{number}", image=image, network=network, pool=pool, memory_mb=64, start=False)
        encoded = encode_for_level(create, HIGHEST_SUPPORTED)
        request = new_request_id(SystemClock(), SystemRandomSource())
        body = msgspec.Raw(encoded.body)
        created.append(
            codec.encode(
                Envelope(request, root, "", "CreateVm", encoded.version, body, feature_level=encoded.required_level)
            )
        )
    return created


async def _commit_s(node: Node, proposals: list[bytes]) -> float:
    """Return the seconds until the raft process of a node has answered all proposals: consensus and state machine,
    without HTTP."""
    connected, remaining = asyncio.Event(), iter(proposals)

    def on_change(change: TablesChanged | None) -> None:
        if change is None:
            connected.set()

    client = RaftClient(
        node.root / "run/girginosvm/raft.sock", release=__version__, on_change=on_change, logger=Logger(level="error")
    )

    async def client_loop() -> None:
        for proposal in remaining:
            outcome = codec.decode_outcome(await client.propose(proposal))
            assert outcome.problem is None, outcome.problem

    client_task = asyncio.create_task(client.run())
    await connected.wait()
    began = time.perf_counter()
    await asyncio.gather(*(client_loop() for _ in range(CLIENTS)))
    duration_s = time.perf_counter() - began
    client_task.cancel()
    return duration_s


def measure_creates(folder: Path) -> None:
    """Measure creates on three voters."""
    with running_cluster(folder) as nodes:
        first = nodes[0]
        first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
        network_body = {
            "name": "wide",
            "bridge": "wide0",
            "kind": "nat",
            "cidr": "10.99.0.0/16",
            "gateway": "10.99.0.1",
        }
        created = first.call("POST", "/v1/networks", network_body)
        assert "network" in created, created
        # A fake host writes its whole state at every step. So VMs must not be built during the measurement.
        for node in nodes:
            FakeHostState(node.root / "var/lib/girginosvm/fake-host.json").delay("volumes.ensure", 600_000)
        meter = node_cpu_meter(nodes)
        meter.begin()
        duration_s = asyncio.run(_create_vms_s(first))
        meter.end()
        vms = first.call("GET", "/v1/vms?limit=1000&fields=node")["items"]
        vms_per_node = sorted(Counter(vm["node"] for vm in vms).values())
        print_row(
            f"{CREATE_COUNT} creates on three nodes, {CLIENTS} clients",
            f"{duration_s:,.1f} s",
            f"{CREATE_COUNT / duration_s:,.0f} /s; {'/'.join(map(str, vms_per_node))} VMs per node",
        )
        cpu_ms = meter.ms_per_write(CREATE_COUNT)
        print_row(
            "  CPU time of one create, all processes", f"{sum(cpu_ms):.2f} ms", f"by node: {format_cpu_times(cpu_ms)}"
        )
        duration_s = asyncio.run(_commit_s(first, _encode_proposals(first)))
        print_row(
            f"  {CREATE_COUNT} more, commits only, {CLIENTS} clients",
            f"{duration_s:,.1f} s",
            f"{CREATE_COUNT / duration_s:,.0f} /s (target: 1 s)",
        )


def measure_join(folder: Path) -> None:
    """Measure how a node joins a cluster whose log is compacted: it gets a snapshot."""

    def node(name: str) -> Node:
        root = folder / name
        root.mkdir(parents=True, exist_ok=True)
        return Node(
            root,
            GIRGINOSVM_ADDRESS="127.0.0.1",
            GIRGINOSVM_RAFT_PORT=ports[name],
            GIRGINOSVM_NODE_NAME=name,
            GIRGINOSVM_JOURNAL_COMPACT_ENTRIES=str(_COMPACT_ENTRIES),
        )

    ports = {name: str(free_port()) for name in ("n1", "n2")}
    first = node("n1").ready()
    second = None
    try:
        first.upload_image("tiny", create_qcow2(first.root / "tiny.qcow2"))
        first.call("POST", "/v1/vms", {"name": "m0", "image": "tiny", "memory_mb": 64, "start": False})
        first.wait_for("/v1/vms", lambda answer: answer["items"][0]["state"] == "stopped")
        first.stop()
        large_database.copy_vm_rows(first)
        first = node("n1").ready()
        for number in range(3 * _COMPACT_ENTRIES):
            first.call("POST", "/v1/tokens", {"name": f"t{number}", "role": "viewer"})
        second = node("n2").ready()
        token = first.call("POST", "/v1/membership/tokens", {})["token"]
        second.call("POST", "/v1/membership/join", {"center": f"https://127.0.0.1:{first.port}", "token": token})
        began = time.perf_counter()
        second.wait_for("/v1/nodes", lambda answer: len(answer.get("items", ())) == 2)
        caught_up_s = time.perf_counter() - began
        second.wait_for("/v1/membership", lambda answer: answer["voters"] == 2)
        voter_after_s = time.perf_counter() - began
        state = second.root / "var/lib/girginosvm/db/state.db"
        size_mib, copy_s = state.stat().st_size / 2**20, _copy_s(state, folder / "copy")
        comparison = f"{size_mib:,.0f} MiB; a plain copy with fsync takes {copy_s:,.1f} s"
        print_row(
            f"{large_database.VM_COUNT:,} VMs: a node joins by snapshot",
            f"{caught_up_s:,.1f} s until it has all data",
            f"{voter_after_s:,.1f} s until it votes; {comparison}",
        )
    finally:
        for node_process in filter(None, (first, second)):
            node_process.remove()


def _copy_s(source: Path, to: Path) -> float:
    began = time.perf_counter()
    shutil.copyfile(source, to)
    with to.open("rb+") as file:
        os.fsync(file.fileno())
    return time.perf_counter() - began


def measure(folder: Path) -> None:
    """Measure in `folder`."""
    folder.mkdir()
    measure_creates(folder / "creates")
    measure_join(folder / "join")

"""A cluster of 256 members with 100,000 VMs: what its idle leader costs, and how long one more node needs to join.

Three nodes and the one that joins are complete, on fake hosts. The other members share one process
(`observer_process`): they are admitted as any node is, report their host, and take part in Raft, but have no database.
"""

from __future__ import annotations

import asyncio
import json
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec

from girginosvm import __version__
from girginosvm.core import codec
from girginosvm.core.clock import SystemClock, SystemRandomSource, new_request_id
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.cluster.membership.requests import RequestJoin
from girginosvm.features.cluster.node.commands import ReportNode, ReportRelease
from girginosvm.features.registry import REGISTRY
from girginosvm.http.certificates import tls
from girginosvm.raft.ipc.client import fetch_status
from girginosvm.raft.status import Status
from tests.benchmarks.http_writes import running_cluster
from tests.benchmarks.large_database import VM_COUNT, copy_vm_rows
from tests.benchmarks.member_processes import free_member_port
from tests.benchmarks.process_usage import cpu_percentages, resident_mib
from tests.benchmarks.result_table import print_row
from tests.support.feature_engine import FACTS
from tests.support.node_processes import REPO, Node, create_qcow2
from tests.support.ports import free_port

MEMBERS = 256
COMPACT_AFTER_ENTRIES = 2000  # the copied VMs are in no log, so the node that joins has to get a snapshot
IDLE_S = 30.0


def _new_id() -> str:
    return new_request_id(SystemClock(), SystemRandomSource())


def _reports(member: str, name: str, address: str) -> list[bytes]:
    """Return the commands with which a node completes its join."""
    encoded = []
    for command in (
        ReportMember(member=member, name=name, address=address, api=address),
        ReportNode(node=member, name=name, facts=FACTS),
        ReportRelease(node=member, release=__version__, level=REGISTRY.level),
    ):
        body = encode_for_level(command, REGISTRY.level)
        kind = type(command).action.name
        encoded.append(
            codec.encode_node_command(
                member, _new_id(), kind, body.body, version=body.version, level=body.required_level
            )
        )
    return encoded


def _admit(center: Node, folder: Path, number: int) -> tuple[str, int, dict[str, Any]]:
    """Admit a member and write its files. Returns its id, its port and the answer."""
    member, name, port, key = _new_id(), f"o{number}", free_member_port(number), tls.new_key()
    address = f"127.0.0.1:{port}"
    body = {
        "token": center.call("POST", "/v1/membership/tokens", {})["token"],
        "member": member,
        "name": name,
        "address": address,
        "api": address,
        "request": tls.create_csr(key).decode(),
        "release": __version__,
        "level": REGISTRY.level,
    }
    answer = center.call("POST", RequestJoin.action.path, body)
    assert answer.get("certificate"), answer
    (folder / f"{member}.pem").write_bytes(tls.bundle_key_and_certificate(key, answer["certificate"].encode()))
    (folder / f"{member}.commands").write_bytes(msgspec.msgpack.encode(_reports(member, name, address)))
    return member, port, answer


def _has_status(node: Node, condition: Callable[[Status], bool]) -> bool:
    status = asyncio.run(fetch_status(node.root / "run/girginosvm/raft.sock", release=__version__))
    return status is not None and condition(status)


def _start_members(center: Node, folder: Path, count: int) -> subprocess.Popen[bytes]:
    admitted = [_admit(center, folder, number) for number in range(count)]
    answer = admitted[-1][2]
    (folder / "ca.crt").write_text(answer["authority"])
    ports = {peer["id"]: int(peer["address"].rpartition(":")[2]) for peer in answer["members"]}
    ports |= {member: port for member, port, _ in admitted}
    voters = [peer["id"] for peer in answer["members"] if peer["voter"]]
    center.wait_until(
        lambda: _has_status(center, lambda status: len(status.members) == len(ports)), "all members in the log"
    )
    arguments = map(json.dumps, (ports, voters, [member for member, _, _ in admitted]))
    return subprocess.Popen(
        [sys.executable, "-m", "tests.benchmarks.observer_process", str(folder), *arguments, answer["cluster"]],
        cwd=REPO,
    )


def _wait_for_members(node: Node, count: int) -> None:
    """Wait as long as their number grows. One process replays the log for all observers, which takes minutes."""
    joined = 0

    def has_grown() -> bool:
        nonlocal joined
        time.sleep(0.1)  # the answer is long, and asking should not slow the node down
        before = joined
        joined = sum(member["state"] == "member" for member in node.call("GET", "/v1/membership")["members"])
        return joined > before

    while joined < count:
        node.wait_until(has_grown, f"more than {joined} of {count} members")


def _fill(nodes: list[Node], folder: Path) -> None:
    nodes[0].upload_image("tiny", create_qcow2(folder / "tiny.qcow2"))
    nodes[0].call("POST", "/v1/vms", {"name": "m0", "image": "tiny", "memory_mb": 64, "start": False, "node": "n1"})
    for node in nodes:
        node.wait_for("/v1/vms", lambda reply: reply["items"] and reply["items"][0]["state"] == "stopped")
    for node in nodes:
        node.pause()
    for node in nodes:
        copy_vm_rows(node)
    for node in nodes:
        node.resume()
    nodes[0].call("POST", "/v1/membership/tokens", {})  # waits for the election


def _leader(nodes: list[Node]) -> Node:
    return next(node for node in nodes if _has_status(node, lambda status: status.role == "leader"))


def _write_until_compacted(leader: Node) -> None:
    while not _has_status(leader, lambda status: status.first_index > 1):
        for _ in range(100):
            leader.call("POST", "/v1/tokens", {"name": f"t{_new_id()}", "role": "viewer"})


def _measure_idle_leader(leader: Node, members: int) -> None:
    time.sleep(10)  # what the last changes have started
    pids = [leader.pid("raft"), leader.pid("agent")]
    raft, agent = cpu_percentages(pids, IDLE_S)
    print_row(
        f"{members} members, {VM_COUNT:,} VMs, idle leader",
        f"{raft + agent:.1f} % of a core",
        f"raft {raft:.1f} %, {resident_mib(pids[0]):.0f} MiB; agent {agent:.1f} %, {resident_mib(pids[1]):.0f} MiB",
    )


def _measure_join(center: Node, root: Path) -> None:
    root.mkdir()
    settings = {"GIRGINOSVM_ADDRESS": "127.0.0.1", "GIRGINOSVM_RAFT_PORT": str(free_port())}
    with Node(root, GIRGINOSVM_NODE_NAME=root.name, **settings).ready() as node:
        token = center.call("POST", "/v1/membership/tokens", {})["token"]
        began = time.perf_counter()
        node.call("POST", "/v1/membership/join", {"center": f"https://127.0.0.1:{center.port}", "token": token})
        _wait_for_members(node, MEMBERS)
        duration_s = time.perf_counter() - began
        assert node.call("GET", f"/v1/vms/crowd{VM_COUNT}")["name"] == f"crowd{VM_COUNT}"
    size_mib = (root / "var/lib/girginosvm/db/state.db").stat().st_size / 2**20
    print_row(f"member {MEMBERS} joins", f"{duration_s:.1f} s", f"until it has the database of {size_mib:.0f} MiB")


def measure(folder: Path) -> None:
    """Measure in `folder`."""
    folder.mkdir()
    with running_cluster(folder / "nodes", GIRGINOSVM_JOURNAL_COMPACT_ENTRIES=str(COMPACT_AFTER_ENTRIES)) as nodes:
        _fill(nodes, folder)
        _measure_idle_leader(_leader(nodes), len(nodes))
        process = _start_members(nodes[0], folder, MEMBERS - len(nodes) - 1)
        try:
            _wait_for_members(nodes[0], MEMBERS - 1)
            _write_until_compacted(_leader(nodes))
            _measure_idle_leader(_leader(nodes), MEMBERS - 1)
            _measure_join(nodes[0], folder / "joiner")
        finally:
            process.terminate()
            process.wait()

"""The agent of a host with many VMs: what measuring their load and changing one costs, and how requests wait.

The first VM is created by its command. The others are copies of its rows, and of its entries on the fake host. Sampler,
history files and reconcilers are the real ones; the time that libvirt needs to answer is not included.
"""

from __future__ import annotations

import contextlib
import json
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.state import sqlite
from tests.benchmarks.process_usage import CpuTimeMeter, cpu_percentages, resident_mib
from tests.benchmarks.result_table import median_ms, print_row
from tests.support.node_processes import REPO, Node, create_qcow2

VM_COUNTS = (1_000, 10_000)
IDLE_S = 60  # six samples, two of which are stored
_PROBE_S = 30
_CHANGES = 20
_NETWORK = {"name": "wide", "bridge": "wide0", "kind": "nat", "cidr": "10.99.0.0/16", "gateway": "10.99.0.1"}
_ADDRESS = IPv4Address("10.99.0.10")
_VM_ID_COLUMNS = {"vm": "id", "vm_disk": "vm", "vm_nic": "vm", "vm_found": "vm"}


def _copy(template: Any, first: dict[str, Any], number: int) -> Any:
    """Replace everything that identifies the VM ``first``."""
    vm, text = f"{number:08x}-{number:04x}-4000-8000-{number:012x}", json.dumps(template)
    for old, new in (
        (first["id"], vm),
        (first["name"], f"copy{number}"),
        (tap_name(first["id"], 0), tap_name(vm, 0)),
        (first["macs"][0], f"52:54:01:00:{number >> 8:02x}:{number & 255:02x}"),
        (str(_ADDRESS), str(_ADDRESS + number)),
    ):
        text = text.replace(old, new)
    return json.loads(text)


def create_host(root: Path, count: int) -> None:
    """Create the files of a node with so many running VMs. The first one is named ``original``."""
    root.mkdir(parents=True)
    with Node(root) as node:
        node.ready().upload_image("tiny", create_qcow2(root / "tiny.qcow2"))
        node.call("POST", "/v1/networks", _NETWORK)
        body = {"name": "original", "image": "tiny", "memory_mb": 64, "network": "wide", "address": str(_ADDRESS)}
        node.call("POST", "/v1/vms", body)
        first = node.wait_for("/v1/vms/original", lambda vm: vm["state"] == "running")
    with contextlib.closing(sqlite.open_writer(root / "var/lib/girginosvm/db/state.db")) as db, db:
        for table, key in _VM_ID_COLUMNS.items():
            (row,) = sqlite.fetch_all(db, f"SELECT * FROM {table} WHERE {key} = ?", (first["id"],))
            copies = (tuple(_copy(row, first, number).values()) for number in range(1, count))
            db.executemany(f"INSERT INTO {table} VALUES ({', '.join('?' * len(row))})", copies)
    for name in ("domains", "volumes"):
        with FakeHostState(root / "var/lib/girginosvm/fake-host.json").edit(name) as section:
            template = dict(section)
            for number in range(1, count):
                section.update(_copy(template, first, number))


def start_node(root: Path, *, sampling: bool = True) -> Node:
    """Start a node from such files."""
    return Node(root, module="tests.benchmarks.load_metrics_agent", SAMPLING="yes" if sampling else "no").ready()


def _longest_wait_ms(node: Node, has_ended: Callable[[], bool]) -> float:
    """The slowest of small requests that follow each other, which shows how long the event loop was blocked."""
    durations_ms: list[float] = []
    while not (durations_ms and has_ended()):
        durations_ms.append(median_ms(lambda: node.get_bytes("/v1/vms/original"), runs=1))
        time.sleep(0.005)
    return max(durations_ms)


def _wait_during_ms(node: Node, path: str) -> float:
    """The same while ``path`` is answered."""
    with ThreadPoolExecutor(1) as thread:
        answer = thread.submit(node.get_bytes, path)
        return _longest_wait_ms(node, answer.done)


def _wait_when_idle_ms(node: Node) -> float:
    deadline = time.monotonic() + _PROBE_S
    return _longest_wait_ms(node, lambda: time.monotonic() > deadline)


def _stop_and_start(node: Node) -> None:
    for _ in range(_CHANGES // 2):
        for verb, state in (("stop", "stopped"), ("start", "running")):
            node.call("POST", f"/v1/vms/original/{verb}", {})
            node.wait_for("/v1/vms/original", lambda vm, state=state: vm["state"] == state)


def _measure_changes(node: Node, label: str) -> None:
    meter = CpuTimeMeter([node.pid("agent")])
    durations_ms = []
    for _ in range(3):  # the median leaves out the routine passes that fall into one of them
        meter.ms = [0.0]
        meter.begin()
        _stop_and_start(node)
        meter.end()
        durations_ms += meter.ms_per_write(_CHANGES)
    print_row(f"{label} CPU of the agent for a stop or start", f"{statistics.median(durations_ms):,.0f} ms")
    with ThreadPoolExecutor(1) as thread:
        changes = thread.submit(lambda: [_stop_and_start(node) for _ in range(3)])
        wait_ms = _longest_wait_ms(node, changes.done)
        changes.result()
    print_row(f"{label} slowest request during {3 * _CHANGES} stops and starts", f"{wait_ms:,.0f} ms")


def _run_command(node: Node, *arguments: str) -> None:
    command = [sys.executable, "-m", "girginosvm", *arguments, "--root", str(node.root)]
    subprocess.run(command, cwd=REPO, check=True, stdout=subprocess.DEVNULL)


def _wait_for_seeds(node: Node, count: int) -> None:
    """The agent first writes the cloud-init seeds that the copies lack."""
    seeds = node.root / "var/lib/girginosvm/seeds"
    for part in range(count // 10, count + 1, count // 10):
        node.wait_until(lambda part=part: len(list(seeds.glob("*.iso"))) >= part, f"{part} seeds")


def _compare(count: int, node: Node, plain: Node) -> None:
    node.wait_for(f"/v1/load?count={count}", lambda loads: len(loads["items"]) == count)
    node.wait_until(lambda: len(list(node.root.glob("var/lib/girginosvm/metrics/*"))) > count, "the history files")
    for each in (node, plain):
        _wait_for_seeds(each, count)
    pids, label = [each.pid("agent") for each in (node, plain)], f"{count:,} running VMs:"
    for what, unit, (ours, other) in (
        ("CPU of the agent", "% of a core", cpu_percentages(pids, IDLE_S)),
        ("memory of the agent", "MiB", map(resident_mib, pids)),
        (f"slowest request in {_PROBE_S} s", "ms", map(_wait_when_idle_ms, (node, plain))),
    ):
        print_row(f"{label} {what}", f"{ours:,.1f} {unit}", f"without sampling: {other:,.1f} {unit}")
    status, text = node.get_bytes("/metrics")
    assert (status, text.count(b"girginosvm_vm_cpus{")) == (200, count)
    scrape_ms = median_ms(lambda: node.get_bytes("/metrics"), runs=7)
    memory = f"{len(text) / 10**6:.1f} MB; the agent then has {resident_mib(pids[0]):,.1f} MiB"
    print_row(f"{label} GET /metrics", f"{scrape_ms:,.0f} ms", memory)
    top_ms = median_ms(lambda: _run_command(node, "vm", "top"), runs=7)
    show_ms = median_ms(lambda: _run_command(node, "vm", "show", "original"), runs=7)
    print_row(f"{label} vm top", f"{top_ms:,.0f} ms", f"vm show: {show_ms:,.0f} ms")
    for path in ("/metrics", "/v1/load"):
        waits_ms = [_wait_during_ms(node, path) for _ in range(7)]
        note = f"median of 7; at most {max(waits_ms):,.0f} ms"
        print_row(f"{label} slowest request during GET {path}", f"{statistics.median(waits_ms):,.0f} ms", note)
    _measure_changes(node, label)


def measure(folder: Path) -> None:
    for count in VM_COUNTS:
        root, plain_root = folder / f"{count}", folder / f"{count}-plain"
        for each in (root, plain_root):
            create_host(each, count)
        with start_node(root) as node, start_node(plain_root, sampling=False) as plain:
            _compare(count, node, plain)
        shutil.rmtree(folder)

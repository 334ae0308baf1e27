"""Backup and restore of a center with 100,000 VMs, each from the request until the node has done it."""

from __future__ import annotations

import tempfile
import time
from pathlib import Path

from tests.benchmarks.large_database import VM_COUNT, copy_vm_rows
from tests.benchmarks.result_table import print_row
from tests.support.center_archives import back_up, restore
from tests.support.crash_cases import create_stopped_vm
from tests.support.node_processes import Node, create_qcow2


def measure() -> None:
    with tempfile.TemporaryDirectory(prefix="girginosvm-bench-", dir="/var/tmp") as folder:
        root = Path(folder)
        with Node(root, GIRGINOSVM_ADDRESS="127.0.0.1") as node:
            node.ready().upload_image("tiny", create_qcow2(root / "tiny.qcow2"))
            create_stopped_vm(node)
        copy_vm_rows(node)
        with Node(root, GIRGINOSVM_ADDRESS="127.0.0.1") as node:
            _measure_on(node.ready())


def _measure_on(node: Node) -> None:
    database_mib = (node.root / "var/lib/girginosvm/db/state.db").stat().st_size / 2**20
    began = time.perf_counter()
    archive = back_up(node)
    sizes = f"{database_mib:,.0f} MiB in an archive of {archive.stat().st_size / 2**20:,.1f} MiB"
    print_row(f"center with {VM_COUNT:,} VMs: backup", f"{time.perf_counter() - began:,.1f} s", f"goal: 30 s; {sizes}")
    began = time.perf_counter()
    assert restore(node, archive, replace_cluster=True)["vms"] == VM_COUNT + 1
    print_row(f"center with {VM_COUNT:,} VMs: restore", f"{time.perf_counter() - began:,.1f} s", "goal: 60 s")

"""The change from feature level 2 to the newest one, during which a node applies nothing else.

Release 0.2.0 creates the database and its first VM. The others are copies of its rows.
"""

from __future__ import annotations

import shutil
import time
from pathlib import Path

from girginosvm.core.feature_levels import HIGHEST_SUPPORTED
from tests.benchmarks.large_database import copy_vm_rows
from tests.benchmarks.result_table import print_row
from tests.support.node_processes import Node, create_qcow2
from tests.support.old_release import RELEASES, unpack_old_release

VM_COUNTS = (1_000, 10_000, 100_000)


def _create_old_database(root: Path, prefix: list[str], count: int) -> None:
    root.mkdir()
    with Node(root, prefix=prefix) as node:
        node.ready().upload_image("tiny", create_qcow2(root / "tiny.qcow2"))
        node.call("POST", "/v1/vms", {"name": "m0", "image": "tiny", "memory_mb": 64, "start": False})
        node.wait_for("/v1/vms", lambda answer: answer["items"][0]["state"] == "stopped")
    copy_vm_rows(node, last=count - 1)


def _seconds_until_first_change(root: Path, name: str) -> float:
    """Start a single node, which raises its level before it accepts a change."""
    began = time.perf_counter()
    with Node(root) as node:
        assert "token" in node.call("POST", "/v1/tokens", {"name": name, "role": "viewer"})
        duration_s = time.perf_counter() - began
        assert node.call("GET", "/v1/nodes")["items"][0]["level"] == HIGHEST_SUPPORTED
    return duration_s


def measure(folder: Path) -> None:
    folder.mkdir()
    prefix = unpack_old_release(RELEASES["0.2.0"], folder / "release")
    for count in VM_COUNTS:
        root = folder / f"{count}"
        _create_old_database(root, prefix, count)
        first_s, next_s = (_seconds_until_first_change(root, name) for name in ("first", "next"))
        print_row(
            f"{count:,} VMs: start with the change from level 2", f"{first_s:,.1f} s", f"next start: {next_s:,.1f} s"
        )
        shutil.rmtree(root)

"""The resident memory of an idle node, beside that of the previous release. Both run from source, at the same time."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import time
from collections.abc import Iterator
from pathlib import Path

from girginosvm.hypervisor.fake.leases import LEASE_DIRECTORY
from tests.benchmarks import real_drivers
from tests.benchmarks.process_usage import resident_mib
from tests.benchmarks.result_table import print_row, ratio
from tests.support.node_processes import REPO, Node
from tests.support.old_release import PREVIOUS, prefix_for, unpack_source

_PROCESSES = ("agent", "raft", "guard")
_SETTLE_S = 20  # for the first passes of all reconcilers
_IMPORT_S = 3


def measure(folder: Path) -> None:
    """Measure in `folder`: a new node, and the same after a restart."""
    folder.mkdir()
    previous = folder / "previous"
    unpack_source(PREVIOUS, previous)
    (previous / "tests/benchmarks").mkdir()
    shutil.copy(real_drivers.__file__, previous / "tests/benchmarks")
    with _idle_nodes(folder / "bytecode", previous) as nodes:  # compiling would leave memory behind
        _import_real_drivers(nodes)
    for title in ("idle new node", "idle node after a restart"):
        with _idle_nodes(folder / "nodes", previous) as nodes:
            time.sleep(_SETTLE_S)
            _print_memory(f"{title}, all processes", nodes)
            _import_real_drivers(nodes)
            _print_memory("  with the modules of the real drivers", nodes)


@contextlib.contextmanager
def _idle_nodes(folder: Path, previous: Path) -> Iterator[list[Node]]:
    """Run a node of this checkout, and one of the previous release."""
    with contextlib.ExitStack() as stack:
        nodes = []
        for root, source in ((folder / "this", REPO), (folder / "previous", previous)):
            (root / "var/lib/girginosvm" / LEASE_DIRECTORY).mkdir(parents=True, exist_ok=True)  # starts the guard
            node = Node(root, prefix=prefix_for(source), needs_guard=True, module=real_drivers.__name__)
            nodes.append(stack.enter_context(node).ready())
        yield nodes


def _import_real_drivers(nodes: list[Node]) -> None:
    for node in nodes:
        os.kill(node.pid("agent"), signal.SIGUSR1)
    time.sleep(_IMPORT_S)


def _print_memory(label: str, nodes: list[Node]) -> None:
    _print_field(label, nodes, "VmRSS")
    _print_field("    without the pages of files, which processes share", nodes, "RssAnon")


def _print_field(label: str, nodes: list[Node], field: str) -> None:
    this, previous = ({name: resident_mib(node.pid(name), field) for name in _PROCESSES} for node in nodes)
    total, previous_total = sum(this.values()), sum(previous.values())
    parts = ", ".join(f"{name} {this[name]:.1f} beside {previous[name]:.1f}" for name in _PROCESSES)
    comparison = f"{PREVIOUS.version}: {previous_total:.1f} MiB: {ratio(total, previous_total)}; {parts}"
    print_row(label, f"{total:.1f} MiB", comparison)

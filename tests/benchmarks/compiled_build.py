"""Size, build time, start time and memory of the compiled build, beside the same from source."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from unittest import mock

from tests.benchmarks.process_usage import resident_mib
from tests.benchmarks.result_table import median_ms, print_row
from tests.benchmarks.startup import run_command
from tests.support.node_processes import REPO, Node

COMPILED = REPO / "dist/girginosvm.dist/girginosvm.bin"


def measure(folder: Path) -> None:
    """Build it if a source has changed, and compare it with the source."""
    subprocess.run([REPO / "build/compile.sh"], check=True, stdout=subprocess.DEVNULL)
    tree = COMPILED.parent
    files = [file for file in tree.rglob("*") if file.is_file()]
    print_row(
        "compiled build: size",
        f"{sum(file.stat().st_size for file in files) / 2**20:.0f} MiB",
        f"{len(files)} files; the executable {COMPILED.stat().st_size / 2**20:.0f} MiB",
    )
    seconds = int((tree.parent / "build-seconds").read_text())
    print_row("compiled build: time to compile it", f"{seconds} s", "only after a change of a source")

    cache = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache"))
    with mock.patch.dict(os.environ, LD_LIBRARY_PATH=str(cache / "girginosvm/exe-python/openssl")):  # as compile.sh
        _compare_with_source(folder)


def _compare_with_source(folder: Path) -> None:
    figures: list[dict[str, float]] = []
    for name, program in (("compiled", [str(COMPILED)]), ("source", [sys.executable, "-m", "girginosvm"])):
        root = folder / name
        root.mkdir(parents=True)
        with Node(root, compiled=COMPILED if name == "compiled" else None) as node:
            node.ready()
            arguments = {"--version": ["--version"], "vm list": ["--root", str(root), "vm", "list"]}
            figures.append(
                {f"{command}, ms": median_ms(run_command(*program, *words)) for command, words in arguments.items()}
                | {f"{process} process, MiB": resident_mib(node.pid(process)) for process in ("raft", "agent")}
            )
    compiled, source = figures
    for label, value in compiled.items():
        what, unit = label.split(", ")
        print_row(f"compiled build: {what}", f"{value:.0f} {unit}", f"from source: {source[label]:.0f} {unit}")

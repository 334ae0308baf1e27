"""A fault after one step of a simulated procedure, or after each of its steps.

Most of a simulation is the way to the fault. So the run for all steps goes that way once, and forks at each step.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import sys
import traceback
from collections.abc import Callable
from pathlib import Path

from tests.simulation.failover.faults import FAULTS
from tests.simulation.failover.simulated_cluster import SimulatedCluster


class Interruption:
    """``fault`` comes after the step with the number ``step``, which is 0 in a run without a fault."""

    def __init__(self, fault: str = "", step: int = 0) -> None:
        self.fault, self.step = fault, step
        self.has_happened = False
        self._forks = self._is_child = False

    def after_step(self, cluster: SimulatedCluster) -> None:
        if self._forks and len(cluster.steps) < self.step and not cluster.violation:
            self._fork(cluster)
        if len(cluster.steps) == self.step:
            print(f"{self.fault} after step {self.step}: {cluster.steps[-1]}", flush=True)
            self.has_happened = True
            FAULTS[self.fault](cluster)

    def check(self, simulate: Callable[[Interruption], object]) -> None:
        """Run the simulation, and fail if it ends before the step."""
        simulate(self)
        assert self.has_happened, f"the simulation has no step {self.step}"

    def check_with_earlier_steps(self, simulate: Callable[[Interruption], object]) -> None:
        """Like ``check``. At each earlier step, a child process first finishes the simulation with the fault there."""
        self._forks, exit_code = True, 1
        try:
            self.check(simulate)
            exit_code = 0
        finally:
            if self._is_child:
                if exit_code:
                    traceback.print_exc(file=sys.stdout)
                sys.stdout.flush()
                os._exit(exit_code)

    def _fork(self, cluster: SimulatedCluster) -> None:
        loop, files = asyncio.get_running_loop(), _SavedFiles(cluster.directory)
        sys.stdout.flush()
        if not (child := os.fork()):
            asyncio._set_running_loop(loop)  # a fork makes asyncio forget it
            self._forks, self._is_child, self.step = False, True, len(cluster.steps)
            return
        try:
            if os.waitpid(child, 0)[1]:
                cluster.violation = f"{self.fault} after step {len(cluster.steps)} has failed, see the output"
        finally:
            files.restore()


class _SavedFiles:
    """The files of a directory as they are now. They keep their inodes, because the databases are open."""

    def __init__(self, directory: Path) -> None:
        self._directory, self._links = directory, directory.with_suffix(".saved")
        shutil.copytree(directory, self._links, copy_function=os.link)
        self._files = [(path, path.read_bytes(), path.stat()) for path in self._links.rglob("*") if path.is_file()]

    def restore(self) -> None:
        for path, content, status in self._files:
            with path.open("r+b") as file:  # emptying it first would make the kernel allocate all its pages again
                file.write(content)
                file.truncate()
            os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))
        shutil.rmtree(self._directory, ignore_errors=True)
        self._links.rename(self._directory)

"""A fault after one step of a simulated procedure, or after each of its steps.

Most of a simulation is the way to the fault. So the run for all steps goes that way once, and has a branch at each
step. `BRANCH=n` repeats the branch of step n.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from tests.simulation.branches import Branches
from tests.simulation.failover.faults import FAULTS
from tests.simulation.failover.simulated_cluster import SimulatedCluster


class Interruption:
    """``fault`` comes after the step with the number ``step``, which is 0 in a run without a fault."""

    def __init__(self, fault: str = "", step: int = 0, faults: Mapping[str, Callable] = FAULTS) -> None:
        self.fault, self.step, self._faults = fault, step, faults
        self.has_happened = False
        self._branches: Branches[int] | None = None

    def after_step(self, cluster: SimulatedCluster) -> None:
        if self.has_happened:
            return
        if self._branches and not cluster.violation and self._branches.begin(len(cluster.steps), cluster.directory):
            self.step = len(cluster.steps)
        if len(cluster.steps) == self.step:
            print(f"{self.fault} after step {self.step}: {cluster.steps[-1]}", flush=True)
            self.has_happened = True
            self._faults[self.fault](cluster)

    def check(self, simulate: Callable[[Interruption], object]) -> None:
        """Run the simulation, and fail if it ends before the step."""
        simulate(self)
        assert self.has_happened, f"the simulation has no step {self.step}"

    def check_with_earlier_steps(self, simulate: Callable[[Interruption], object]) -> None:
        """Like ``check``. At each earlier step, a child process first finishes the simulation with the fault there."""
        with Branches(range(1, self.step + 1)) as self._branches:
            self.check(simulate)

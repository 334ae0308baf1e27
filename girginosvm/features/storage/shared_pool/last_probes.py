"""Keeps the result of the last probe of each shared pool, so that a failover need not wait for an answer."""

from __future__ import annotations

from collections.abc import Collection

from girginosvm.core.errors import HostError
from girginosvm.features.shared.context import NodeContext, once_per_agent


class LastProbes:
    """The watch of each pool writes here. Pools are named by their paths."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._problems: dict[str, HostError | None] = {}

    def store(self, path: str, problem: HostError | None) -> None:
        """Store a result. A new one starts a round of the reconciler that protects the VMs of shared pools."""
        is_known, before = path in self._problems, self._problems.get(path)
        self._problems[path] = problem
        if not is_known or (before and before.code) != (problem and problem.code):
            self._context.trigger("shared_disks")

    def forget(self, path: str) -> None:
        """Forget a pool that was removed."""
        self._problems.pop(path, None)

    def has_asked(self, paths: Collection[str]) -> bool:
        """Return whether there is a result for each of these pools."""
        return all(path in self._problems for path in paths)

    def problem(self, paths: Collection[str]) -> HostError | None:
        """Return why one of these pools could not be used at the last attempt, or None. A lost pool comes first."""
        problems = filter(None, map(self._problems.get, paths))
        return min(problems, key=lambda problem: problem.code != "pool-unavailable", default=None)


@once_per_agent
def last_probes(context: NodeContext) -> LastProbes:
    """Return what this agent knows about its access to shared pools."""
    return LastProbes(context)

"""Build the answer of `health`: whether this node works, with a text for each problem."""

from __future__ import annotations

import os
from typing import Final

from girginosvm import __version__
from girginosvm.core.errors import Problem
from girginosvm.core.parsing.units import MIB, format_size
from girginosvm.core.settings import Settings
from girginosvm.core.system import path_checks
from girginosvm.daemon.agent.applied_index import AppliedIndex
from girginosvm.daemon.agent.bootstrap import ClusterBootstrap
from girginosvm.daemon.agent.controllers import ControllerManager
from girginosvm.daemon.cluster.service import MembershipService
from girginosvm.features.cluster.node.responses import Health
from girginosvm.features.monitoring.diagnostics.facts import DATA_DIRECTORIES
from girginosvm.raft.ipc.client import RaftClient

# Reasons that block the bootstrap and that the Raft process reports itself.
_REPORTED_BY_RAFT: Final = ("", "halted", "database-behind")


class HealthCheck:
    """Collects the problems of the node called ``name`` from the parts of its agent."""

    def __init__(
        self,
        config: Settings,
        name: str,
        *,
        client: RaftClient,
        applied_index: AppliedIndex,
        controllers: ControllerManager,
        membership: MembershipService,
        bootstrap: ClusterBootstrap,
    ) -> None:
        self._config = config
        self._name = name
        self._client = client
        self._applied_index = applied_index
        self._controllers = controllers
        self._membership = membership
        self._bootstrap = bootstrap

    async def run(self) -> Health:
        """Works without the Raft process, too: the database can still be read."""
        problems = self._controllers.current_errors() + full_filesystems(self._config)
        if self._membership.notice:
            problems.insert(0, self._membership.notice)
        elif self._bootstrap.blocked_by not in _REPORTED_BY_RAFT:
            problems.append("no quorum: this node is read-only, and its data may be out of date")
        applied_index, halt_reason = self._applied_index.index, ""
        try:
            status = await self._client.status()
        except Problem as problem:
            problems.insert(0, problem.detail)
        else:
            applied_index, halt_reason = status.applied_index, status.halt_reason
            halt_problem = (
                halt_reason and f"this node has stopped applying changes, its data is out of date: {halt_reason}"
            )
            problems[:0] = filter(None, (halt_problem, status.snapshot_wait_reason, status.disk_error))
        return Health(
            node=self._name, version=__version__, applied_index=applied_index, halted=halt_reason, problems=problems
        )


def full_filesystems(config: Settings) -> list[str]:
    """A text for each data directory whose file system has less than 1 MiB, or no inode, left (statvfs(3))."""
    problems = []
    for directory in DATA_DIRECTORIES:
        path = config.path(directory)
        if not path_checks.is_dir(path):
            continue
        file_system = os.statvfs(path)
        free_bytes = file_system.f_bavail * file_system.f_frsize
        if free_bytes < MIB:
            problems.append(f"the disk of {path} is full: {format_size(free_bytes)} free")
        elif file_system.f_files and not file_system.f_favail:
            problems.append(f"the disk of {path} is full: no free inodes")
    return problems

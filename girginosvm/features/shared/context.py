"""What a reconciler needs on its node: the host's drivers, the database, and a way to propose commands."""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol

from girginosvm.core.action import Command
from girginosvm.core.backup.jobs import Workers
from girginosvm.core.clock import Clock, LogClock
from girginosvm.core.host.host_shutdown import HostShutdown
from girginosvm.core.host.pool_paths import path_on_host
from girginosvm.core.host.probes import Probes
from girginosvm.core.logger import Logger
from girginosvm.core.node_control import NodeControl, SoleNode
from girginosvm.core.peers import NoPeers, Peers
from girginosvm.core.settings import Settings
from girginosvm.state.reader import Reader

if TYPE_CHECKING:
    from girginosvm.hypervisor.drivers import Host
    from girginosvm.hypervisor.packages.interface import Packages
    from girginosvm.hypervisor.release_drivers import Releases


class ReadFn(Protocol):
    """Reads from the database of this node."""

    def __call__[T](self, fetch: Callable[[Reader], T], /) -> Awaitable[T]:
        """Call ``fetch`` with a reader of one consistent state, and return its result."""


class HurryFn(Protocol):
    """Starts a round of a feature's reconciler at once."""

    def __call__(self, feature: str, vm: str = "", /) -> None:
        """With the ID of a VM, the round may leave the others out."""


async def _no_doubt(was_running: bool) -> str:
    return ""


async def _always() -> bool:
    return True


async def _never() -> bool:
    return False


async def _no_silence(node: str) -> int:
    return 0


def _no_key(text: str) -> str:
    raise ValueError("this context has no cluster key")


class NodeContext:
    """Gives a reconciler or handler access to its node's host, database and log. Tests replace its parts."""

    def __init__(
        self,
        *,
        node: str,
        node_name: str,
        cluster: str = "",
        settings: Settings,
        host: Host,
        query_database: ReadFn,
        propose: Callable[[Command], Awaitable[object]],
        decrypt: Callable[[str], str],
        clock: Clock,
        log: Logger,
        progress: dict[str, int],
        handlers: Callable[[type], dict[Any, Any]],
        trigger: Callable[[str], None] = lambda feature: None,
        hurry: HurryFn | None = None,
        peers: Peers | None = None,
        log_clock: LogClock | None = None,
        check_ownership: Callable[[bool], Awaitable[str]] = _no_doubt,
        reconciler_errors: Callable[[], list[str]] = list,
        is_fully_connected: Callable[[], Awaitable[bool]] = _always,
        is_leader: Callable[[], Awaitable[bool]] = _always,
        has_leader: Callable[[], Awaitable[bool]] = _always,
        is_isolated: Callable[[], Awaitable[bool]] = _never,
        silence_at_leader_ms: Callable[[str], Awaitable[int]] = _no_silence,
        open_probes: Callable[[], Probes] | None = None,
        workers: Workers | None = None,
        releases: Releases | None = None,
        packages: Packages | None = None,
        encrypt: Callable[[str], str] = _no_key,
    ) -> None:
        # The Raft process imports this module with the features, and needs no driver.
        from girginosvm.hypervisor.packages.interface import open_packages
        from girginosvm.hypervisor.release_drivers import open_releases

        self.node = node
        self.node_name = node_name
        self.cluster = cluster
        self.settings = settings
        self.host = host
        self.host_shutdown = HostShutdown(settings.runtime_path())
        self.read = query_database
        # Proposes a command in the name of this node.
        self.propose = propose
        # Decrypts a field that is stored with the cluster key.
        self.decrypt = decrypt
        # Encrypts a text for another node.
        self.encrypt = encrypt
        self.clock = clock
        # The time of the Raft log. Deadlines in the database are compared with it.
        self.log_clock = log_clock or LogClock(clock)
        self.log = log
        # Percent of running work, by the id of its VM or image. Only this node has it.
        self.progress = progress
        # Runs long jobs, such as backups, in processes of their own.
        self.workers = workers or Workers(clock)
        # Starts a round of another feature's reconciler, after a change on the host that no table shows.
        self.trigger = trigger
        # The same without the pause between two rounds, for the steps of a failover.
        self.hurry: HurryFn = hurry or (lambda feature, vm="": trigger(feature))
        # Returns the handlers of all features for the subclasses of a type, such as the tasks of VMs.
        self.handlers = handlers
        # The release of girginosvm on this host, and the service that replaces it. A witness has this, too.
        self.releases = releases or open_releases(settings)
        # The other packages of this host, its kernels and its power. A witness has this, too.
        self.packages = packages or open_packages(settings)
        # Raft and `doctor` of this node. The agent sets this once it has a doctor, which needs this context.
        self.control: NodeControl = SoleNode(node)
        # Returns the log time at which an absence of this node began that it has not reported yet, or 0. The
        # reconciler that reports absences sets this.
        self.absent_since_ms: Callable[[], int] = lambda: 0
        # The other nodes.
        self.peers: Peers = peers or NoPeers()
        # Returns why the VMs of this node may no longer belong to it, or an empty text. Called before a VM starts, with
        # whether its guest ran here a moment ago.
        self.check_ownership = check_ownership
        # Returns the current errors of all reconcilers, each after the name of its feature.
        self.reconciler_errors = reconciler_errors
        # Returns whether this node follows a leader, and has all connections to other members that it needs.
        self.is_fully_connected = is_fully_connected
        # Returns whether this node leads. For a moment, two nodes may believe that.
        self.is_leader = is_leader
        # Returns whether this node is in contact with a leader, and so with a quorum.
        self.has_leader = has_leader
        # Returns whether this node has had no leader for so long that changes on other nodes do not reach it.
        self.is_isolated = is_isolated
        # Returns for how long the leader has had no message from a node; 0 if no leader answers.
        self.silence_at_leader_ms = silence_at_leader_ms
        # Returns a sender of probes to other nodes. Without it, the fast rule never applies.
        self.open_probes = open_probes
        # What single features keep in memory. Only ``once_per_agent`` uses this.
        self.feature_state: dict[object, Any] = {}

    def image_path(self, name: str) -> Path:
        """The path of a file in the image directory."""
        return self.settings.path("images", name)

    def seed_path(self, vm: str) -> Path:
        """The path of a VM's cloud-init seed."""
        return self.settings.path("seeds", f"{vm}.iso")

    def serial_log_path(self, vm: str) -> Path:
        """The path of a VM's serial console log."""
        return self.settings.path("serial", f"{vm}.log")

    def takeover_path(self, vm: str, generation: int | None = None) -> Path:
        """Return the directory with the files that a VM has left here when another node took it over."""
        return self.settings.path("takeovers", vm, "" if generation is None else str(generation))

    def load_history_path(self, vm: str) -> Path:
        """Return the path of the file with a VM's past load, or with the host's if ``vm`` is empty."""
        return self.settings.path("metrics", vm or "host")

    def host_path(self, path: str) -> str:
        """Return the path of a pool or disk on the host. In test environments, directories are below another root."""
        return path_on_host(path, self.settings.root)


def once_per_agent[T](create: Callable[[NodeContext], T]) -> Callable[[NodeContext], T]:
    """Let a function return the same object for each call with a context, so that reconcilers and handlers share it."""

    @functools.wraps(create)
    def get(context: NodeContext) -> T:
        if create not in context.feature_state:
            context.feature_state.setdefault(create, create(context))  # the first one stays if two threads get here
        state: T = context.feature_state[create]
        return state

    return get

"""Keeps the `RaftCore` of a node in agreement with the members in the log."""

from __future__ import annotations

from collections.abc import Callable

from girginosvm.raft.consensus.core import RaftCore
from girginosvm.raft.consensus.leader import LeaderState
from girginosvm.raft.log.raft_log import RaftLog
from girginosvm.raft.messages import AppendEntries, CoreMessage
from girginosvm.raft.transport.peers import Peers


class CoreHolder:
    """Holds the current `RaftCore`, and replaces it when the voters change on a follower.

    A leader changes voters through the library, one at a time, and keeps its core. A follower gets a new core over the
    same log (decision record 0004). So read `core` again after every call.
    """

    def __init__(self, log: RaftLog, peers: Peers, create_core: Callable[[], RaftCore]) -> None:
        """`create_core` returns a core for the voters that are in the log now."""
        self._log, self._peers, self._create_core = log, peers, create_core
        self._replace_core()

    def _replace_core(self) -> None:
        self.core = self._create_core()
        self._conf_version = self._log.conf_version  # of the voters that the core knows
        for peer in sorted(self._peers.connected):
            self.core.on_connected(peer)

    def step(self, peer: str, body: CoreMessage) -> None:
        """Pass a message that `check_message` has accepted to the core."""
        core = self.core
        self.sync_voters(rebuild=core.step(peer, body))
        if core is not self.core and isinstance(body, AppendEntries):
            # The new core learns the commit index from this message alone: a removed member may get no other.
            self.sync_voters(rebuild=self.core.step(peer, body))

    def tick(self, now_ms: int, leader_state: LeaderState) -> None:
        """Let the core commit and replicate. A pending promotion or demotion is proposed first."""
        leader_state.apply_voter_change(self.core)
        self.core.tick(now_ms)
        self.sync_voters()

    def sync_voters(self, *, rebuild: bool = False) -> None:
        """Give the core the voters that the log has now. `rebuild`: the log was replaced, so the core must be too."""
        has_changed = self._conf_version != self._log.conf_version
        if rebuild or (has_changed and not (self.core.is_leader and self.core.voters == self._log.conf_state.voters)):
            if self.core.is_leader:
                self.core.step_down(self.core.term + 1)
            self._replace_core()
        if has_changed:
            self._conf_version = self._log.conf_version
            self._peers.on_conf_change(self.core.commit_index)

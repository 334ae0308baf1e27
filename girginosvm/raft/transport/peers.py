"""The peers of one member: which are connected, which have accepted this member, and which may connect.

Connections follow the member list in the log, and the lists that other members send: a node that was down may find the
cluster led by a member that has joined in the meantime. It would refuse that leader's connection, and so never receive
the entries that add it. So each member sends its committed list to all connected peers whenever it changes. Members
that only another list contains may connect, and the leader among them is followed. Nothing else depends on it: votes
and acknowledgements count by the own log only, and such members are neither dialled nor sent a snapshot. Their
certificates are checked like all others.

A received list counts as long as its sender is a member, and replaces only the previous one of the same sender. So a
member that sends false lists cannot avoid its own removal, and cannot suppress the lists of others.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from girginosvm.core.parsing.host_port import is_host_port
from girginosvm.raft.conf_state import ConfState, Member
from girginosvm.raft.consensus.core import RaftCore
from girginosvm.raft.log.raft_log import RaftLog
from girginosvm.raft.messages import MemberAddress, MemberList, Message
from girginosvm.raft.transport.network import Network

_REMOVAL_GRACE_MS: Final = 1000  # for a removed member to receive the entry that removes it
_NO_MEMBER_LIST: Final = MemberList(0, ())
_EMPTY_CONF: Final = ConfState(())


def member_list(index: int, conf_state: ConfState) -> MemberList:
    """The message with the committed members, which entry `index` has set."""
    return MemberList(index, tuple(MemberAddress(member.id, member.address) for member in conf_state.members))


class ReceivedMemberLists:
    """The newest list of each peer. `conf_state` is always the own member list, set by entry `conf_index`."""

    def __init__(self) -> None:
        self._lists: dict[str, MemberList] = {}  # by sender

    def add(self, peer: str, received: MemberList, conf_state: ConfState, conf_index: int) -> bool:
        """Keep a received list if its sender is a member and it is newer than the own one. True if it has changed."""
        previous = self._lists.get(peer, _NO_MEMBER_LIST)
        if peer not in conf_state.member_ids or received.index <= max(conf_index, previous.index):
            return False
        self._lists[peer] = received
        return received.members != previous.members

    def clear(self) -> bool:
        """Forget all lists: a leader's own log is newer. True if there were any."""
        lists, self._lists = self._lists, {}
        return bool(lists)

    def allowed_members(self, conf_state: ConfState, conf_index: int) -> ConfState:
        """The own members, and those of the received lists without a vote."""
        ids = conf_state.member_ids
        self._lists = {
            peer: received for peer, received in self._lists.items() if peer in ids and received.index > conf_index
        }
        introduced = {
            member.id: Member(member.id, member.address, voter=False)
            for received in self._lists.values()
            for member in received.members
            if member.id not in ids and (not member.address or is_host_port(member.address))  # "" in simulations
        }
        return ConfState((*conf_state.members, *introduced.values()))


class Peers:
    """The peers of one node. `committed` is always the commit index of its core."""

    def __init__(
        self,
        log: RaftLog,
        network: Network,
        send: Callable[[str, Message], None],
        *,
        member: str = "",
        initial_conf: ConfState = _EMPTY_CONF,
    ) -> None:
        """`initial_conf`: the members when `member` joined."""
        self._log, self._network, self._send = log, network, send
        self._member, self._initial_conf = member, initial_conf
        self.connected: set[str] = set()
        self._accepted_by: set[str] = set()
        self._announced_conf = _EMPTY_CONF  # the member list that the connections follow
        self._updated_for = (-1, -1)  # `_conf_position` at that time
        self._sent_list_index = -1  # of the member list that all connected peers have got
        self._received_lists = ReceivedMemberLists()
        self._has_new_member_list = False
        self._removal_deadlines: dict[str, int] = {}  # when the connections to removed members are closed at the latest

    def on_connected(self, peer: str, committed: int) -> None:
        """There is a connection to the peer."""
        self.connected.add(peer)
        self._send(peer, member_list(*self._log.committed_conf_at(committed)))

    def on_disconnected(self, peer: str) -> None:
        """The connection was closed."""
        self.connected.discard(peer)
        self._accepted_by.discard(peer)

    def on_message(self, peer: str) -> None:
        """The peer has sent a message."""
        self._accepted_by.add(peer)

    def has_accepted_us(self, peer: str) -> bool:
        """The peer has sent a message over the current connection, so it has accepted this member.

        With TLS 1.3 a connection may be established here and refused there. Messages over it are lost, and nothing
        reports that.
        """
        return peer in self._accepted_by

    def on_member_list(self, peer: str, received: MemberList) -> None:
        """A peer has sent its member list."""
        if self._received_lists.add(peer, received, self._own_conf(), self._log.conf_index):
            self._has_new_member_list = True

    def tick(self, core: RaftCore, now_ms: int, told_commit_index: Callable[[str], int]) -> None:
        """Accept members of new lists. Disconnect removed members when they know, or after a deadline.

        `told_commit_index` returns the commit index that was last sent to a peer.
        """
        if self._has_new_member_list or (
            self._removal_deadlines and self._removal_is_known(core, now_ms, told_commit_index)
        ):
            self.update_connections(core.commit_index)

    def _removal_is_known(self, core: RaftCore, now_ms: int, told_commit_index: Callable[[str], int]) -> bool:
        """Each removed peer has the entry and knows that it is committed, or its deadline is over."""
        match_indexes = core.match_indexes() if core.is_leader else {}
        waiting = [peer for peer in self._removed_peers() if now_ms < self._removal_deadlines.get(peer, 0)]
        return all(min(match_indexes.get(peer, 0), told_commit_index(peer)) >= self._log.conf_index for peer in waiting)

    def on_become_leader(self, committed: int) -> None:
        """This member leads: its own log has the newest member list."""
        if self._received_lists.clear():
            self.update_connections(committed)

    def on_conf_change(self, committed: int) -> None:
        """The log has a new member list, committed or not. Connects to added members at once.

        If a member was removed, connections stay as they are until the change is applied: otherwise the removed member
        would never receive the entry that removes it.
        """
        if self._log.conf_state.member_ids >= self._announced_conf.member_ids:
            self.update_connections(committed)

    def on_conf_change_applied(self, core: RaftCore, now_ms: int) -> None:
        """A membership change was applied. The leader keeps connections to removed members for a moment, so that they
        learn that their removal is committed. They may wait for it, and receive nothing afterwards."""
        if core.is_leader and (removed := self._removed_peers()):
            self._removal_deadlines = {
                peer: self._removal_deadlines.get(peer, now_ms + _REMOVAL_GRACE_MS) for peer in sorted(removed)
            }
        elif self._updated_for != self._conf_position(core.commit_index):  # once for all changes that arrive together
            self.update_connections(core.commit_index)

    def _conf_position(self, committed: int) -> tuple[int, int]:
        return self._log.conf_version, self._log.committed_conf_at(committed)[0]

    def is_removed(self, peer: str) -> bool:
        """The peer was removed and is only still connected to learn it. Only its acknowledgements count."""
        return bool(self._removal_deadlines) and peer not in self._log.conf_state.member_ids

    def _removed_peers(self) -> set[str]:
        return self.connected - self._log.conf_state.member_ids

    def update_connections(self, committed: int) -> None:
        """Adjust the connections to the member list, and send a new one to all connected peers."""
        self._announced_conf, self._has_new_member_list, self._removal_deadlines = self._own_conf(), False, {}
        self._updated_for = self._conf_position(committed)
        allowed = self._received_lists.allowed_members(self._announced_conf, self._log.conf_index)
        electable = self._log.electable(committed) | (self._announced_conf.electable - self._log.conf_state.member_ids)
        self._network.set_members(allowed, electable, allowed.member_ids - self._announced_conf.member_ids)
        index, conf_state = self._log.committed_conf_at(committed)
        if index != self._sent_list_index:
            self._sent_list_index, message = index, member_list(index, conf_state)
            for peer in sorted(self.connected):
                self._send(peer, message)

    def _own_conf(self) -> ConfState:
        """The members according to the own log, and to `initial_conf` while the log does not contain this member.

        A member that has just joined reads the log from its beginning, and a recovered cluster had a single member at
        one time. Without `initial_conf` it would then disconnect all members that can send the rest.
        """
        conf_state = self._log.conf_state
        if self._member in conf_state.member_ids:
            return conf_state
        initial = (member for member in self._initial_conf.members if member.id not in conf_state.member_ids)
        return ConfState((*conf_state.members, *initial))

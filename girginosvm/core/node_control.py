"""Interface for what a feature asks of the services of its own node: Raft's state, its leadership, and `doctor`."""

from __future__ import annotations

from pathlib import Path
from typing import Protocol

import msgspec

from girginosvm.core.errors import Unavailable
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase


class RaftView(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster as this node's Raft process sees it. Members are named by their IDs."""

    leader: str  # empty without one
    voters: frozenset[str]  # also those that are about to become one
    absent: frozenset[str] = frozenset()  # they do not answer this node, or are voters that lack many entries
    is_outdated: bool = False  # this node applies no entries, for example because they need a newer release


class NodeControl(Protocol):
    """All methods raise Unavailable while the Raft process does not answer."""

    async def view(self) -> RaftView:
        """Return the present state of Raft."""
        ...

    async def hand_over_leadership(self) -> None:
        """If this node leads, offer that to the best other voter. ``view`` shows whether it has succeeded."""
        ...

    async def critical_findings(self) -> list[Message]:
        """Run `doctor`, and return what it calls a failure."""
        ...

    async def connected_members(self) -> list[str]:
        """Return the members that have a Raft connection to this node, the leader first."""
        ...

    async def replace_database(self, source: str) -> Path:
        """Replace the database by that of the member ``source``. Returns the file in the archive with the old one."""
        ...


class SoleNode:
    """A healthy node that is its own cluster."""

    def __init__(self, node: str) -> None:
        self._node = node

    async def view(self) -> RaftView:
        """See ``NodeControl``."""
        return RaftView(leader=self._node, voters=frozenset({self._node}))

    async def hand_over_leadership(self) -> None:
        """There is no other voter."""

    async def critical_findings(self) -> list[Message]:
        """There are none."""
        return []

    async def connected_members(self) -> list[str]:
        """There are none."""
        return []

    async def replace_database(self, source: str) -> Path:
        """Raise Unavailable: there is no other member."""
        detail = phrase("the database was not replaced: this node has no connection to a node to copy from")
        raise Unavailable("database-not-replaced", detail)

"""Lists the hosts whose storage is watched: all nodes, and the witnesses, which have a database too."""

from __future__ import annotations

from typing import NamedTuple

from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state.reader import Reader


class WatchedMember(NamedTuple):
    """A node or witness. ``is_stale``: the answering node has only its last known state, which the database
    tells only for nodes."""

    id: str
    name: str
    is_stale: bool


def find_member(members: list[WatchedMember], text: str) -> WatchedMember:
    """Return the member with this ID or name, in any letter case. Raises NotFound."""
    exact = [member for member in members if text in (member.id, member.name)]
    for member in exact or members:
        if text.lower() in (member.id, member.name.lower()):
            return member
    raise NotFound("node-missing", phrase("node {node} does not exist", node=text), hint="girginosvm status")


def load_members(reader: Reader) -> list[WatchedMember]:
    """Return all nodes and witnesses, in order of their names."""
    names = reader.mapping("SELECT id, name FROM member WHERE witness AND state = 'member' ORDER BY id")
    stale = nodes.stale_nodes(reader)
    names |= nodes.node_names(reader)
    return sorted((WatchedMember(id_, name, id_ in stale) for id_, name in names.items()), key=lambda row: row.name)

"""The tags of nodes. A plan names some of them as the locations of its VMs."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated

import msgspec

from girginosvm.core.fields import field
from girginosvm.core.parsing.tags import TURKISH_LETTERS, normal_tag
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

NodeTag = Annotated[
    str,
    field(
        "",
        pattern=f"^[A-Za-z0-9{TURKISH_LETTERS}][A-Za-z0-9{TURKISH_LETTERS}_.:-]{{0,39}}$",
        pattern_help="letters, digits and _ . : -, beginning with a letter or digit, at most 40 characters",
    ),
]


def normal_tags(texts: Sequence[str]) -> tuple[str, ...]:
    """Return tags as they are stored, each of them once."""
    return tuple(dict.fromkeys(map(normal_tag, texts)))


def tags_of(db: Database, node: str) -> tuple[str, ...]:
    """Return the tags of a node, sorted."""
    return tuple(db.column("SELECT tag FROM node_tag WHERE node = ? ORDER BY tag", (node,)))


def nodes_with(db: Database, tags: Sequence[str]) -> frozenset[str]:
    """Return the IDs of the nodes that have one of these tags."""
    sql = "SELECT node FROM node_tag WHERE tag IN (SELECT value FROM json_each(?)) ORDER BY node, tag"
    return frozenset(db.column(sql, (msgspec.json.encode(tags).decode(),)))


def store_tags(tx: Tx, node: str, tags: Sequence[str]) -> None:
    """Replace the tags of a node."""
    tx.execute("DELETE FROM node_tag WHERE node = ?", (node,))
    for tag in normal_tags(tags):
        tx.insert("node_tag", node=node, tag=tag)


def follow_name(tx: Tx, former: str, node: str) -> None:
    """Give the tags of a host to the node as which it has returned."""
    tx.execute("UPDATE OR REPLACE node_tag SET node = ? WHERE node = ?", (node, former))

"""Reads the processors that the nodes have reported. The feature ``processor`` stores them."""

from functools import lru_cache

import msgspec

from girginosvm.core.host.processor_types import HostProcessor, x86_level
from girginosvm.state.records import Database


def level_name(level: int) -> str:
    """Return a level of the x86-64 psABI as people write it, or an empty text for 0."""
    return f"x86-64-v{level}" if level else ""


def host_level(host: HostProcessor) -> int:
    """Return the level of the x86-64 psABI that guests with the model ``host`` get."""
    return x86_level(frozenset(host.features))


@lru_cache(maxsize=64)
def _decode_host(text: str) -> HostProcessor:
    """Cached: each placement reads the processors of all nodes, and few of them differ."""
    return msgspec.json.decode(text, type=HostProcessor)


def host_processors(db: Database) -> dict[str, HostProcessor]:
    """Return the processor of each node that has reported one, by the node's ID."""
    return {
        node: _decode_host(text)
        for node, text in db.mapping("SELECT node, processor FROM node_processor ORDER BY node").items()
    }


def host_processor(db: Database, node: str) -> HostProcessor | None:
    """Return the processor of a node, or None before its report."""
    text = db.value("SELECT processor FROM node_processor WHERE node = ?", (node,))
    return _decode_host(text) if text else None

"""Records for users what a joining host has brought after a restore."""

from girginosvm.features.cluster.membership.records import find_member
from girginosvm.state.tx import Tx


def add_note(tx: Tx, kind: str, name: str, node_name: str) -> None:
    """Record that a node had another security group, network or pool of this name."""
    tx.execute("INSERT OR IGNORE INTO restore_note VALUES (?, ?, ?)", (kind, name, node_name))


def member_name(tx: Tx, node: str) -> str:
    """Return the name of a node, also of one that is joining and has not reported itself yet."""
    member = find_member(tx, node)
    return member.name if member else node

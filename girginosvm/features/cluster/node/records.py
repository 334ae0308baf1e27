"""The rows of nodes and of their cordons as records, and the functions that load them."""

from __future__ import annotations

from girginosvm.state.records import Database, Record


class Node(Record, frozen=True, kw_only=True):
    """The hardware and software of a host, as it has last reported them."""

    id: str
    created_index: int
    name: str
    hostname: str
    cpus: int
    cpu_model: str
    memory_bytes: int
    reserve_bytes: int  # memory that VMs cannot get
    kernel: str
    os: str
    libvirt: str
    qemu: str
    acceleration: str
    acceleration_reason: str
    firmwares: str  # a list in JSON
    addresses: str  # a list in JSON
    reported_at_ms: int


class Cordon(Record, frozen=True, kw_only=True, rename={"reason": "why"}):
    """One reason why a node gets no new VMs."""

    node: str
    holder: str  # person, maintenance, drain or shutdown
    reason: str
    actor: str
    at_ms: int
    moves_vms: bool = False


def find_node(db: Database, node: str) -> Node | None:
    """Return the node with this ID, or None if it has not reported itself yet or was removed."""
    return db.load_one(Node, "SELECT * FROM node WHERE id = ?", (node,))


def all_nodes(db: Database) -> list[Node]:
    """Return all nodes in the order of their IDs."""
    return db.load(Node, "SELECT * FROM node ORDER BY id")


def cordons_of(db: Database, node: str) -> list[Cordon]:
    """Return the cordons of a node in the order of their holders."""
    return db.load(Cordon, "SELECT * FROM node_cordon WHERE node = ? ORDER BY holder", (node,))

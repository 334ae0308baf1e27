"""Answers of the REST API about nodes."""

import msgspec

from girginosvm.core.texts.messages import Message


class Cordon(msgspec.Struct, frozen=True, kw_only=True):
    """Why a node gets no new VMs. ``holder``: person (cordoned by a user), maintenance, drain or shutdown.

    ``by``: the user."""

    holder: str
    by: str
    why: str
    since: str


class Node(msgspec.Struct, frozen=True, kw_only=True):
    """A host that is part of the cluster. ``state``: ready, cordoned, maintenance, draining or silent (unreachable, or
    no report for three minutes); while the answering node has no connection to a leader, all other nodes are silent.
    Only a ready node gets new VMs. ``heard``: the data is current; false: it is the last known state, from ``seen_at``.
    ``seen_at``: the last report; nodes report after a change, and once a minute in a cluster with several nodes.
    ``level``: the highest feature level that its ``release`` supports; 0 before its first report.
    ``cpu_level``: x86-64-v1 to x86-64-v4, for guests with the host's processor. ``memory_reserve_mb`` is kept for the
    host, and ``memory_failover_mb`` for the VMs that it would take over. VMs can get ``memory_overcommit_mb`` more
    than the node has, which follows from ``overcommit_percent``. ``migration_network`` is empty if the node's setting
    applies."""

    id: str
    name: str
    state: str
    cordons: list[Cordon]
    domain: str
    tags: tuple[str, ...] = ()
    hostname: str
    cpus: int
    cpu_model: str
    cpu_vendor: str = ""
    cpu_level: str = ""
    memory_mb: int
    memory_used_mb: int
    memory_reserve_mb: int
    memory_failover_mb: int = 0
    memory_overcommit_mb: int = 0
    overcommit_percent: int = 100
    vcpus: int
    vms: int
    kernel: str
    os: str
    libvirt: str
    qemu: str
    acceleration: str
    acceleration_reason: str
    acceleration_said: Message | None
    firmwares: list[str]
    addresses: list[str]
    replication_address: str = ""
    migration_network: str = ""
    release: str
    level: int
    heard: bool
    seen_at: str


class Nodes(msgspec.Struct, frozen=True):
    """A page of nodes."""

    items: list[Node]
    next: str
    applied_index: int


class Health(msgspec.Struct, frozen=True, kw_only=True):
    """The health of the connected node. ``halted``: why it has stopped applying changes; empty if it has not.
    ``problems``: all problems, as text, including that one."""

    node: str
    version: str
    applied_index: int
    halted: str
    problems: list[str]

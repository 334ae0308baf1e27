"""Types of connection tracking, which features and drivers share."""

from __future__ import annotations

import msgspec


class TrackedInterface(msgspec.Struct, frozen=True, kw_only=True):
    """An interface of a VM, with the ``kind`` of its network. ``addresses`` may be IPv6 prefixes.

    ``is_here``: the VM is on this node or moves to it; it does not only have a standby copy here.
    ``reset`` changes each time that a user asks to end the connections of the VM.
    """

    tap: str
    mac: str
    addresses: tuple[str, ...]
    bridge: str
    kind: str
    zone: int
    is_here: bool = True
    has_firewall: bool = False
    reset: int = 0


class ReleasedAddress(msgspec.Struct, frozen=True, kw_only=True):
    """An address or IPv6 prefix that a VM on any node has given back at this time of the log."""

    address: str
    bridge: str
    kind: str
    zone: int
    at_ms: int


class TrackingSpec(msgspec.Struct, frozen=True, kw_only=True):
    """How a node tracks connections. ``max_connections`` is the limit of an interface; 0: none.

    ``address`` is this node's in the cluster, and ``nodes`` has those of the others. ``replication_address`` and
    ``replication_nodes`` are the same for the replication network. ``released`` has at least the addresses that were
    released since the last time.
    """

    interfaces: tuple[TrackedInterface, ...] = ()
    released: tuple[ReleasedAddress, ...] = ()
    max_connections: int = 0
    address: str = ""
    nodes: tuple[str, ...] = ()
    replication_address: str = ""
    replication_nodes: tuple[str, ...] = ()
    api_port: int = 1996
    raft_port: int = 1995
    center_port: int = 1996  # that of the API, unless the node is a center


class KernelTable(msgspec.Struct, frozen=True):
    """A table that all guests of a host share with it. ``used`` is None if the kernel does not tell."""

    parameter: str  # the name of its size in sysctl(8)
    size: int
    needed: int
    used: int | None = None


class PortRange(msgspec.Struct, frozen=True):
    """The ports from ``first`` to ``last`` of tcp or udp."""

    protocol: str
    first: int
    last: int

    def text(self, separator: str = "-") -> str:
        """Return the range as firewalls write it, such as ``7789-7988/tcp``."""
        last = f"{separator}{self.last}" if self.last != self.first else ""
        return f"{self.first}{last}/{self.protocol}"

"""Types of replicated disks, which features and drivers share."""

from __future__ import annotations

import msgspec


class ReplicaNode(msgspec.Struct, frozen=True):
    """A host with a copy of the disks. ``number`` is its node id in DRBD, which never changes."""

    id: str
    number: int
    address: str


class ReplicaDisk(msgspec.Struct, frozen=True):
    """A replicated disk. QEMU uses ``/dev/drbd<minor>``; the data is in ``backing``, a raw file or a block device."""

    number: int
    minor: int
    backing: str
    size_bytes: int


class ReplicaSpec(msgspec.Struct, frozen=True, kw_only=True):
    """The disks of a VM, which DRBD keeps equal on several hosts: one resource, named after the VM."""

    vm: str
    node: str  # this host
    nodes: tuple[ReplicaNode, ...]  # with this host
    port: int
    secret: str  # both sides prove that they know it
    disks: tuple[ReplicaDisk, ...]


class ObservedPeer(msgspec.Struct, frozen=True, kw_only=True):
    """What this host knows of another copy.

    ``connection``: connected, connecting, or off (DRBD has given up: the copies differ, or the connection was closed by
    hand). ``disk`` as in ``ObservedReplica``, or unknown. ``out_of_sync_bytes``: what one copy lacks of the other.
    """

    node: str
    connection: str
    primary: bool = False
    disk: str = "unknown"
    synced_percent: int = 100
    out_of_sync_bytes: int = 0


class ObservedReplica(msgspec.Struct, frozen=True, kw_only=True):
    """The disks of a VM that this host replicates.

    ``disk`` is the state of the worst one: up-to-date, consistent, outdated, inconsistent, or missing. ``primary``:
    this host may write. ``size_bytes`` of all disks together: a larger size is reached when every host has been asked
    for it, while all copies are connected and one host may write. ``fencing``: writes are suspended when the connection
    is lost; also true while that is being switched. ``suspended``: this has happened.
    """

    vm: str
    primary: bool
    disk: str
    size_bytes: int = 0
    peers: tuple[ObservedPeer, ...] = ()
    fencing: bool = False
    suspended: bool = False

    @property
    def is_connected(self) -> bool:
        """Whether there is another copy, and it is connected."""
        return bool(self.peers) and all(peer.connection == "connected" for peer in self.peers)

    @property
    def has_current_secondary(self) -> bool:
        """Whether the other copy has every write, and no program there can have it open."""
        return self.is_connected and all(peer.disk == "up-to-date" and not peer.primary for peer in self.peers)

    @property
    def is_in_sync(self) -> bool:
        """Whether both copies are connected and up to date."""
        return self.is_connected and {self.disk, *(peer.disk for peer in self.peers)} == {"up-to-date"}

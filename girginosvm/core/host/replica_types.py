"""Types of replicated disks, which features and drivers share."""

from __future__ import annotations

import msgspec


class ReplicaNode(msgspec.Struct, frozen=True):
    """A host with a copy of the disks. ``number`` is its node id in DRBD, which never changes."""

    id: str
    number: int
    address: str


class ReplicaDisk(msgspec.Struct, frozen=True):
    """A replicated disk. QEMU uses ``/dev/drbd<minor>``; the data is in ``backing``, a raw file or a block device.

    ``is_spare``: no guest uses it yet, or any more. Its state is not part of that of the copy.
    """

    number: int
    minor: int
    backing: str
    size_bytes: int
    is_spare: bool = False


class ObservedDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk that this host has given to DRBD, or has begun to. ``size_bytes`` is what a guest would see."""

    number: int
    size_bytes: int
    is_attached: bool
    is_spare: bool


class ReplicaSpec(msgspec.Struct, frozen=True, kw_only=True):
    """The disks of a VM, which DRBD keeps equal on several hosts: one resource, named after the VM."""

    vm: str
    node: str  # this host
    nodes: tuple[ReplicaNode, ...]  # with this host
    port: int
    secret: str  # both sides prove that they know it
    disks: tuple[ReplicaDisk, ...]
    verifiable: bool = False  # the copies can be compared; DRBD does not connect hosts that differ in this
    # A resync runs at least this fast while the guest uses the disks, and at most this fast, in MiB/s.
    resync_min_mib_s: int = 20
    resync_max_mib_s: int = 100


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
    this host may write. ``fencing``: writes are suspended when the connection is lost; also true while that is being
    switched. ``suspended``: this has happened.

    ``has_failed``: DRBD has detached a disk after an error. A disk is also missing until ``ensure`` has succeeded.
    ``was_connected``: since this copy was last attached, as at a boot, ``is_compared`` has been seen.
    ``discards``: ``reconnect`` has allowed DRBD to overwrite this copy, and that may still be in force.
    """

    vm: str
    primary: bool
    disk: str
    disks: tuple[ObservedDisk, ...] = ()
    peers: tuple[ObservedPeer, ...] = ()
    fencing: bool = False
    suspended: bool = False
    has_failed: bool = False
    was_connected: bool = False
    discards: bool = False

    def with_pending_connections(self) -> ObservedReplica:
        """Return this state with each connection that is off as one that is being made."""
        peers = tuple(
            msgspec.structs.replace(peer, connection="connecting") if peer.connection == "off" else peer
            for peer in self.peers
        )
        return msgspec.structs.replace(self, peers=peers)

    def find_disk(self, number: int) -> ObservedDisk | None:
        """Return the disk with this number, or None if the resource does not have it on this host."""
        return next((disk for disk in self.disks if disk.number == number), None)

    @property
    def is_connected(self) -> bool:
        """Whether there is another copy, and it is connected."""
        return bool(self.peers) and all(peer.connection == "connected" for peer in self.peers)

    @property
    def connection(self) -> str:
        """The worst state of the connections to other copies; empty if there is no other copy."""
        connections = {peer.connection for peer in self.peers}
        return next((state for state in ("off", "connecting", "connected") if state in connections), "")

    @property
    def peer_disk(self) -> str:
        """The state of the other copy; unknown without a connection."""
        return self.peers[0].disk if self.is_connected else "unknown"

    @property
    def is_compared(self) -> bool:
        """Whether this copy is up to date, and the other host confirms that: by its own copy, or, if it has none, as
        the primary, which accepts only the data that it has last written to."""
        if self.peer_disk == "missing":
            return self.disk == "up-to-date" and self.peers[0].primary
        return self.disk == "up-to-date" and self.peer_disk != "unknown"

    @property
    def known_disk(self) -> str:
        """The state of this copy as far as it can be known: only consistent, if it may have lost writes.

        DRBD acknowledges a flush before the secondary has completed it, and does not always mark a copy that it has
        detached. So after a boot or an error, a secondary calls itself up to date even if it lacks writes.
        """
        is_in_doubt = self.peers and not (self.primary or self.was_connected)
        return "consistent" if self.disk == "up-to-date" and is_in_doubt else self.disk

    @property
    def is_usable(self) -> bool:
        """Whether this host reaches an up-to-date copy. Otherwise the requests of a guest fail."""
        return "up-to-date" in (self.disk, self.peer_disk)

    @property
    def has_current_secondary(self) -> bool:
        """Whether the other copy has every write, and no program there can have it open."""
        return self.is_connected and all(peer.disk == "up-to-date" and not peer.primary for peer in self.peers)

    @property
    def is_in_sync(self) -> bool:
        """Whether both copies are connected and up to date."""
        return self.is_connected and {self.disk, *(peer.disk for peer in self.peers)} == {"up-to-date"}

"""Reads the output of ``drbdsetup events2``, which is the same for DRBD 8.4 and 9."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.host.replica_types import ObservedDisk, ObservedPeer, ObservedReplica, ReplicaSpec

# From best to worst. States that last only a moment count as the one before.
_DISK_STATES: Final = {
    "UpToDate": "up-to-date",
    "Consistent": "consistent",
    "Negotiating": "consistent",
    "Outdated": "outdated",
    "Inconsistent": "inconsistent",
    "Attaching": "missing",
    "Detaching": "missing",
    "Failed": "missing",
    "Diskless": "missing",
    "DUnknown": "unknown",
}
# The only connection of DRBD 8.4. After it has given up, it has no name, or does not exist.
_UNNAMED_PEER: Final = "peer"
_GIVEN_UP: Final = ("StandAlone", "Disconnecting")


class ResourceStatus(msgspec.Struct):
    """The lines of one resource, each as a dictionary. Those of disks are by number, those of peers by name."""

    resource: dict[str, str]
    disks: dict[int, dict[str, str]] = {}
    connections: dict[str, dict[str, str]] = {}
    peer_disks: dict[str, dict[int, dict[str, str]]] = {}

    def is_attached(self, disk: int) -> bool:
        """Return whether DRBD uses the backing volume of a disk."""
        return _DISK_STATES.get(self.disks.get(disk, {}).get("disk", "Diskless")) != "missing"

    def is_served_by_peer(self, disk: int) -> bool:
        """Return whether this host is the primary, and has a disk's data only in the other host's current copy."""
        return (
            self.resource.get("role") == "Primary"
            and not self.is_attached(disk)
            and "up-to-date" in self.states_of_copies(disk)
        )

    def states_of_copies(self, disk: int) -> set[str]:
        """Return the states that a disk has on this host and on the other one."""
        own = self.disks.get(disk, {}).get("disk", "Diskless")
        others = [disks.get(disk, {}).get("peer-disk", "DUnknown") for disks in self.peer_disks.values()]
        return {_worst([state]) for state in (own, *(others or ["DUnknown"]))}

    def is_being_compared(self, disk: int) -> bool:
        """Return whether an online verification of a disk is running, whichever host has begun it."""
        states = (disks.get(disk, {}).get("replication") for disks in self.peer_disks.values())
        return any(state in ("VerifyS", "VerifyT") for state in states)

    def size_bytes(self, disk: int) -> int:
        """Return the present size of a disk, 0 when it is missing."""
        return int(self.disks.get(disk, {}).get("size", 0)) * 1024


def parse_line(line: str) -> tuple[str, str, dict[str, str]]:
    """Return the event, the kind of object, and its fields."""
    event, _, rest = line.partition(" ")
    kind, _, fields = rest.partition(" ")
    return event, kind, dict(field.split(":", 1) for field in fields.split() if ":" in field)


def parse_status(output: str) -> dict[str, ResourceStatus]:
    """Return all resources by name, from the output of ``drbdsetup events2 --now --statistics``."""
    found: dict[str, ResourceStatus] = {}
    for line in output.splitlines():
        event, kind, fields = parse_line(line)
        name, peer = fields.get("name", ""), fields.get("conn-name", _UNNAMED_PEER)
        if event != "exists" or not name:
            continue
        if kind == "resource":
            found[name] = ResourceStatus(fields)
        elif kind == "device":
            found[name].disks[int(fields["volume"])] = fields
        elif kind == "connection":
            found[name].connections[peer] = fields
        elif kind == "peer-device":
            found[name].peer_disks.setdefault(peer, {})[int(fields["volume"])] = fields
    return found


def describe(spec: ReplicaSpec, status: ResourceStatus, *, fencing: bool = False) -> ObservedReplica:
    """Return a resource of ours as the features see it."""
    disks = [fields.get("disk", "Diskless") for fields in _without_spares(spec, status.disks)]
    return ObservedReplica(
        vm=spec.vm,
        primary=status.resource.get("role") == "Primary",
        disk=_worst(disks or ["Diskless"]),
        disks=tuple(
            ObservedDisk(
                number=disk.number,
                size_bytes=status.size_bytes(disk.number),
                is_attached=status.is_attached(disk.number),
                is_spare=disk.is_spare,
            )
            for disk in spec.disks
        ),
        peers=tuple(_describe_peer(spec, status, node.id) for node in spec.nodes if node.id != spec.node),
        fencing=fencing,
        suspended="fencing" in status.resource.get("suspended", ""),
    )


def _describe_peer(spec: ReplicaSpec, status: ResourceStatus, node: str) -> ObservedPeer:
    name = node if node in status.connections else _UNNAMED_PEER
    connection = status.connections.get(name, {}).get("connection", "StandAlone")
    disks = _without_spares(spec, status.peer_disks.get(name, {}))
    out_of_sync_bytes = sum(int(fields.get("out-of-sync", 0)) * 1024 for fields in disks)
    if connection != "Connected":
        state = "off" if connection in _GIVEN_UP else "connecting"
        return ObservedPeer(node=node, connection=state, out_of_sync_bytes=out_of_sync_bytes)
    total_bytes = sum(disk.size_bytes for disk in spec.disks if not disk.is_spare)
    return ObservedPeer(
        node=node,
        connection="connected",
        primary=status.connections[name].get("role") == "Primary",
        disk=_worst([fields.get("peer-disk", "DUnknown") for fields in disks] or ["DUnknown"]),
        synced_percent=max(0, total_bytes - out_of_sync_bytes) * 100 // total_bytes,
        out_of_sync_bytes=out_of_sync_bytes,
    )


def _without_spares(spec: ReplicaSpec, disks: dict[int, dict[str, str]]) -> list[dict[str, str]]:
    spares = {disk.number for disk in spec.disks if disk.is_spare}
    return [fields for number, fields in disks.items() if number not in spares]


def _worst(states: list[str]) -> str:
    order = list(_DISK_STATES)
    return _DISK_STATES[max(states, key=lambda state: order.index(state) if state in order else len(order) - 1)]

"""Tells how much of the space that volumes occupy on a node is booked.

A pool offers ``free + occupied by bookings - bookings``. Whatever else occupies space, such as a forgotten disk or the
snapshots inside a retained one, must not be added to the free space.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterable

import msgspec

from girginosvm.core.host.host_types import ObservedVolume
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

# The disks of VMs, retained disks, the copies of replicated disks, and the new disks of restores and migrations. Of
# the last ones only the name is given, without directory and suffix. Thin snapshots and reflinks are left out: the
# blocks that they share with a disk would count twice.
_VOLUMES = """
SELECT path, size_bytes, vm FROM vm JOIN vm_disk ON vm_disk.vm = vm.id WHERE node = ?1 AND pool <> ''
UNION ALL SELECT path, size_bytes, '' FROM disk_kept WHERE node = ?1 AND pool <> ''
  AND path NOT IN (SELECT path FROM snapshot_volume WHERE path NOT LIKE '%.qcow2')
UNION ALL SELECT backing, size_bytes, '' FROM replica JOIN replica_disk USING (vm)
  WHERE node = ?1 AND (booked OR vm IN (SELECT id FROM vm WHERE node = ?1) AND NOT removing)
UNION ALL SELECT backing, size_bytes, '' FROM disk_change WHERE node = ?1
UNION ALL SELECT path, size_bytes, '' FROM restore_disk WHERE node = ?1
UNION ALL SELECT new_path, size_bytes, '' FROM vm_migration_file WHERE node = ?1
UNION ALL SELECT vm.id || '-' || n || '-' || (generation + 1), size_bytes, '' FROM vm_migration m
  JOIN vm ON vm.id = m.vm JOIN vm_disk ON vm_disk.vm = m.vm WHERE target = ?1
ORDER BY path"""


class BookedVolume(Record, frozen=True, kw_only=True):
    """A volume with its booking. ``vm`` is the VM whose snapshots may be inside it, or empty."""

    path: str
    size_bytes: int
    vm: str


class Bookings(msgspec.Struct, frozen=True):
    """The booked volumes of a node by path, and the space that is booked for snapshots by VM."""

    volumes: dict[str, BookedVolume]
    snapshot_bytes: dict[str, int]

    def occupied_bytes(self, volumes: Iterable[ObservedVolume]) -> int:
        """Return the space that these volumes occupy, each up to its booking."""
        total, excess = 0, Counter[str]()
        for volume in volumes:
            name = os.path.splitext(os.path.basename(volume.path))[0]
            booked = self.volumes.get(volume.path) or self.volumes.get(name)
            if booked is not None:
                total += min(volume.allocated_bytes, booked.size_bytes)
                excess[booked.vm] += max(0, volume.allocated_bytes - booked.size_bytes)
        return total + sum(min(size, self.snapshot_bytes.get(vm, 0)) for vm, size in excess.items())


def load_bookings(reader: Reader, context: NodeContext) -> Bookings:
    """Return what is booked on the context's node."""
    snapshots = "SELECT vm, sum(booked_bytes) FROM snapshot WHERE node = ? GROUP BY vm ORDER BY vm"
    volumes = {
        context.host_path(volume.path) if os.path.isabs(volume.path) else volume.path: volume
        for volume in reader.load(BookedVolume, _VOLUMES, (context.node,))
    }
    return Bookings(volumes, reader.mapping(snapshots, (context.node,)))

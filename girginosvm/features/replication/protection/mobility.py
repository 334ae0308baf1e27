"""Says where the disks of a VM let it move, and how much a move copies, on whichever storage they are.

Local disks are copied to any node. Shared ones are on every node already. Replicated ones are on two nodes already, and
a migration takes them to no other one.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from girginosvm.core.storage.disks import is_drbd_device_sql
from girginosvm.features.replication.protection.service import NODES, SHARED_VMS
from girginosvm.state.records import Database

_IS_LOCAL: Final = "pool NOT IN (SELECT pool FROM shared_pool)"
# The bytes of disks and snapshots that a migration of ``vm.id`` copies, at their full sizes.
COPIED_BYTES: Final = f"""iif(EXISTS (SELECT 1 FROM vm_disk d WHERE d.vm = vm.id AND {is_drbd_device_sql("d.path")}), 0,
  (SELECT ifnull(sum(size_bytes), 0) FROM vm_disk d WHERE d.vm = vm.id AND {_IS_LOCAL})
    + (SELECT ifnull(sum(booked_bytes), 0) FROM snapshot s WHERE s.vm = vm.id AND {_IS_LOCAL}))"""
_COPIES: Final = f"""SELECT vm, node FROM {NODES} r WHERE vm IN (SELECT value FROM json_each(?))
  AND NOT EXISTS (SELECT 1 FROM ({SHARED_VMS}) s WHERE s.vm = r.vm) ORDER BY vm, node"""


class Reach(msgspec.Struct, frozen=True):
    """The nodes on which a VM can run. If its disks do not bind it to ``only`` some, that is any node."""

    only: frozenset[str] = frozenset()

    def __contains__(self, node: str) -> bool:
        return not self.only or node in self.only


ANY_NODE: Final = Reach()


def reach_of(db: Database, vms: Iterable[str]) -> dict[str, Reach]:
    """Return the reach of each of these VMs. A copy on a standby node counts from the moment when it is begun."""
    reach = dict.fromkeys(vms, ANY_NODE)
    for row in db.all(_COPIES, (msgspec.json.encode(list(reach)).decode(),)):
        reach[row["vm"]] = Reach(reach[row["vm"]].only | {row["node"]})
    return reach

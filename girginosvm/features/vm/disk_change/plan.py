"""Decides whether a node has done a step that only waits for DRBD. Pure.

The replica reconciler gives spare disks to DRBD and takes them away, since it alone changes a resource.
"""

from __future__ import annotations

from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.features.vm.disk_change.records import DiskChange


def is_due(part: DiskChange, replica: ObservedReplica | None, *, has_copy: bool, other_uses_disk: bool) -> bool:
    """Return whether the node can work on its step, or report it as done.

    ``has_copy``: the log has a copy of the VM's disks on this node. ``other_uses_disk``: the other node is reachable,
    and still counts a former disk as one of the VM. It would take the loss of that disk for an error of this copy.
    """
    disk = replica.find_disk(part.volume) if replica else None
    match part.step:
        case "create" | "creating" | "extend":
            return not part.problem_code
        case "attach":
            return not part.problem_code and disk is not None and disk.is_attached
        case "release":
            return not has_copy or (replica is not None and (disk is None or disk.is_spare))
        case "released":
            return not (other_uses_disk and replica is not None and replica.peer_disk == "up-to-date")
        case "drop":
            return not has_copy or (replica is not None and disk is None)
        case _:
            return part.step == "delete"

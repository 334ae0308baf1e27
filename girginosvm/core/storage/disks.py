"""What a single disk can do. That follows from the kind of its pool, unless DRBD lies above the pool."""

from __future__ import annotations

from typing import Final

from girginosvm.core.storage.kinds import kind_of

DRBD_PREFIX: Final = "/dev/drbd"


def is_drbd_device(path: str) -> bool:
    """Return whether a path is the block device of a replicated disk, and not in a volume group like ``drbdpool``."""
    return path.startswith(DRBD_PREFIX) and path.removeprefix(DRBD_PREFIX).isdigit()


def is_drbd_device_sql(column: str) -> str:
    """Return ``is_drbd_device`` as a condition of SQL."""
    return f"({column} GLOB '{DRBD_PREFIX}?*' AND {column} NOT GLOB '{DRBD_PREFIX}*[^0-9]*')"


class DiskAbilities:
    """Gives each record with the ``path`` and the ``format`` of a disk the same answers."""

    __slots__ = ()
    path: str
    format: str

    @property
    def is_replicated(self) -> bool:
        """Whether DRBD has its data on two nodes."""
        return is_drbd_device(self.path)

    @property
    def is_volume(self) -> bool:
        """Whether the driver ``Volumes`` creates, finds and deletes it at its path, so that it can be retained."""
        return not self.is_replicated

    @property
    def is_shared(self) -> bool:
        """Whether all nodes open the same volume at its path."""
        return kind_of(self.path).reach == "cluster"

    @property
    def keeps_snapshots(self) -> bool:
        """Whether it has its snapshots inside. Those of other disks are volumes of their own."""
        kind = kind_of(self.path)
        return self.format == "qcow2" or (self.format == kind.format and kind.snapshots == "inside")

    @property
    def can_be_linked(self) -> bool:
        """Whether it can be a linked clone. Other disks get all data of their image."""
        kind = kind_of(self.path)
        return self.format == "qcow2" or (self.format == kind.format and kind.has_linked_clones)

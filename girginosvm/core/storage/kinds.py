"""What each kind of storage pool can do. Features ask for these abilities, and never for the name of a kind.

A further kind needs a record in ``KINDS``, and a ``PoolDriver`` (``docs/adr/0086-kinds-of-storage.md``).
"""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import Final, Literal

import msgspec

from girginosvm.core.storage.lun import LUN_PREFIX
from girginosvm.core.storage.shared import NFS_DIRECTORY, RBD_PREFIX


class StorageKind(msgspec.Struct, frozen=True, kw_only=True):
    """The abilities of the pools whose paths match the pattern ``paths``."""

    name: str
    paths: str  # with * for any text; it also has to match the paths of the disks, unless another kind does
    reach: Literal["node", "cluster"]  # which nodes can open a disk
    format: Literal["qcow2", "raw"]  # of new disks
    snapshots: Literal["inside", "volume", "none"]  # where a snapshot has the data of a disk
    is_thin: bool  # a disk takes only the space of its data, so a full pool stops guests
    holds_files: bool  # it is a directory, which can also take saved memory and the scratch files of backups
    has_linked_clones: bool
    compares_snapshots: bool = False  # it tells where two snapshots of a disk differ, which backups use
    # What keeps the former node of a VM from writing: Ceph refuses its recorded clients, QEMU has a file lock, or the
    # array refuses the whole host.
    fence: Literal["blocklist", "lock", "reservation", "none"] = "none"


LVM_THIN: Final = StorageKind(
    name="lvm-thin",
    paths="/dev/*/*",
    reach="node",
    format="raw",
    snapshots="volume",
    is_thin=True,
    holds_files=False,
    has_linked_clones=False,
    compares_snapshots=True,
)
LVM: Final = msgspec.structs.replace(
    LVM_THIN, name="lvm", paths="/dev/*", snapshots="none", is_thin=False, compares_snapshots=False
)
LUN: Final = msgspec.structs.replace(LVM, name="lun", paths=f"{LUN_PREFIX}*", reach="cluster", fence="reservation")
DIRECTORY: Final = StorageKind(
    name="directory",
    paths="*",
    reach="node",
    format="qcow2",
    snapshots="inside",
    is_thin=True,
    holds_files=True,
    has_linked_clones=True,
)
NFS: Final = msgspec.structs.replace(DIRECTORY, name="nfs", paths=f"{NFS_DIRECTORY}/*", reach="cluster", fence="lock")
RBD: Final = StorageKind(
    name="ceph",
    paths=f"{RBD_PREFIX}*",
    reach="cluster",
    format="raw",
    snapshots="inside",
    is_thin=True,
    holds_files=False,
    has_linked_clones=True,
    compares_snapshots=True,
    fence="blocklist",
)
# The first kind whose pattern matches a path has it.
KINDS: Final = [LUN, LVM_THIN, LVM, RBD, NFS, DIRECTORY]


def kind_of(path: str) -> StorageKind:
    """Return the kind of the pool at ``path``.

    For the path of a disk, the answer does not say whether a logical volume is in a thin pool.
    """
    return next(kind for kind in KINDS if fnmatchcase(path, kind.paths))


def kind_name_sql(column: str) -> str:
    """Return an SQL expression for the name of the kind of the pool whose path is in ``column``."""
    cases = " ".join(f"WHEN {column} GLOB '{kind.paths}' THEN '{kind.name}'" for kind in KINDS)
    return f"CASE {cases} END"

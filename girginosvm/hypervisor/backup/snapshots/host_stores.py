"""Chooses the ``SnapshotStore`` of a real host. The code for a kind is imported when the host has such a pool."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from girginosvm.core.host.pool_paths import DATA_DIRECTORY
from girginosvm.core.storage.sources import is_rbd
from girginosvm.hypervisor.backup.snapshots.store import SnapshotStore

if TYPE_CHECKING:
    from girginosvm.hypervisor.shared_storage.driver import HostSharedPools


def store_of(root: Path, shared: HostSharedPools, path: str) -> SnapshotStore:
    """Return the store of a disk or a pool that is on Ceph or on thin LVM."""
    if is_rbd(path):
        from girginosvm.hypervisor.backup.snapshots.ceph import CephSnapshots

        return CephSnapshots(shared.rbd.connection)
    from girginosvm.hypervisor.backup.snapshots.thin import ThinSnapshots

    return ThinSnapshots(Path(root, DATA_DIRECTORY.lstrip("/"), "backup-snapshots"))

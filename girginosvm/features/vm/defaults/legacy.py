"""The defaults below feature level 5, where none can be stored."""

from __future__ import annotations

from girginosvm.features.access.vm_defaults.records import VmDefaults
from girginosvm.state.records import Database


def cluster_defaults(db: Database) -> VmDefaults:
    """Return the pool and the network that are named "default"."""
    return VmDefaults(pool="default", network="default")

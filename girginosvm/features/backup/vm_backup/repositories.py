"""Gives a worker the repository of a backup."""

from __future__ import annotations

from girginosvm.core.backup.destinations import RepositorySpec
from girginosvm.features.backup.destination.service import load_destination, load_key
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.shared.context import NodeContext


async def repository_of(context: NodeContext, backup: StoredBackup) -> RepositorySpec:
    """Return the repository of a backup, with the credentials of its destination and its password."""
    destination, key = await load_destination(context, backup.destination), await load_key(context, backup.key)
    return RepositorySpec(destination, backup.repository, key.text)

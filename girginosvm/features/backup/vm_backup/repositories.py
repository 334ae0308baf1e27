"""Gives a worker the repository of a backup, at a place that answers."""

from __future__ import annotations

import contextlib

from girginosvm.core.backup.destinations import RepositorySpec
from girginosvm.core.backup.vm_jobs import FindSnapshot
from girginosvm.core.errors import HostError, NotFound
from girginosvm.features.backup.destination.service import load_destination, load_key
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.backup.vm_backup.service import needed_node, readable_places
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader


async def repository_of(context: NodeContext, backup: StoredBackup) -> RepositorySpec:
    """Return the repository of a backup, with the credentials of its destination and its password."""
    destination, key = await load_destination(context, backup.destination), await load_key(context, backup.key)
    return RepositorySpec(destination, backup.repository, key.text)


async def answering_place(context: NodeContext, backup: StoredBackup) -> StoredBackup:
    """Return the first place of a backup at which this node finds it.

    If there is none, that is the backup itself: the work then waits for its destination, and fails with its error.
    """

    def load(reader: Reader) -> list[StoredBackup]:
        return [each for each in readable_places(reader, backup) if needed_node(reader, each) in ("", context.node)]

    places = await context.read(load)
    for place in places if places != [backup] else ():
        with contextlib.suppress(HostError, NotFound):
            if await context.workers.run(FindSnapshot(await repository_of(context, place), place.snapshot)):
                if place.id != backup.id:
                    context.log.info("backup.other-place", backup=backup.id, place=place.id)
                return place
    return backup

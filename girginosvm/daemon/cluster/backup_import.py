"""Imports the recovery keys and the destinations of a joining node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any

from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict, Invalid
from girginosvm.core.logger import Logger
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.destination.joining import as_new_destination
from girginosvm.features.backup.destination.key_commands import StoreRecoveryKey
from girginosvm.features.shared.context import ReadFn
from girginosvm.state.tx import founding_incarnation

Propose = Callable[[Command], Awaitable[Any]]


async def import_keys(keys: tuple[StoreRecoveryKey, ...], archive: Path, propose: Propose, log: Logger) -> None:
    """Store the keys in the cluster. A cluster of an older release has no place for them: then each is written to a
    file in ``archive``, the directory with the node's previous state."""
    for key in keys:
        try:
            await propose(key)
        except (Conflict, Invalid) as error:
            archive.mkdir(parents=True, exist_ok=True, mode=0o700)
            write_file(file := archive / f"recovery-key-{key.id}.txt", f"{key.text}\n".encode())
            fsync_path(archive)
            log.error("membership.not-brought", kind="recovery key", name=key.id, code=error.code, file=str(file))


async def import_destinations(
    destinations: tuple[StoreDestination, ...], cluster: str, query_database: ReadFn, propose: Propose, log: Logger
) -> None:
    """Add the destinations at places that the cluster does not know.

    ``cluster`` is the one that they come from. A node that returns to it adds none: they may have been removed since.
    """
    if not destinations or cluster == await query_database(lambda reader: founding_incarnation(reader.incarnation)):
        return
    for destination in destinations:
        try:
            if command := await query_database(partial(as_new_destination, command=destination)):
                await propose(command)
        except (Conflict, Invalid) as error:
            log.error("membership.not-brought", kind="destination", name=destination.name, code=error.code)

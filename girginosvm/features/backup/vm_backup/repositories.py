"""Reads a backup from the first of its places that can be read, and reports each loss on the way."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from girginosvm.core.backup.destinations import RepositorySpec
from girginosvm.core.backup.vm_jobs import FindSnapshot
from girginosvm.core.errors import HostError, NotFound, Problem
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.destination.service import load_destination, load_key
from girginosvm.features.backup.destination.state import unreadable_destinations
from girginosvm.features.backup.vm_backup.loss_reports import report_damage
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.backup.vm_backup.service import needed_node, readable_places
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader

DAMAGED: Final = "backup-damaged"
# The errors that another place need not have. Only the first one says something about the data.
_FAULTS_OF_A_PLACE: Final = (DAMAGED, "destination-", "repository-", "recovery-key-missing")


async def repository_of(context: NodeContext, backup: StoredBackup) -> RepositorySpec:
    """Return the repository of a backup, with the credentials of its destination and its password."""
    destination, key = await load_destination(context, backup.destination), await load_key(context, backup.key)
    return RepositorySpec(destination, backup.repository, key.text)


async def read_backup[T](
    context: NodeContext, backup: StoredBackup, read: Callable[[StoredBackup, RepositorySpec], Awaitable[T]]
) -> T:
    """Call ``read`` with each place of a backup and its repository, until it succeeds. Returns its result.

    A place whose destination is failing, or does not answer at once, is tried last. If none can be read, the error is
    ``backup-damaged`` if one of them is damaged, and otherwise that of the first one.
    """

    def load(reader: Reader) -> list[StoredBackup]:
        own = [each for each in readable_places(reader, backup) if needed_node(reader, each) in ("", context.node)]
        failing = unreadable_destinations(reader, context.node) if len(own) > 1 else []
        return sorted(own, key=lambda each: (bool(each.damage), each.destination in failing)) if failing else own

    places = await context.read(load) or [backup]
    turns, failures = [(place, len(places) > 1) for place in places], list[Problem]()
    while turns:
        place, asks_first = turns.pop(0)
        is_there = await look_for(context, place) if asks_first else True
        if is_there is None:
            turns.append((place, False))
            continue
        if not is_there:
            failures.append(_snapshot_missing(place))
            continue
        if place.id != backup.id:
            context.log.info("backup.other-place", backup=backup.id, place=place.id)
        try:
            return await read(place, await repository_of(context, place))
        except Problem as error:
            if not error.code.startswith(_FAULTS_OF_A_PLACE):
                raise
            failures.append(error)
            context.log.warning("backup.place-failed", place=place.id, code=error.code, detail=error.detail)
            if error.code == DAMAGED:
                await report_damage(context, place)
    raise _summary(failures)


async def look_for(context: NodeContext, place: StoredBackup) -> bool | None:
    """Return whether a place has its snapshot, and report it if not. None: its destination does not answer."""
    try:
        is_there = await context.workers.run(FindSnapshot(await repository_of(context, place), place.snapshot))
    except HostError, NotFound:
        return None
    if not is_there:
        await report_damage(context, place)
    return is_there


def _snapshot_missing(place: StoredBackup) -> HostError:
    reason = phrase("the file {file} is missing at the destination", file=f"snapshots/{place.snapshot}")
    hint = phrase("Find out which backups are intact: girginosvm vm backup verify BACKUP")
    return HostError("backup-damaged", phrase("the backup is damaged: {reason}", reason=reason), hint=hint)


def _summary(failures: list[Problem]) -> Problem:
    """Beside damage, name a place that may still be intact, since the user may be able to bring it back."""
    damage = [failure for failure in failures if failure.code == DAMAGED]
    others = [failure for failure in failures if failure.code != DAMAGED]
    if not (damage and others):
        return failures[0]
    detail = phrase("{damage}; its copy cannot be read: {reason}", damage=damage[0].cause, reason=others[0].cause)
    return HostError("backup-damaged", detail, hint=phrase("make that copy readable, and repeat the command"))

"""Lists and downloads archives of the center."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime
from typing import Any, Final

from girginosvm.core.access import Actor
from girginosvm.core.backup import archives
from girginosvm.core.errors import NotFound, Problem, SafetyCheckFailed
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.center_backup import local_files, requests
from girginosvm.features.backup.center_backup.commands import backup_missing
from girginosvm.features.backup.center_backup.records import select_backups
from girginosvm.features.backup.center_backup.responses import CenterBackup, CenterBackups, DownloadedBackup
from girginosvm.features.backup.cluster_restore.lines import line_name
from girginosvm.features.backup.destination.service import load_destination
from girginosvm.features.cluster.node.service import node_names
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.restore_pause import present_line
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader

_FAULTS_OF_A_DESTINATION: Final = ("archive-damaged", "backup-missing", "destination-")


async def list_backups(context: NodeContext, request: requests.ListCenterBackups, actor: Actor) -> CenterBackups:
    """See ``ListCenterBackups``."""
    items = await (_on_destination(context, request.destination) if request.destination else _known(context))
    return CenterBackups(sorted(items, key=lambda item: (item.taken_at, item.node, item.destination), reverse=True))


async def show_backup(context: NodeContext, request: requests.ShowCenterBackup, actor: Actor) -> CenterBackups:
    """See ``ShowCenterBackup``."""
    if items := [item for item in await _known(context) if item.name == request.name]:
        return CenterBackups(items)
    raise backup_missing(request.name)


async def download_backup(
    context: NodeContext, request: requests.DownloadCenterBackup, actor: Actor
) -> DownloadedBackup:
    """See ``DownloadCenterBackup``. Unless a destination is named, each one that has the archive is tried."""
    failures = []
    for destination in (
        [request.destination] if request.destination else await _find_destinations(context, request.name)
    ):
        try:
            return await _download_from(context, destination, request, actor)
        except Problem as error:
            if not error.code.startswith(_FAULTS_OF_A_DESTINATION):
                raise
            failures.append(error)
            context.log.warning("backup.place-failed", place=destination, code=error.code, detail=error.detail)
    raise failures[0]


async def _download_from(
    context: NodeContext, destination_id: str, request: requests.DownloadCenterBackup, actor: Actor
) -> DownloadedBackup:
    destination = await load_destination(context, destination_id)
    stored = await context.workers.run(archives.ListArchives(destination=destination))
    archive = next((archive for archive in stored if archive.name == request.name), None)
    if archive is None:
        raise backup_missing(request.name)
    line_s = archives.line_in_name(archive.name)
    is_own = (archive.cluster, line_s) == (context.cluster, await context.read(present_line))
    if (archive.cluster, line_s) in _overlapping(stored) and not (request.overlapping or is_own):
        raise SafetyCheckFailed(
            "backup-other-line",
            phrase(
                "the archive {name} may come from a rehearsal: it was written by a cluster that was restored "
                "at {time}, and an older line of that cluster has written archives since then",
                name=archive.name,
                time=line_name(line_s),
            ),
            hint=phrase("choose an archive of the older line, or add --overlapping to use this archive anyway"),
        )
    root = context.settings.root
    async with local_files.archive_workspace(context.settings) as scratch:
        job = archives.DownloadArchive(root=root, scratch=str(scratch), destination=destination, archive=archive)
        size_bytes = await context.workers.run(job)
    context.log.info("backup.downloaded", name=archive.name, destination=destination.name, actor=actor.name)
    context.trigger("center_backup")
    return DownloadedBackup(context.node_name, _local_path(context, archive.name), size_bytes)


async def _find_destinations(context: NodeContext, name: str) -> list[str]:
    rows = await context.read(lambda reader: select_backups(reader, "name = ? AND destination <> ''", name))
    if rows:
        return list(dict.fromkeys(row.destination for row in rows))
    raise NotFound(
        "backup-missing",
        phrase("the cluster knows no destination with the archive {name}", name=name),
        hint=phrase("name a destination with --destination; if the archive is on another node, copy it with scp"),
    )


async def _known(context: NodeContext) -> list[CenterBackup]:
    """Return the rows, but for this node's directory its files, which it cannot report without a quorum."""

    def load(reader: Reader) -> list[CenterBackup]:
        nodes = node_names(reader) | reader.mapping("SELECT id, name FROM member ORDER BY id")
        nodes[context.node] = context.node_name
        destinations = reader.mapping("SELECT id, name FROM destination ORDER BY id")
        return [
            CenterBackup(
                name=row.name,
                taken_at=rfc3339(row.taken_at_ms),
                state=row.state,
                size_bytes=row.size_bytes,
                destination=destinations.get(row.destination, row.destination),
                node="" if row.destination else nodes.get(row.node, row.node),
                path="" if row.destination else _local_path(context, row.name),
                cluster=row.cluster or context.cluster,
                daily=row.daily,
                release=row.release,
                line=line_name(archives.line_in_name(row.name)) if row.destination else "",
            )
            for row in select_backups(reader, "NOT (node = ? AND destination = '' AND state = 'ready')", context.node)
        ]

    rows = await context.read(load)
    in_progress = {row.name for row in rows if row.node == context.node_name}
    return rows + [
        CenterBackup(
            name=file.name,
            taken_at=rfc3339(file.taken_at_ms),
            size_bytes=file.size_bytes,
            node=context.node_name,
            path=_local_path(context, file.name),
            cluster=file.cluster,
            daily=file.daily,
            release=file.release,
        )
        for file in await asyncio.to_thread(local_files.list_archives, context.settings.root)
        if file.name not in in_progress
    ]


async def _on_destination(context: NodeContext, destination: str) -> list[CenterBackup]:
    spec = await load_destination(context, destination)
    async with context.workers.listing_slots:
        stored = await context.workers.run(archives.ListArchives(destination=spec))
    rows = await context.read(lambda reader: select_backups(reader, "destination = ?", destination))
    states, overlapping = {row.name: row.state for row in rows}, _overlapping(stored)
    return [
        CenterBackup(
            name=archive.name,
            taken_at=rfc3339(_time_in_name(archive.name)),
            state=states.get(archive.name, "ready"),
            size_bytes=archive.size_bytes,
            destination=spec.name,
            cluster=archive.cluster,
            line=line_name(archives.line_in_name(archive.name)),
            overlaps=(archive.cluster, archives.line_in_name(archive.name)) in overlapping,
        )
        for archive in stored
    ]


def _overlapping(stored: list[archives.StoredArchive]) -> set[tuple[str, int]]:
    return archives.overlapping_lines(
        (archive.cluster, archives.line_in_name(archive.name), _time_in_name(archive.name)) for archive in stored
    )


def _time_in_name(name: str) -> int:
    digits = "".join(filter(str.isdigit, name))[:14].ljust(14, "0")
    try:
        return 1000 * int(datetime.strptime(digits, "%Y%m%d%H%M%S").replace(tzinfo=UTC).timestamp())
    except ValueError:
        return 0


def _local_path(context: NodeContext, name: str) -> str:
    return str(archives.local_directory(context.settings.root) / name)


HANDLERS: Final[dict[type, Any]] = {
    requests.ListCenterBackups: list_backups,
    requests.ShowCenterBackup: show_backup,
    requests.DownloadCenterBackup: download_backup,
}

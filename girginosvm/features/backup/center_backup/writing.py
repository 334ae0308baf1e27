"""Lets a worker write an archive of this node's database."""

from __future__ import annotations

from girginosvm.core.backup.archives import WriteArchive
from girginosvm.features.backup.center_backup import local_files
from girginosvm.features.backup.center_backup.reports import ArchiveFacts
from girginosvm.features.backup.destination.service import ensure_key, load_destination
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.restore_pause import present_line


async def write_archive(
    context: NodeContext, name: str, *, destination: str = "", daily: bool = False, operation: str | None = None
) -> ArchiveFacts:
    """Write an archive to a destination or into the node's directory, and read it back.

    It takes no slot for long jobs: it ends within seconds, and must not wait for hours behind the disks of VMs.
    """
    key = await ensure_key(context)
    spec = await load_destination(context, destination) if destination else None
    async with local_files.archive_workspace(context.settings) as scratch:
        job = WriteArchive(
            root=context.settings.root,
            scratch=str(scratch),
            name=name,
            cluster=context.cluster,
            node=context.node_name,
            created_at_ms=context.clock.wall_ms(),
            daily=daily,
            key=key.text,
            line_s=await context.read(present_line),
            destination=spec,
        )
        written = await context.workers.run(job, operation=operation)
    context.log.info("backup.written", name=name, size_bytes=written.size_bytes)
    return local_files.describe(name, written.manifest, written.size_bytes)

"""The files of exports on their node. A download is the pieces ``ID.000``, ``ID.001`` and so on, one after the other.

So the disks of an OVA need not be copied a second time, into a tar file.
"""

from __future__ import annotations

from pathlib import Path

from girginosvm.core.ids import is_uuid
from girginosvm.core.system import path_checks
from girginosvm.features.shared.context import NodeContext


def piece_path(context: NodeContext, export: str, number: int) -> Path:
    """Return the path of a piece of an export."""
    return context.settings.path("exports", f"{export}.{number:03}")


def pieces_of(context: NodeContext, export: str) -> list[Path]:
    """Return the files of an export in their order, also unfinished ones."""
    return sorted(path_checks.glob(context.settings.path("exports"), f"{export}.*"))


def stored_exports(context: NodeContext) -> set[str]:
    """Return the IDs of the exports that have a file on this node."""
    return set(filter(is_uuid, (path.name.partition(".")[0] for path in pieces_of(context, "*"))))


async def delete_pieces(context: NodeContext, export: str) -> None:
    """Delete all files of an export."""
    for path in pieces_of(context, export):
        await context.host.images.remove(path)

"""Sends an export to a user, from the files of this node or through the node that has them."""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator
from typing import Any, BinaryIO, Final

from girginosvm.core.access import Actor
from girginosvm.core.downloads import Attachment
from girginosvm.core.errors import NotFound, Unavailable, disk_error
from girginosvm.core.parsing.units import MIB
from girginosvm.core.peers import ForwardedRequest
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.user_commands import propose_as_user
from girginosvm.features.transfer.vm_export.commands import RecordExportDownload
from girginosvm.features.transfer.vm_export.pieces import pieces_of
from girginosvm.features.transfer.vm_export.queries import DownloadExport, RelayExport
from girginosvm.features.transfer.vm_export.records import StoredExport, get_export

_RELAY_S: Final = 15


async def download(context: NodeContext, request: DownloadExport, actor: Actor) -> Attachment:
    """See ``DownloadExport``."""
    row = await context.read(lambda reader: get_export(reader, request.export))
    await propose_as_user(RecordExportDownload(export=row.id))
    if row.node == context.node:
        return _open(context, row)
    forwarded = ForwardedRequest(actor=actor.through_node(), path=RelayExport.action.path.format(export=row.id))
    stack = contextlib.AsyncExitStack()
    try:
        async with asyncio.timeout(_RELAY_S):
            chunks = await stack.enter_async_context(context.peers.forward(row.node, forwarded))
    except TimeoutError:
        name = await context.read(lambda reader: node_name(reader, row.node))
        detail = phrase("node {name} did not answer within {timeout_s} s", name=name, timeout_s=_RELAY_S)
        raise Unavailable("node-unreachable", detail) from None
    return Attachment(row.file, row.size_bytes, chunks, stack.aclose)


async def relay(context: NodeContext, request: RelayExport, actor: Actor) -> Attachment:
    """See ``RelayExport``."""
    return _open(context, await context.read(lambda reader: get_export(reader, request.export)))


def _open(context: NodeContext, row: StoredExport) -> Attachment:
    """All pieces are opened at once, so that a download outlasts their deletion."""
    with contextlib.ExitStack() as stack:
        try:
            files: list[BinaryIO] = [stack.enter_context(path.open("rb")) for path in pieces_of(context, row.id)]
        except OSError as error:
            raise disk_error("image-unreadable", row.file, error) from error
        if sum(os.fstat(file.fileno()).st_size for file in files) != row.size_bytes:
            detail = phrase("node {node} no longer has all files of the export", node=context.node_name)
            raise NotFound("export-missing", detail, hint=f"girginosvm vm export {row.vm}")
        opened = stack.pop_all()
    return Attachment(row.file, row.size_bytes, _read(files), lambda: asyncio.to_thread(opened.close))


async def _read(files: list[BinaryIO]) -> AsyncIterator[bytes]:
    for file in files:
        while chunk := await asyncio.to_thread(file.read, MIB):
            yield chunk


HANDLERS: Final[dict[type, Any]] = {DownloadExport: download, RelayExport: relay}

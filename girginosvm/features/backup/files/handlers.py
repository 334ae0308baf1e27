"""Answers requests for files with the worker of a node that can read the backup."""

from __future__ import annotations

import asyncio
import contextlib
import posixpath
from collections.abc import AsyncIterator
from typing import Any, Final
from urllib.parse import urlencode

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.backup import guest_files
from girginosvm.core.backup.guest_files import LENGTH, Answer, Question
from girginosvm.core.downloads import Attachment
from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, Unavailable, problem_from_body
from girginosvm.core.peers import ForwardedRequest
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.files import open_backups, requests
from girginosvm.features.backup.files.reports import RecordFileDownload
from girginosvm.features.backup.files.responses import BackupFile, BackupFiles
from girginosvm.features.backup.vm_backup.service import choose_node, get_readable_backup
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.shared.user_commands import propose_as_user

_RELAY_S: Final = open_backups.WAIT_S + 5
_LAST_SECOND: Final = 253_402_300_799  # of the year 9999


async def list_files(context: NodeContext, request: requests.ListBackupFiles, actor: Actor) -> BackupFiles:
    """See ``ListBackupFiles``."""
    question = Question(filesystem=request.filesystem, path=request.path, after=request.cursor, limit=request.limit)
    async with _ask(context, request.backup, question, actor) as messages:
        listing = await anext(messages)
    assert isinstance(listing, guest_files.Listing)
    items = [_as_item(entry) for entry in listing.entries]
    cursor = items[-1].name if listing.has_more else ""
    return BackupFiles(path=listing.path, filesystems=listing.filesystems, items=items, next=cursor)


async def download_file(context: NodeContext, request: requests.DownloadBackupFile, actor: Actor) -> Attachment:
    """See ``DownloadBackupFile``. Root on the node also gets a file without a quorum; the node's log records that."""
    question = Question(filesystem=request.filesystem, path=request.path, wants_content=True)
    async with contextlib.AsyncExitStack() as stack:
        messages = await stack.enter_async_context(_ask(context, request.backup, question, actor))
        content = await anext(messages)
        assert isinstance(content, guest_files.Content)
        try:
            record = RecordFileDownload(backup=request.backup, filesystem=request.filesystem, path=content.path)
            await propose_as_user(record)
        except NoQuorum, OutcomeUnknown, Unavailable:
            if actor.kind != "local":
                raise
            context.log.warning("backup.file-downloaded", backup=request.backup, path=content.path, actor=actor.name)
        name = posixpath.basename(content.path) or "root"
        name += ".tar" if content.size_bytes is None else ""
        return Attachment(name, content.size_bytes, _data(context, request.backup, messages), stack.pop_all().aclose)


async def relay(context: NodeContext, request: requests.RelayBackupFiles, actor: Actor) -> Attachment:
    """See ``RelayBackupFiles``."""
    backup = await context.read(lambda reader: get_readable_backup(reader, request.backup))
    question = msgspec.convert(request, Question, from_attributes=True)
    stack = contextlib.AsyncExitStack()
    chunks = await stack.enter_async_context(open_backups.ask_worker(context, backup, question))
    return Attachment("messages", None, chunks, stack.aclose)


@contextlib.asynccontextmanager
async def _ask(
    context: NodeContext, backup: str, question: Question, actor: Actor
) -> AsyncIterator[AsyncIterator[Answer]]:
    row = await context.read(lambda reader: get_readable_backup(reader, backup))
    node = await context.read(lambda reader: choose_node(reader, row))
    if node in (context.node, ""):
        async with open_backups.ask_worker(context, row, question) as chunks:
            yield read_messages(chunks)
        return
    path = requests.RelayBackupFiles.action.path.format(backup=backup)
    query = urlencode(msgspec.structs.asdict(question) | {"wants_content": str(question.wants_content).lower()})
    response = context.peers.forward(node, ForwardedRequest(actor=actor.through_node(), path=f"{path}?{query}"))
    async with contextlib.AsyncExitStack() as stack:
        try:
            async with asyncio.timeout(_RELAY_S):
                chunks = await stack.enter_async_context(response)
        except TimeoutError:
            name = await context.read(lambda reader: node_name(reader, node))
            detail = phrase("node {name} did not answer within {timeout_s} s", name=name, timeout_s=_RELAY_S)
            raise Unavailable("node-unreachable", detail) from None
        yield read_messages(chunks)


async def read_messages(chunks: AsyncIterator[bytes]) -> AsyncIterator[Answer]:
    """Yield the messages of an answer. Raises its problem, or ``worker-failed`` if more are read than there are."""
    buffer = bytearray()
    async for chunk in chunks:
        buffer += chunk
        while len(buffer) >= LENGTH.size and len(buffer) >= (end := LENGTH.size + LENGTH.unpack_from(buffer)[0]):
            message = msgspec.msgpack.decode(buffer[LENGTH.size : end], type=Answer)
            del buffer[:end]
            if isinstance(message, guest_files.Failed):
                raise problem_from_body(message.problem)
            yield message
    raise HostError("worker-failed", phrase("the backup was closed while it was read"))


async def _data(context: NodeContext, backup: str, messages: AsyncIterator[Answer]) -> AsyncIterator[bytes]:
    try:
        while isinstance(message := await anext(messages), guest_files.Data):
            yield message.data
    except Exception as error:  # the response has begun, so only the log can have the reason
        context.log.warning("backup.download-failed", backup=backup, detail=str(error))
        raise


def _as_item(entry: guest_files.Entry) -> BackupFile:
    return BackupFile(
        name=entry.name,
        kind=entry.kind,
        size_bytes=entry.size_bytes,
        modified_at=rfc3339(1000 * min(max(entry.modified_s, 0), _LAST_SECOND)),
        mode=f"{entry.mode:04o}",
        uid=entry.uid,
        gid=entry.gid,
        target=entry.target,
    )


HANDLERS: Final[dict[type, Any]] = {
    requests.ListBackupFiles: list_files,
    requests.DownloadBackupFile: download_file,
    requests.RelayBackupFiles: relay,
}

"""Gets the credentials or the files of an import from the node that has taken the user's request."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.access import Actor, Role
from girginosvm.core.converter.addresses import parse_source
from girginosvm.core.converter.remote_jobs import RemoteSource
from girginosvm.core.errors import Unavailable
from girginosvm.core.peers import ForwardedRequest
from girginosvm.core.system import path_checks
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.membership.service import membership_of
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.transfer.vm_import import local_files
from girginosvm.features.transfer.vm_import.kept_credentials import import_credentials
from girginosvm.features.transfer.vm_import.requests import RelayImportCredentials, RelayImportFile
from girginosvm.features.transfer.vm_import.task import ImportOrigin

_IDLE_S: Final = 60


async def fetch_credentials(context: NodeContext, vm: str, origin: ImportOrigin) -> RemoteSource:
    """Return the source with its credentials. Raises Conflict ``import-credentials-needed``."""
    if origin.ticket not in import_credentials(context) and await _is_peer(context, origin.holder):
        path = f"{RelayImportCredentials.action.path.format(name=vm)}?ticket={origin.ticket}"
        data = b"".join([chunk async for chunk in _download(context, origin.holder, path)])
        import_credentials(context).keep(origin.ticket, msgspec.json.decode(data, type=RemoteSource))
    kept = import_credentials(context).get(origin.ticket)  # the VMs of a host may share it
    return replace(kept, address=replace(kept.address, path=parse_source(origin.url).path))


async def fetch_files(context: NodeContext, vm: str, origin: ImportOrigin) -> None:
    """Get the files that this node does not have yet."""
    for position, name in enumerate(origin.files):
        file = local_files.directory_of(context, origin.ticket) / name
        if not path_checks.exists(file):
            if not await _is_peer(context, origin.holder):
                raise local_files.missing_upload(context)
            path = f"{RelayImportFile.action.path.format(name=vm)}?position={position}"
            async with contextlib.aclosing(_download(context, origin.holder, path)) as chunks:
                await local_files.receive_file(file, chunks)


async def _is_peer(context: NodeContext, node: str) -> bool:
    """A node that has left the cluster will never answer."""
    return node != context.node and await context.read(lambda reader: membership_of(reader, node)) == "member"


async def _download(context: NodeContext, node: str, path: str) -> AsyncGenerator[bytes]:
    actor = Actor("node", f"node:{context.node}", context.node_name, Role.ADMIN)
    try:
        async with context.peers.forward(node, ForwardedRequest(actor=actor, path=path)) as chunks:
            while chunk := await asyncio.wait_for(anext(chunks, b""), _IDLE_S):
                yield chunk
    except TimeoutError:
        name = await context.read(lambda reader: node_name(reader, node))
        detail = phrase("node {name} did not answer within {timeout_s} s", name=name, timeout_s=_IDLE_S)
        raise Unavailable("node-unreachable", detail) from None

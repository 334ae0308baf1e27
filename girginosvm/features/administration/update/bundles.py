"""The bundles in a node's directory ``updates``, each named after its checksum. Only verified ones get that name."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import AsyncGenerator, Collection, Iterator
from pathlib import Path
from typing import Final

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import HostError, SafetyCheckFailed, disk_error
from girginosvm.core.host.release_types import VerifiedBundle
from girginosvm.core.parsing.units import GIB
from girginosvm.core.peers import ForwardedRequest
from girginosvm.core.settings import Settings
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.update.requests import SendBundle
from girginosvm.features.shared.context import NodeContext

MAX_BYTES: Final = 4 * GIB
KEEP_UPLOAD_S: Final = 24 * 3600
_IDLE_S: Final = 60.0
_CHUNK_BYTES: Final = 1 << 20


def directory(settings: Settings) -> Path:
    """Return the directory, which is created if it is missing."""
    path = settings.path("updates")
    path.mkdir(mode=0o700, parents=True, exist_ok=True)
    return path


def path_of(settings: Settings, sha256: str) -> Path:
    """Return the path of the bundle with this checksum."""
    return settings.path("updates", f"{sha256}.sh")


def node_actor(context: NodeContext) -> Actor:
    """Return the actor with which this node asks others."""
    return Actor(kind="node", id=f"node:{context.node}", name=context.node_name, role=Role.ADMIN)


def _differs() -> SafetyCheckFailed:
    detail = phrase("the bundle was changed or is incomplete: it does not have the expected checksum")
    return SafetyCheckFailed("release-changed", detail, hint=phrase("download the file again"))


async def keep(context: NodeContext, file: Path, *, sha256: str = "") -> VerifiedBundle:
    """Verify a file in the directory with this node's key and against ``sha256``, if given. Then give it its name."""
    try:
        bundle = await context.releases.verify(file)
    except SafetyCheckFailed as error:
        if error.detail_message is None:
            raise
        values = {**error.detail_message.values, "name": [phrase("the bundle")]}  # users do not know the file's name
        detail = Message(error.detail_message.code, values)
        raise SafetyCheckFailed(error.code, detail, hint=error.hint_message or error.hint) from error
    if sha256 not in ("", bundle.sha256):
        raise _differs()
    await asyncio.to_thread(fsync_path, file)
    file.rename(path_of(context.settings, bundle.sha256))
    await asyncio.to_thread(fsync_path, file.parent)
    return bundle


async def find(context: NodeContext, sha256: str) -> VerifiedBundle | None:
    """Return a bundle that this node has, verified again. One that was damaged meanwhile is deleted."""
    path = path_of(context.settings, sha256)
    if not path_checks.exists(path):
        return None
    try:
        return await keep(context, path, sha256=sha256)
    except SafetyCheckFailed:
        path.unlink(missing_ok=True)
        return None


@contextlib.contextmanager
def scratch_file(settings: Settings) -> Iterator[Path]:
    """Yield an unused path in the directory, and delete the file there afterwards."""
    path = directory(settings) / f"bundle-{secrets.token_hex(4)}.part"
    try:
        yield path
    except OSError as error:
        raise disk_error("release-file", str(path), error) from error
    finally:
        path.unlink(missing_ok=True)


async def receive(
    context: NodeContext, chunks: AsyncGenerator[bytes], *, sha256: str, max_bytes: int
) -> VerifiedBundle:
    """Store and verify a bundle that arrives from a mirror or another node."""
    with scratch_file(context.settings) as path:
        async with contextlib.aclosing(chunks):
            with path.open("xb") as file:
                async for chunk in chunks:
                    if file.tell() + len(chunk) > min(max_bytes, MAX_BYTES):
                        raise _differs()
                    await asyncio.to_thread(file.write, chunk)
        return await keep(context, path, sha256=sha256)


async def from_node(context: NodeContext, node: str, sha256: str) -> AsyncGenerator[bytes]:
    """Yield the bundle that another node has."""
    request = ForwardedRequest(actor=node_actor(context), path=SendBundle.action.path.format(bundle=sha256))
    async with context.peers.forward(node, request) as chunks:
        while True:
            try:
                async with asyncio.timeout(_IDLE_S):
                    chunk = await anext(chunks, b"")
            except TimeoutError as error:
                raise HostError("node-strange", phrase("the other node has stopped sending the bundle")) from error
            if not chunk:
                return
            yield chunk


async def read_chunks(path: Path) -> AsyncGenerator[bytes]:
    """Yield a file."""
    with await asyncio.to_thread(path.open, "rb") as file:
        while chunk := await asyncio.to_thread(file.read, _CHUNK_BYTES):
            yield chunk


def remove_others(settings: Settings, needed: Collection[str]) -> None:
    """Delete all bundles but those with these checksums."""
    for path in path_checks.glob(settings.path("updates"), "*.sh"):
        if path.stem not in needed:
            path.unlink(missing_ok=True)


def remove_old_files(settings: Settings, needed: str, *, now_ms: int) -> None:
    """Delete uploads that were not used within a day, and what a crash has left of downloads."""
    for path in path_checks.glob(settings.path("updates"), "*"):
        with contextlib.suppress(FileNotFoundError):
            if path.stem != needed and now_ms // 1000 - path.stat().st_mtime > KEEP_UPLOAD_S:
                path.unlink()

"""Downloads an image from a URL to this node, which then treats the file like an upload."""

from __future__ import annotations

import asyncio
import hashlib
import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import Conflict, disk_error
from girginosvm.core.failpoints import failpoint
from girginosvm.core.system.threads import finish_in_thread
from girginosvm.core.system.write_behind import WriteBehind
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.api.uploads import ImageUploads
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.image.commands import UploadImage
from girginosvm.features.storage.image.downloads import DownloadImage
from girginosvm.features.storage.image.records import find_image_by_name
from girginosvm.http.backend import Result, Upload
from girginosvm.hypervisor.storage.mirror_client import Response
from girginosvm.hypervisor.storage.url_download import download_failed, open_url

_CHUNK_BYTES: Final = 1024 * 1024


async def download_image(
    context: NodeContext, uploads: ImageUploads, request: DownloadImage, actor: Actor, *, reason: str
) -> Result:
    """See ``DownloadImage``. The name is checked first, so that no long download is in vain."""
    existing = await context.read(lambda reader: find_image_by_name(reader, request.name))
    if existing is not None and existing.state != "failed":
        detail = phrase(
            "an image named {name} already exists (state: {state})", name=request.name, state=existing.state
        )
        raise Conflict("image-exists", detail)
    upload, sha256 = await _fetch(uploads, request.url, context.settings.allowed_image_sources())
    try:
        if request.sha256 and request.sha256.lower() != sha256:
            raise download_failed(
                request.url, phrase("the SHA-256 checksum of the file is not the expected one: it is {sum}", sum=sha256)
            )
        options = UploadImage(name=request.name, firmware=request.firmware, disk=request.disk)
        return await uploads.store(options, actor, upload, idempotency_key="", reason=reason)
    finally:
        upload.path.unlink(missing_ok=True)


async def _fetch(uploads: ImageUploads, url: str, trusted: Sequence[str]) -> tuple[Upload, str]:
    """Return the saved file and its SHA-256 checksum."""
    response, announced_bytes = await asyncio.to_thread(open_url, url, trusted=trusted)
    with response:
        path, check_size = uploads.prepare(announced_bytes)
        try:
            upload, sha256 = await _save(response, path, check_size)
            if not upload.size_bytes or announced_bytes not in (None, upload.size_bytes):
                raise download_failed(url, phrase("the file is empty, or has not arrived completely"))
        except BaseException as error:
            path.unlink(missing_ok=True)
            if isinstance(error, OSError):
                raise disk_error("upload-failed", phrase("cannot save the upload"), error) from error
            raise
    return upload, sha256


async def _save(response: Response, path: Path, check_size: Callable[[int], None]) -> tuple[Upload, str]:
    digest, size = hashlib.sha256(), 0
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
    failpoint("upload.write:before")
    file = WriteBehind(handle)

    def copy_block() -> int:
        block = bytearray()
        while len(block) < _CHUNK_BYTES and (chunk := response.read(_CHUNK_BYTES)):
            block += chunk
        check_size(size + len(block))
        digest.update(block)
        file.write(size, block)
        return len(block)

    try:
        while count := await finish_in_thread(copy_block):
            size += count
        await finish_in_thread(lambda: os.fsync(handle))
    finally:
        os.close(handle)
    failpoint("upload.write:after")
    return Upload(path=path, size_bytes=size), digest.hexdigest()

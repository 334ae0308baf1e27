"""Image uploads: limits their size, checks the file, and moves it into the image store."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import AgentRequest
from girginosvm.core.clock import RandomSource, new_request_id
from girginosvm.core.errors import HostError, Invalid, OutcomeUnknown, Problem
from girginosvm.core.failpoints import failpoint
from girginosvm.core.parsing.units import GIB, MIB, format_size
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.api.executor import Executor
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.image.commands import RecordImage, UploadImage
from girginosvm.http.backend import Result, Upload

MAX_UPLOAD_BYTES: Final = 256 * GIB
# The database and the journal usually are on the same file system.
_RESERVED_PERCENT: Final = 5


class ImageUploads:
    """Stores uploaded images on this node and records them in the cluster."""

    def __init__(self, executor: Executor, context: NodeContext, random_source: RandomSource) -> None:
        self._executor = executor
        self._context = context
        self._random_source = random_source

    def prepare(self, size: int | None) -> tuple[Path, Callable[[int], None]]:
        """See ``prepare_file``. The path is on the file system of the image store, so that a rename can move the
        file."""
        directory = self._context.image_path("")
        directory.mkdir(parents=True, exist_ok=True)
        return prepare_file(directory, size, max_bytes=MAX_UPLOAD_BYTES)

    async def store(
        self, request: AgentRequest, actor: Actor, upload: Upload, *, idempotency_key: str, reason: str
    ) -> Result:
        """Check an uploaded image, store it under its id, and record it.

        Deletes the file if the image is rejected, but not if the outcome is unknown: the image may be recorded then.
        """
        if not isinstance(request, UploadImage):
            raise Invalid("upload-unknown", phrase("no handler for an upload of {name}", name=type(request).__name__))
        image_id = new_request_id(self._context.clock, self._random_source)
        target: Path | None = None
        unrecorded = upload.path.with_name(f"upload-{image_id}.part")
        try:
            free_bytes, check_growth = (
                _free_bytes(upload.path.parent),
                partial(_check_growth, upload.path.parent, MAX_UPLOAD_BYTES),
            )
            store = self._context.host.images
            found = await store.convert(
                upload.path, check_growth=check_growth, max_bytes=max(0, free_bytes), disk=request.disk
            )
            facts = await store.inspect(upload.path)
            target = self._context.image_path(images.file_name(image_id, facts.format))
            record = RecordImage(
                id=image_id,
                name=request.name,
                node=self._context.node,
                source="upload",
                sha256=facts.sha256,
                size_bytes=facts.file_bytes,
                virtual_bytes=facts.virtual_bytes,
                format=_check_format(facts.format),
                state="ready",
                iso=found.is_iso,
                firmware=found.firmware if request.firmware == "auto" else request.firmware,
                min_disk_gb=-(-found.min_disk_bytes // GIB),
            )
            failpoint("upload.rename:before")
            os.link(upload.path, unrecorded)  # see ``ImageStore.remove_leftovers``
            os.rename(upload.path, target)
            fsync_path(target.parent)
            failpoint("upload.rename:after")
            # Only nodes may record images. The user's permission to upload has been checked before.
            # The idempotency key compares the name and the file, not where and when it was uploaded.
            original = msgspec.structs.replace(record, id="", node="")
            result = await self._executor.execute(
                record, actor.through_node(), idempotency_key=idempotency_key, reason=reason, original=original
            )
        except Problem as problem:
            if isinstance(problem, OutcomeUnknown):
                raise
            for path in (upload.path, target, unrecorded):
                if path is not None:
                    path.unlink(missing_ok=True)
            raise
        unrecorded.unlink(missing_ok=True)
        if result.value["image"] != image_id:  # an earlier upload with this key has stored the image
            target.unlink(missing_ok=True)
        return msgspec.structs.replace(result, status=201)


def prepare_file(directory: Path, size: int | None, *, max_bytes: int) -> tuple[Path, Callable[[int], None]]:
    """Return a path for an upload, and a function to call before the file there grows to a given size.

    ``size`` is the size that the client announced, if any. No space is reserved for it: an upload that was only
    announced would take space from others. Both this function and the returned one raise Invalid ``body-too-large`` or
    HostError ``disk-full``.
    """
    free_bytes = _free_bytes(directory)
    if free_bytes < MIB:
        raise _disk_full(free_bytes)
    if (size or 0) > min(max_bytes, free_bytes):
        limit = format_size(min(max_bytes, free_bytes))
        raise Invalid(
            "body-too-large",
            phrase("the file has {size}; this node accepts at most {limit}", size=format_size(size or 0), limit=limit),
        )

    return directory / f"upload-{secrets.token_hex(8)}.part", partial(_check_growth, directory, max_bytes)


def _check_growth(directory: Path, max_bytes: int, size: int) -> None:
    if size > max_bytes:
        raise Invalid(
            "body-too-large",
            phrase("the file is larger than {max_bytes}, the limit of this node", max_bytes=format_size(max_bytes)),
        )
    if (free_bytes := _free_bytes(directory)) <= 0:
        raise _disk_full(free_bytes)


def _disk_full(free_bytes: int) -> HostError:
    free = format_size(max(0, free_bytes))
    return HostError(
        "disk-full",
        phrase(
            "not enough disk space for images: {free} left; {reserved_percent}% of the disk are reserved",
            free=free,
            reserved_percent=_RESERVED_PERCENT,
        ),
    )


def _free_bytes(directory: Path) -> int:
    """The space that uploads may still use; negative if they have used too much."""
    filesystem = os.statvfs(directory)
    return (filesystem.f_bavail - filesystem.f_blocks * _RESERVED_PERCENT // 100) * filesystem.f_frsize


def _check_format(name: str) -> Any:
    if name not in ("qcow2", "raw"):
        raise Invalid("image-format", phrase("{name} images are not supported; use qcow2 or raw", name=name))
    return name

"""The directories of imports on this node: one for each upload, and one each for the drivers and the screen of a VM."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import secrets
import shutil
import stat
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final

from girginosvm.core.converter.file_jobs import files_changed
from girginosvm.core.downloads import Attachment
from girginosvm.core.errors import Conflict, HostError, Invalid, NotFound, disk_error
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.system.threads import finish_in_thread
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.transfer.vm_import.requests import LinkImportFile, UploadImportFile
from girginosvm.features.transfer.vm_import.task import tickets_in_use
from girginosvm.hypervisor.sandbox import is_public

MAX_FILE_BYTES: Final = 4096 * GIB
_MAX_FILES: Final = 64
_MAX_NAME_BYTES: Final = 240
_RESERVED_PERCENT: Final = 5  # as for uploads: the database usually is on the same file system


def new_ticket(context: NodeContext) -> str:
    """Return an ID that nobody can guess. A witness gives none, because no reconciler would clean up there."""
    if context.settings.witness:
        raise Conflict("witness-only", phrase("this node is a witness: it has no VMs, images or disks"))
    return secrets.token_hex(16)


def directory_of(context: NodeContext, name: str) -> Path:
    """Return the directory for the ID of an upload or of a VM."""
    return context.settings.path("imports", name)


def screenshot_path(context: NodeContext, vm: str) -> Path:
    """Return the file with the screen of a trial boot."""
    return directory_of(context, f"{vm}.trial") / "screen.png"


def open_upload(context: NodeContext, upload: str) -> tuple[str, ...]:
    """Return the names of an upload's files in their order, and put its expiry off."""
    directory = directory_of(context, upload)
    try:
        os.utime(directory)
        names = [path.name for path in directory.iterdir() if re.match(r"[0-9]+-", path.name)]
    except FileNotFoundError:
        raise missing_upload(context) from None
    return tuple(sorted(names, key=lambda name: int(name.partition("-")[0])))


def missing_upload(context: NodeContext) -> NotFound:
    """Return the error for files that have expired, or that another node has."""
    detail = phrase("node {node} does not have the uploaded files; upload them again", node=context.node_name)
    return NotFound("import-source-missing", detail)


def prepare_upload(context: NodeContext, request: UploadImportFile | LinkImportFile) -> Path:
    """Return the directory for a file that is about to arrive."""
    if re.search(r"[/\x00-\x1f\x7f]", request.name) or len(request.name.encode()) > _MAX_NAME_BYTES:
        detail = phrase("the name of a file must have at most 240 bytes, no slash and no control character")
        raise Invalid("import-source-invalid", detail)
    if request.upload and len(open_upload(context, request.upload)) >= _MAX_FILES:
        raise Invalid("import-unsupported", phrase("an import has at most {count} files", count=_MAX_FILES))
    directory = directory_of(context, request.upload or new_ticket(context))
    try:
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise disk_error("upload-failed", phrase("cannot save the upload"), error) from error
    return directory


async def keep_upload(context: NodeContext, request: UploadImportFile | LinkImportFile, path: Path) -> dict[str, str]:
    """Add a file that has arrived completely to its upload."""
    upload = path.parent.name
    await require_unused(context, upload)
    _put_in_place(path, f"{len(open_upload(context, upload))}-{request.name}")
    return {"upload": upload}


async def link_file(context: NodeContext, request: LinkImportFile) -> dict[str, str]:
    """Add a hard link to an upload. It outlasts a restart and the deletion of the file, as a copy would."""
    part = prepare_upload(context, request) / f"linked-{secrets.token_hex(8)}.part"
    try:
        is_linked = await finish_in_thread(lambda: _link(request, part))
        return await keep_upload(context, request, part) if is_linked else {"upload": ""}
    finally:
        part.unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            part.parent.rmdir()


def _link(request: LinkImportFile, part: Path) -> bool:
    """No other user may change the file after its check, and programs without rights must be able to read it."""
    try:
        os.link(request.path, part, follow_symlinks=False)
        file = part.lstat()
        is_meant = stat.S_ISREG(file.st_mode) and f"{file.st_dev}:{file.st_ino}" == request.inode
        if not (is_meant and file.st_uid == os.geteuid() and is_public(file)) or _was_written_later(part):
            return False
        fsync_path(part)
    except OSError, ValueError:  # usually another file system
        return False
    return True


def _was_written_later(path: Path) -> bool:
    """Return whether a linked file is newer than the last request for its upload."""
    file = path.stat()
    return is_public(file) and file.st_mtime_ns > path.parent.stat().st_mtime_ns


async def require_unused(context: NodeContext, upload: str) -> None:
    """Raise Conflict if an import reads the files of an upload."""
    if upload in (await context.read(tickets_in_use)).values():
        raise Conflict("vm-busy", phrase("an import is using these files"), hint="girginosvm vm import list")


def _put_in_place(path: Path, name: str) -> None:
    path.rename(path.with_name(name))
    fsync_path(path.parent)
    fsync_path(path.parent.parent)


def send_file(context: NodeContext, upload: str, name: str) -> Attachment:
    """Open an uploaded file for another node."""
    path = directory_of(context, upload) / name
    try:
        if _was_written_later(path):
            raise files_changed()
        file = path.open("rb")
    except FileNotFoundError:
        raise missing_upload(context) from None

    async def read() -> AsyncIterator[bytes]:
        while chunk := await asyncio.to_thread(file.read, MIB):
            if _was_written_later(path):
                raise files_changed()
            yield chunk

    return Attachment(name, os.fstat(file.fileno()).st_size, read(), lambda: asyncio.to_thread(file.close))


async def receive_file(path: Path, chunks: AsyncIterator[bytes]) -> None:
    """Write a file from another node. It gets its name only when it is complete."""
    part = path.with_name(f"received-{secrets.token_hex(8)}.part")
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with part.open("wb") as file:
            async for chunk in chunks:
                usage = shutil.disk_usage(path.parent)
                if usage.free * 100 < usage.total * _RESERVED_PERCENT:
                    raise HostError("disk-full", phrase("{path} has no space for the uploaded files", path=path.parent))
                await asyncio.to_thread(file.write, chunk)
        await asyncio.to_thread(fsync_path, part)
        _put_in_place(part, path.name)
    except OSError as error:
        raise disk_error("upload-failed", phrase("cannot save the upload"), error) from error
    finally:
        part.unlink(missing_ok=True)


def last_changes_ms(context: NodeContext) -> dict[str, int]:
    """Return when something was last written to each directory, by its name."""
    changes = {}
    for directory in path_checks.glob(directory_of(context, ""), "*/"):
        with contextlib.suppress(FileNotFoundError):
            changes[directory.name] = (
                max(path.lstat().st_mtime_ns for path in (directory, *directory.iterdir())) // 10**6
            )
    return changes


async def remove_directory(context: NodeContext, name: str) -> None:
    """Delete a directory, if it exists."""
    directory = directory_of(context, name)
    if path_checks.exists(directory):
        await finish_in_thread(lambda: shutil.rmtree(directory, ignore_errors=True))

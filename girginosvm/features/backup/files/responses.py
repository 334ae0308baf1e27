"""The lists of file systems and files in a backup."""

from __future__ import annotations

import msgspec

from girginosvm.core.backup.guest_files import FileKind, GuestFilesystem


class BackupFile(msgspec.Struct, frozen=True, kw_only=True):
    """An entry of a directory. ``mode`` is octal, and ``target`` is the text of a symbolic link."""

    name: str
    kind: FileKind
    size_bytes: int
    modified_at: str
    mode: str
    uid: int
    gid: int
    target: str


class BackupFiles(msgspec.Struct, frozen=True, kw_only=True):
    """``items`` are in the directory ``path``. If ``path`` is empty, the answer has the ``filesystems`` instead."""

    path: str
    filesystems: tuple[GuestFilesystem, ...]
    items: list[BackupFile]
    next: str

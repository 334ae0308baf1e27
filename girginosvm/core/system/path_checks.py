"""Checks of paths that tell a missing file from one that cannot be read.

``Path.exists`` and its relatives return False after any error, and ``Path.glob`` finds nothing. A failing disk or a
dead NFS server would then look like an empty directory, in which the caller creates new data or stops looking for old.
"""

from __future__ import annotations

import errno
import fnmatch
import os
import stat
from pathlib import Path
from typing import Final

_MISSING: Final = frozenset((errno.ENOENT, errno.ENOTDIR, errno.EBADF, errno.ELOOP))


def exists(path: Path) -> bool:
    """Return whether a path leads to a file of any kind. Raises OSError if that cannot be found out."""
    return _mode(path) is not None


def is_dir(path: Path) -> bool:
    """Return whether a path leads to a directory. Raises OSError if that cannot be found out."""
    return stat.S_ISDIR(_mode(path) or 0)


def is_file(path: Path) -> bool:
    """Return whether a path leads to a regular file. Raises OSError if that cannot be found out."""
    return stat.S_ISREG(_mode(path) or 0)


def is_block_device(path: Path) -> bool:
    """Return whether a path leads to a block device. Raises OSError if that cannot be found out."""
    return stat.S_ISBLK(_mode(path) or 0)


def is_symlink(path: Path) -> bool:
    """Return whether a path is a symbolic link. Raises OSError if that cannot be found out."""
    return stat.S_ISLNK(_mode(path, follow_symlinks=False) or 0)


def glob(directory: Path, pattern: str) -> list[Path]:
    """Return the paths below a directory that match a pattern without ``**``, in no particular order.

    A directory that is missing, or that this user may not list, has no matches. Raises OSError for other failures.
    """
    if not is_dir(directory):
        return []
    first, slash, rest = pattern.partition("/")
    try:
        found = [directory / name for name in fnmatch.filter(os.listdir(directory), first)]
    except PermissionError, FileNotFoundError:  # the directory may have been deleted just now
        return []
    if not slash:
        return found
    directories = [path for path in found if is_dir(path)]
    return [path for child in directories for path in glob(child, rest)] if rest else directories


def _mode(path: Path, *, follow_symlinks: bool = True) -> int | None:
    try:
        return path.stat(follow_symlinks=follow_symlinks).st_mode
    except OSError as error:
        if error.errno not in _MISSING:
            raise
    except ValueError:  # no file can have this name
        pass
    return None

"""Checks free disk space before a large write."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Final

from girginosvm.core.parsing.units import format_size

# Reserved for the journal, which may be on the same disk: a node that cannot create its next segment stops voting.
_RESERVED_BYTES: Final = 64 * 1024 * 1024


def require_space(directory: Path, size: int) -> None:
    """Raise OSError (ENOSPC) unless ``size`` more bytes fit into ``directory``.

    64 MiB must stay free, on a small disk a sixteenth of its size.
    """
    filesystem = os.statvfs(directory)
    free_bytes = filesystem.f_bavail * filesystem.f_frsize
    needed_bytes = size + min(_RESERVED_BYTES, filesystem.f_blocks * filesystem.f_frsize // 16)
    if free_bytes < needed_bytes:
        needed, free = format_size(needed_bytes), format_size(free_bytes)
        detail = f"{needed} of free space are needed on the disk of {directory}, but only {free} are available"
        raise OSError(errno.ENOSPC, detail)

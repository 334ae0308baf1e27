"""Free space that a large write requires."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.system.disk_space import require_space


@pytest.mark.parametrize(
    ("disk", "free", "size", "fits"),
    [
        (100 * GIB, 84 * MIB, 20 * MIB, True),
        (100 * GIB, 83 * MIB, 20 * MIB, False),  # fits, but leaves too little for the journal
        (16 * MIB, 3 * MIB, 2 * MIB, True),
        (16 * MIB, 3 * MIB, 3 * MIB, False),
    ],
)
def test_require_space_reserves_space_for_journal(
    monkeypatch: pytest.MonkeyPatch, disk: int, free: int, size: int, fits: bool
) -> None:
    filesystem = SimpleNamespace(f_frsize=4096, f_blocks=disk // 4096, f_bavail=free // 4096)
    monkeypatch.setattr(os, "statvfs", lambda path: filesystem)
    if fits:
        require_space(Path("/srv"), size)
    else:
        with pytest.raises(OSError, match="of free space are needed on the disk of /srv"):
            require_space(Path("/srv"), size)

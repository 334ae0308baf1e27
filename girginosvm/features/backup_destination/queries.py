"""Lists destinations and recovery keys, without their secrets."""

from __future__ import annotations

from girginosvm.features.backup_destination import records
from girginosvm.state.reader import Reader


def find_id(reader: Reader, text: str) -> str | None:
    """Find a destination by ID or name."""
    row = records.find_destination(reader, text)
    return row.id if row else None

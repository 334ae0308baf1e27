"""Keeps the connections of a real host to LUNs in a file."""

from __future__ import annotations

from pathlib import Path

import msgspec


class LunConnections:
    """The interface ``Connections``. The file is in a directory that is empty after a boot."""

    def __init__(self, file: Path) -> None:
        self._file = file

    def load(self) -> dict[str, str]:
        """See ``Connections``."""
        try:
            return msgspec.json.decode(self._file.read_bytes(), type=dict[str, str])
        except FileNotFoundError:
            return {}

    def save(self, pools: dict[str, str]) -> None:
        """See ``Connections``."""
        self._file.parent.mkdir(parents=True, exist_ok=True)
        new = self._file.with_suffix(".new")
        new.write_bytes(msgspec.json.encode(pools))
        new.replace(self._file)

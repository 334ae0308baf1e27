"""The files with which ``girginosvm-guests.service`` tells the agent that the host is shutting its guests down.

They are below /run, so they need neither a running agent nor a quorum nor free disk space, and a boot removes them.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

# The reason of a stopped VM that runs again after the boot. That of a guest which has shut itself down is "shutdown".
STOP_REASON: Final = "host shutdown"


class HostShutdown:
    """Reads and writes the files. ``runtime_dir`` is the directory of the node that is empty after a boot."""

    def __init__(self, runtime_dir: Path) -> None:
        self._directory = runtime_dir / "shutdown"
        self._begun = self._directory / "begun"  # the start of girginosvm-guests.service deletes it

    def begin(self) -> None:
        """Keep the agent from starting guests."""
        self._directory.mkdir(parents=True, exist_ok=True)
        self._begun.touch()

    def has_begun(self) -> bool:
        """Return whether no guest may start on this host."""
        return self._begun.exists()

    def add_guest(self, vm: str) -> None:
        """Record that the host is about to shut this guest down."""
        (self._directory / vm).touch()

    def has_guest(self, vm: str) -> bool:
        """Return whether the host has shut this guest down, and it has not been started since."""
        return (self._directory / vm).exists()

    def forget_guest(self, vm: str) -> None:
        """Record that the VM runs. That does not count while the host is still waiting for it to go off."""
        if not self.has_begun():
            (self._directory / vm).unlink(missing_ok=True)

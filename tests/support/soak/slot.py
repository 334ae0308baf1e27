"""A copy of the checkout in which one file of tests runs at a time, so that its access times say what the file used."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from tests.support.soak.tracing import is_rewritten_by_pytest


class Slot:
    """A copy of ``checkout`` in ``directory``. ``paths`` are the files of its commit."""

    def __init__(self, checkout: Path, directory: Path, paths: Sequence[str]) -> None:
        self.directory = directory
        self._paths = [path for path in paths if not (checkout / path).is_symlink()]
        if directory.exists():
            shutil.rmtree(directory)
        subprocess.run(["cp", "-a", checkout, directory], check=True)
        self.has_access_times = self._try_access_times()

    def forget_reads(self) -> None:
        """Mark all files as unread, and make pytest read the modules of tests again."""
        for path in self.paths_read():
            self._mark_unread(self.directory / path)
        for bytecode in self.directory.glob("tests/**/__pycache__/*"):
            if is_rewritten_by_pytest(bytecode.name) or "-pytest-" in bytecode.name:
                bytecode.unlink()
        shutil.rmtree(self.directory / ".hypothesis", ignore_errors=True)

    def paths_read(self) -> set[str]:
        """Return the files that any process has read since ``forget_reads``."""
        return {path for path in self._paths if os.stat(f"{self.directory}/{path}").st_atime_ns}

    def _try_access_times(self) -> bool:
        """Return False for a file system that is mounted with ``noatime``."""
        file = self.directory / "pyproject.toml"
        self._mark_unread(file)
        file.read_bytes()
        return file.stat().st_atime_ns != 0

    @staticmethod
    def _mark_unread(file: Path) -> None:
        os.utime(file, ns=(0, file.stat().st_mtime_ns))

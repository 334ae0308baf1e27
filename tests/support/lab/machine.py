"""Reaches the machine itself from tests that run in the target system (``build/target/run.sh``).

The executable and its RPM are built on the machine, as for a release, and then meet the newer libraries of the target.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

IN_TARGET_SYSTEM = "MACHINE_PYTHON" in os.environ
PYTHON = os.environ.get("MACHINE_PYTHON", sys.executable)  # has the packages of the tests, on the machine


def on_machine(*argv: str | Path) -> list[str]:
    """The command line that runs ``argv`` with the programs of the machine. Paths in it have to be absolute."""
    path = f"PATH=/usr/sbin:/usr/bin:{os.environ.get('MACHINE_PATH', '')}"  # the compiler needs micromamba
    enter = ["chroot", "/machine", "env", "-u", "MACHINE_PYTHON", path] if IN_TARGET_SYSTEM else []
    return [*enter, *map(str, argv)]


def path_on_machine(path: Path) -> Path:
    """The path by which this process reaches an absolute path of the machine."""
    return Path(f"/machine{path}") if IN_TARGET_SYSTEM else path

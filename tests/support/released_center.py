"""The center in each released data directory listens on the same stored port, so only one such node can serve."""

from __future__ import annotations

import fcntl
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest


@pytest.fixture(scope="module")
def port_of_released_center() -> Iterator[None]:
    """Wait until no other file of tests runs a node with released data, and keep the others waiting."""
    with (Path(tempfile.gettempdir()) / f"girginosvm-released-center-{os.getuid()}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield

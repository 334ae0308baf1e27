"""Probes between fake hosts. All of them have one kernel, so a file says which host does not answer.

The processes of a node can end or pause without that, as on a real host. A test cuts the power with
``silence_path(node).touch()``.
"""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from pathlib import Path

from girginosvm.core.host.probes import ProbePath


def silence_path(node: str) -> Path:
    """Return the file that exists while the host of the node with this id neither answers nor gets answers."""
    return Path(tempfile.gettempdir(), f"girginosvm-silent-{node}")


class FakeProbes:
    """The interface ``Probes`` on the fake host of ``node``."""

    def __init__(self, node: str) -> None:
        self._node = node
        self._answered: set[str] = set()

    def send(self, node: str, paths: Sequence[ProbePath]) -> bool:
        """See ``Probes``."""
        if paths and not any(silence_path(each).exists() for each in (self._node, node)):
            self._answered.add(node)
        return bool(paths)

    def take_answers(self) -> set[str]:
        """See ``Probes``."""
        answered, self._answered = self._answered, set()
        return answered

    def close(self) -> None:
        """See ``Probes``."""

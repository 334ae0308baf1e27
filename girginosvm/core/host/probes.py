"""The interface of probes: TCP connections to a closed port, which the kernel of the other host refuses.

It does so however busy that host is, and whichever of its processes is paused.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple, Protocol

PROBE_PORT: Final = 49215  # open between the nodes, and nothing listens on it


class ProbePath(NamedTuple):
    """The IP addresses of this host and of the other one on one network."""

    source: str
    destination: str


class Probes(Protocol):
    """Sends probes and reads their answers. No call waits or raises."""

    def send(self, node: str, paths: Sequence[ProbePath]) -> bool:
        """Send a probe on each path. Returns False if this host could send none, which says nothing about the node."""
        ...

    def take_answers(self) -> set[str]:
        """Return the nodes from which an answer has come on any path since the last call."""
        ...

    def close(self) -> None:
        """Give up all probes that have no answer yet."""
        ...

"""What is known about one installation while it runs, and afterwards until the agent ends."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final

import msgspec

from girginosvm.core.errors import Problem
from girginosvm.features.administration.cluster.installation_responses import (
    STEPS,
    Installation,
    InstallationError,
    Step,
)

_MAX_LINES: Final = 200


def describe_error(problem: Problem) -> InstallationError:
    """A problem as a part of an answer."""
    return InstallationError(
        problem.family, problem.code, problem.detail, problem.hint, problem.detail_message, problem.hint_message
    )


class Progress:
    """Steps, output and result of an installation. ``now`` returns the time in the format of the API."""

    def __init__(self, installation: Installation, now: Callable[[], str]) -> None:
        self._base = installation
        self._now = now
        self._step = STEPS[0]
        self._percent: int | None = None
        self._lines: deque[str] = deque(maxlen=_MAX_LINES)

    @property
    def installation(self) -> Installation:
        """The installation as it is now."""
        steps = tuple(self._describe(n, name) for n, name in enumerate(STEPS))
        return msgspec.structs.replace(self._base, steps=steps, output=tuple(self._lines))

    @property
    def is_running(self) -> bool:
        """Whether the installation has not ended."""
        return self._base.state == "running"

    def begin(self, step: str) -> None:
        """Begin a step; the ones before it are done."""
        self._step, self._percent = step, None

    def set_percent(self, percent: int) -> None:
        """Set the progress of the present step."""
        self._percent = percent

    def add_line(self, line: str) -> None:
        """Add a line of the installer's output."""
        self._lines.append(line)

    def succeed(self, node: str) -> None:
        """The host is a node of the cluster."""
        self._end("done", node=node)

    def fail(self, problem: Problem) -> None:
        """The present step has failed."""
        self._end("failed", problem=describe_error(problem))

    def _end(self, state: str, *, node: str = "", problem: InstallationError | None = None) -> None:
        self._base = msgspec.structs.replace(
            self._base, state=state, node=node, problem=problem, finished_at=self._now()
        )

    def _describe(self, number: int, name: str) -> Step:
        current = STEPS.index(self._step)
        if number < current or self._base.state == "done":
            return Step(name=name, state="done")
        if number > current:
            return Step(name=name, state="waiting")
        return Step(name=name, state=self._base.state, progress=self._percent)

"""Why the threads of this process repeat a step. A worker has one job, whose operation shows that."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable, Iterator
from typing import Final

from girginosvm.core.errors import ErrorInfo, Problem

_ERRORS: Final[dict[int, ErrorInfo]] = {}  # by thread


@contextlib.contextmanager
def attempts() -> Iterator[Callable[[Problem], None]]:
    """Enter the attempts at one step, with a function that notes a failure. That counts until the block is left."""
    thread = threading.get_ident()

    def note(problem: Problem) -> None:
        _ERRORS[thread] = ErrorInfo(problem.code, problem.detail, problem.detail_message)

    try:
        yield note
    finally:
        _ERRORS.pop(thread, None)


def current_error() -> ErrorInfo | None:
    """Return the last error of the step that has been failing the longest."""
    return next(iter(_ERRORS.copy().values()), None)

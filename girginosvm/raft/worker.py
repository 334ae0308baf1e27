"""A thread that runs one task after the other."""

from __future__ import annotations

import queue
import threading
from collections import deque
from collections.abc import Callable


class Worker[Task, Result]:
    """Runs tasks in the order in which they were submitted, in a thread of its own.

    `run_task` returns the result, or None if there is none. `wake` is called from the thread after each result, or with
    `wake_when_idle` only if no further task waits: both threads would otherwise take turns at the interpreter lock.
    An exception ends the thread; `take_results` raises it in the caller's thread.
    """

    def __init__(
        self,
        name: str,
        run_task: Callable[[Task], Result | None],
        wake: Callable[[], None],
        *,
        wake_when_idle: bool = False,
    ) -> None:
        self._run_task = run_task
        self._wake, self._wake_when_idle = wake, wake_when_idle
        self._tasks: queue.SimpleQueue[Task | None] = queue.SimpleQueue()
        self._results: deque[Result] = deque()
        self._error: Exception | None = None
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def submit(self, task: Task) -> None:
        """Queue a task."""
        self._tasks.put(task)

    def take_results(self) -> list[Result]:
        """Results since the last call. Once there are none left, raises what ended the thread, on every call."""
        error = self._error  # read first: all results are there before it is set
        results = []
        while self._results:
            results.append(self._results.popleft())
        if error is not None and not results:
            raise error
        return results

    def close(self) -> None:
        """Finish the submitted tasks and end the thread."""
        self._tasks.put(None)
        self._thread.join()

    def _run(self) -> None:
        while (task := self._tasks.get()) is not None:
            try:
                result = self._run_task(task)
            except Exception as error:
                self._error = error
                self._wake()
                return
            if result is not None:
                self._results.append(result)
                if not self._wake_when_idle or self._tasks.empty():
                    self._wake()

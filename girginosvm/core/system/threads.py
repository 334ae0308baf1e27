"""Runs blocking work for which ``asyncio.to_thread`` is not enough."""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import threading
from collections.abc import Callable


def in_own_thread[T](work: Callable[[], T], name: str) -> asyncio.Future[T]:
    """Run ``work`` in a new thread.

    The threads of ``asyncio.to_thread`` are few and shared, and one that waits for a server would delay the exit.
    """
    result: concurrent.futures.Future[T] = concurrent.futures.Future()

    def run() -> None:
        if result.set_running_or_notify_cancel():
            try:
                result.set_result(work())
            except Exception as error:
                result.set_exception(error)

    threading.Thread(target=run, name=name, daemon=True).start()
    return asyncio.wrap_future(result)


async def finish_in_thread[T](work: Callable[[], T]) -> T:
    """Like ``asyncio.to_thread``, but a cancellation waits for the thread.

    Otherwise the thread could write to a closed descriptor whose number another file has got meanwhile.
    """
    task = asyncio.ensure_future(asyncio.to_thread(work))
    try:
        return await asyncio.shield(task)
    finally:
        while not task.done():
            with contextlib.suppress(asyncio.CancelledError):  # one is being raised already
                await asyncio.wait({task})

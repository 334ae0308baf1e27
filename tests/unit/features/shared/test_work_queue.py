"""Concurrent work of a reconciler."""

from __future__ import annotations

import asyncio
import io
from collections.abc import AsyncIterator

import pytest

from girginosvm.core.errors import Conflict, HostError
from girginosvm.core.logger import Logger
from girginosvm.features.shared.work_queue import WorkQueue


class QueueHarness:
    """A queue whose pause after a failure is an hour, with its log."""

    def __init__(self, group: asyncio.TaskGroup) -> None:
        self.triggered = asyncio.Event()
        self.log_text = io.StringIO()
        self.queue = WorkQueue(group, self.triggered.set, Logger(self.log_text), backoff_s=3600)

    async def wait_for_back_off(self, subject: str) -> None:
        """Wait until the subject's task has failed."""
        for _ in range(10):
            await asyncio.sleep(0)
        assert self.queue.is_backing_off(subject)

    async def wait_for_end(self) -> None:
        """Wait for the next end of a task."""
        self.triggered.clear()
        async with asyncio.timeout(5):
            await self.triggered.wait()


@pytest.fixture
async def harness() -> AsyncIterator[QueueHarness]:
    group = asyncio.TaskGroup()
    async with group:
        queue_harness = QueueHarness(group)
        yield queue_harness
        for subject in queue_harness.queue.active():
            queue_harness.queue.cancel(subject)


async def hang() -> None:
    await asyncio.Event().wait()


async def finish() -> None:
    """Ends at once."""


async def test_hanging_task_blocks_only_its_subject(harness: QueueHarness) -> None:
    harness.queue.submit("a", hang)
    harness.queue.submit("b", finish)
    await harness.wait_for_end()
    assert harness.queue.active() == {"a"}
    with pytest.raises(ValueError, match="a has a piece"):
        harness.queue.submit("a", finish)


@pytest.mark.parametrize("error", [HostError("no-room", "the disk is full"), ValueError("a bug")])
async def test_failed_task_backs_off_while_others_continue(harness: QueueHarness, error: Exception) -> None:
    async def fail() -> None:
        raise error

    harness.queue.submit("a", fail)
    harness.queue.submit("b", finish)
    await harness.wait_for_end()
    assert harness.queue.is_backing_off("a")
    assert harness.queue.active() == {"a"}
    assert str(error) in harness.log_text.getvalue()


async def test_cancel_ends_task_or_pause_and_frees_subject(harness: QueueHarness) -> None:
    async def fail() -> None:
        raise HostError("no-room", "the disk is full")

    harness.queue.submit("a", hang)
    harness.queue.submit("b", fail)
    await harness.wait_for_back_off("b")
    harness.queue.submit("c", finish)  # cancelled before its first step
    for subject in ("c", "a", "b"):
        harness.queue.cancel(subject)
        await harness.wait_for_end()
    assert harness.queue.active() == frozenset()
    harness.queue.submit("a", finish)


async def test_second_cancel_does_not_interrupt_cleanup(harness: QueueHarness) -> None:
    cleaned_up = asyncio.Event()

    async def run_with_cleanup() -> None:
        try:
            await hang()
        finally:
            await asyncio.sleep(0)
            cleaned_up.set()

    harness.queue.submit("a", run_with_cleanup)
    await asyncio.sleep(0)
    harness.queue.cancel("a")
    await asyncio.sleep(0)
    harness.queue.cancel("a")
    await harness.wait_for_end()
    assert cleaned_up.is_set()


async def test_repeated_unreported_error_is_listed_until_success() -> None:
    async def refused() -> None:
        raise Conflict("disk-taken", "the cluster refuses the report")

    async def fail_on_host() -> None:
        raise HostError("no-memory", "it is in the row of its VM")

    async def succeed() -> None:
        pass

    ended = asyncio.Event()
    async with asyncio.TaskGroup() as group:
        queue = WorkQueue(group, ended.set, Logger(io.StringIO()), backoff_s=0)
        for work, listed in (
            (refused, {}),
            (fail_on_host, {}),
            (refused, {"web": "the cluster refuses the report"}),
            (succeed, {}),
        ):
            ended.clear()
            queue.submit("web", work)
            await ended.wait()
            assert queue.unreported_errors == listed

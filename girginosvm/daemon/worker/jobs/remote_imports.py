"""The jobs that read the source of an import over SSH."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.converter.remote_jobs import (
    CopyRemote,
    DescribeRemote,
    DescribeSeveral,
    Description,
    ListedVm,
    ListRemote,
)
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import CopyResult
from girginosvm.daemon.converter import inventory, passes


def describe_remote(job: DescribeRemote, progress: ReportProgress) -> DescribedVm:
    """Read the configuration of a source."""
    return _run(passes.describe(job))


def list_remote(job: ListRemote, progress: ReportProgress) -> tuple[ListedVm, ...]:
    """List the VMs of a host."""
    return _run(inventory.list_vms(job))


def describe_several(job: DescribeSeveral, progress: ReportProgress) -> tuple[Description, ...]:
    """Read the configurations of VMs of one host."""
    return _run(inventory.describe_several(job, progress))


def copy_remote(job: CopyRemote, progress: ReportProgress) -> CopyResult:
    """Copy what differs between the disks of a source and their copies."""
    return _run(passes.copy(job, progress))


def _run[T](work: Coroutine[Any, Any, T]) -> T:
    """Run the event loop in a thread. In the main thread, it would swallow the exception that cancels the job."""
    with contextlib.closing(asyncio.new_event_loop()) as loop, ThreadPoolExecutor(1) as thread:
        task = loop.create_task(work)
        try:
            result = thread.submit(loop.run_until_complete, task)
            while not result.done():
                wait([result], timeout=0.5)  # a signal that another thread receives does not end the wait
            return result.result()
        finally:
            loop.call_soon_threadsafe(task.cancel)

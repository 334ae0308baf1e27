"""Tries the rights of a worker, for the self-test of a host."""

from __future__ import annotations

import asyncio
import os

from girginosvm.core.backup.jobs import ReportProgress, TryWorker
from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor import process


def try_worker(job: TryWorker, progress: ReportProgress) -> None:
    """Raise what a backup or an import would fail with."""
    os.listdir(job.pool)
    result = asyncio.run(process.run("qemu-img", "--version", sandboxed=True))
    if result.code:
        reason = result.err.strip() or result.code
        raise HostError("worker-failed", phrase("{subject}: {reason}", subject="qemu-img", reason=reason))

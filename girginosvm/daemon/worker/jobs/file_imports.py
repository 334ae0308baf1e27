"""Reads the uploaded files of an import, and prepares a copied guest."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path

from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.converter.file_jobs import (
    CopyFiles,
    DescribeFiles,
    DriverResult,
    FindLoader,
    InstallDrivers,
    files_changed,
)
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import CopyResult
from girginosvm.core.errors import Problem
from girginosvm.hypervisor.converter import boot_loaders, file_disk, guest_drivers, uploads


def describe_files(job: DescribeFiles, progress: ReportProgress) -> DescribedVm:
    """See ``DescribeFiles``."""
    return asyncio.run(uploads.examine(Path(job.directory), job.disks)).vm


def copy_files(job: CopyFiles, progress: ReportProgress) -> CopyResult:
    """See ``CopyFiles``. Progress and result count the bytes of the disks, with their zeros."""
    _require_unchanged(job)
    contents = asyncio.run(uploads.examine(Path(job.directory), job.disks))
    if len(contents.disks) != len(job.expected.disks):
        raise files_changed()
    sizes = [disk.size_bytes if disk else 0 for disk in contents.disks]

    def report(number: int, done_bytes: int) -> None:
        progress(sum(sizes[:number]) + done_bytes, sum(sizes))

    try:
        for number in range(job.done, len(job.targets)):
            if disk := contents.disks[number]:
                asyncio.run(file_disk.copy(disk, job.targets[number], partial(report, number)))
    except Problem:
        _require_unchanged(job)  # a change is the better explanation
        raise
    _require_unchanged(job)
    return CopyResult(sum(sizes[job.done : len(job.targets)]))


def _require_unchanged(job: CopyFiles) -> None:
    """A file that is linked instead of uploaded can still be written under its own name."""
    if uploads.identity_of(Path(job.directory)) != job.expected.identity:
        raise files_changed()


def find_loader(job: FindLoader, progress: ReportProgress) -> str:
    """See ``FindLoader``."""
    return asyncio.run(boot_loaders.find(job.disks))


def install_drivers(job: InstallDrivers, progress: ReportProgress) -> DriverResult:
    """See ``InstallDrivers``."""
    return asyncio.run(guest_drivers.install(job))

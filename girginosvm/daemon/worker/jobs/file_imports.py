"""Reads the uploaded files of an import, and installs drivers in a copied guest."""

from __future__ import annotations

import asyncio
from functools import partial
from pathlib import Path

from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.converter.file_jobs import CopyFiles, DescribeFiles, DriverResult, InstallDrivers
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import CopyResult
from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.converter import file_disk, guest_drivers, uploads


def describe_files(job: DescribeFiles, progress: ReportProgress) -> DescribedVm:
    """See ``DescribeFiles``."""
    return asyncio.run(uploads.examine(Path(job.directory), job.disks)).vm


def copy_files(job: CopyFiles, progress: ReportProgress) -> CopyResult:
    """See ``CopyFiles``. Progress and result count the bytes of the disks, with their zeros."""
    contents = asyncio.run(uploads.examine(Path(job.directory), job.disks))
    if contents.vm.identity != job.expected.identity or len(contents.disks) != len(job.expected.disks):
        raise Conflict("import-source-changed", phrase("the uploaded files have changed; start the import again"))
    sizes = [disk.size_bytes if disk else 0 for disk in contents.disks]

    def report(number: int, done_bytes: int) -> None:
        progress(sum(sizes[:number]) + done_bytes, sum(sizes))

    for number in range(job.done, len(job.targets)):
        if disk := contents.disks[number]:
            asyncio.run(file_disk.copy(disk, job.targets[number], partial(report, number)))
    return CopyResult(sum(sizes[job.done : len(job.targets)]))


def install_drivers(job: InstallDrivers, progress: ReportProgress) -> DriverResult:
    """See ``InstallDrivers``."""
    return asyncio.run(guest_drivers.install(job))

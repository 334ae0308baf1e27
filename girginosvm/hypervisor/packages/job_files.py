"""The files by which the service for packages tells the agent how far its jobs have got.

``ID.job`` has the action, and is locked for as long as the job's process lives. So a job with neither that lock nor an
``ID.result`` was interrupted. ``ID.log`` has the output of dnf or apt.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.host.package_types import JobResult, PackageJob
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, replace_file

INTERRUPTED: Final = "the package manager was interrupted"
_KEPT_JOBS: Final = 20
_OUTPUT_BYTES: Final = 64 << 10
_URL_SECRETS: Final = re.compile(r"(?<=://)[^\s/]+@|(?<=\w)\?\w+=\S+")


def without_secrets(text: str) -> str:
    """Return output of dnf or apt without the passwords and query strings in the addresses of repositories."""
    return _URL_SECRETS.sub("", text)


def read_record[T](path: Path, kind: type[T]) -> T | None:
    """Return what ``write_record`` has written, or None."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=kind)
    except FileNotFoundError, msgspec.DecodeError:
        return None


def write_record(path: Path, record: msgspec.Struct) -> None:
    """Replace a file so that it survives a power failure."""
    replace_file(path, msgspec.json.encode(record), failpoint_name="packages.record")


class JobFiles:
    """The jobs below ``directory``."""

    def __init__(self, directory: Path) -> None:
        self._folder = directory / "jobs"

    def result(self, job_id: str) -> JobResult | None:
        """Return how far a job has got, or None for an unknown one."""
        file = self._folder / f"{job_id}.job"
        if not path_checks.exists(file):
            return None
        result: JobResult | None = JobResult("running")
        if not _is_locked(file):
            result = read_record(file.with_suffix(".result"), JobResult)
        result = result or JobResult("interrupted", INTERRUPTED)
        return msgspec.structs.replace(result, output=_read_end(file.with_suffix(".log")))

    def is_running(self, action: str) -> bool:
        """Return whether a job with this action runs or waits for its turn."""
        return any(map(_is_locked, self._files_of(action)))

    @contextlib.contextmanager
    def claim(self, job: PackageJob) -> Iterator[bool]:
        """Let a job count as running during the block. Yields False if its ID has been used before."""
        self._folder.mkdir(exist_ok=True)
        descriptor, temporary = tempfile.mkstemp(dir=self._folder)
        with open(descriptor, "wb", buffering=0) as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX)
                file.write(job.action.encode())
                os.fsync(descriptor)
                os.link(temporary, self._folder / f"{job.id}.job")
                is_new = True
            except FileExistsError:
                is_new = False
            finally:
                os.unlink(temporary)
            fsync_path(self._folder)
            yield is_new

    def add_output(self, job: PackageJob, data: bytes) -> None:
        """Append to the output of a job. A full disk loses the text, and does not end the job."""
        with contextlib.suppress(OSError), open(self._folder / f"{job.id}.log", "ab") as log:
            log.write(data)

    def finish(self, job: PackageJob, result: JobResult) -> None:
        """Store the result of a job, and delete the oldest jobs with its action."""
        write_record(self._folder / f"{job.id}.result", result)
        for file in sorted(self._files_of(job.action), key=os.path.getmtime)[:-_KEPT_JOBS]:
            if not _is_locked(file):
                for suffix in (".job", ".result", ".log"):
                    file.with_suffix(suffix).unlink(missing_ok=True)

    def _files_of(self, action: str) -> list[Path]:
        return [file for file in path_checks.glob(self._folder, "*.job") if _read_end(file) == action]


def _is_locked(path: Path) -> bool:
    try:
        with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    return False


def _read_end(path: Path) -> str:
    """Return the last whole lines of a file."""
    try:
        with open(path, "rb") as file:
            if file.seek(max(0, os.fstat(file.fileno()).st_size - _OUTPUT_BYTES)):
                file.readline()
            return without_secrets(file.read(_OUTPUT_BYTES).decode(errors="replace"))
    except FileNotFoundError:
        return ""

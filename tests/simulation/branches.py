"""Cases of a simulation that have the same beginning share it: the process forks where the cases part.

    branches = Branches(FAULTS)

    async def sequence(run):
        await begin(run)
        await FAULTS[branches.split(run.world.directory)](run)

    with branches:
        run_sequence(sequence)

`BRANCH=name` runs only one branch of a test, without a fork.
"""

from __future__ import annotations

import asyncio
import errno
import faulthandler
import os
import shlex
import shutil
import signal
import sys
import traceback
from collections.abc import Iterable
from pathlib import Path
from types import TracebackType
from typing import NoReturn, TextIO

from tests.support.seeds import case_name

# A child process that hangs shows where, and ends. pytest's own limit would end only the parent.
LIMIT_S = 600


class FailedBranches(AssertionError):
    """The message names each branch that has failed, with its traceback and the command that repeats it."""

    def __init__(self, tracebacks: dict[str, str]) -> None:
        test = shlex.quote(os.environ.get("PYTEST_CURRENT_TEST", "TEST").removesuffix(" (call)"))
        parts = [
            f"--- to repeat: BRANCH={shlex.quote(name)} .venv/bin/python -m pytest {test}\n{text}"
            for name, text in tracebacks.items()
        ]
        super().__init__("\n".join([f"these branches have failed: {list(tracebacks)}", *parts]))


class Branches[Case]:
    """Runs the rest of a ``with`` block once for each case: the last case in this process, the others in children.

    One process runs at a time. If there is only one case, its exception passes unchanged, as `xfail` needs it.
    """

    def __init__(self, cases: Iterable[Case]) -> None:
        self._waiting = {case_name(case): case for case in cases}
        if chosen := os.environ.get("BRANCH"):
            if chosen not in self._waiting:
                raise ValueError(f"BRANCH={chosen}: this test has only the branches {list(self._waiting)}")
            self._waiting = {chosen: self._waiting[chosen]}
        self._last = list(self._waiting)[-1]
        self._tracebacks: dict[str, str] = {}
        self._pipe: TextIO | None = None  # in a child process, to its parent
        self._is_entered = self._has_forked = False

    def __enter__(self) -> Branches[Case]:
        self._is_entered = True
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: TracebackType | None) -> None:
        if self._pipe:
            _end_child(self._pipe, error)
        if error and (not self._has_forked or isinstance(error, KeyboardInterrupt)):
            return
        if error:
            self._tracebacks[self._last] = _format(error)
        if self._tracebacks:
            raise FailedBranches(self._tracebacks) from None
        assert not self._waiting, f"the simulation has ended before the branches {list(self._waiting)}"

    def split(self, directory: Path) -> Case:
        """Begin all branches here, and return the case of this process. ``directory`` has the simulation's files."""
        return next(case for case in list(self._waiting.values()) if self.begin(case, directory))

    def begin(self, case: Case, directory: Path) -> bool:
        """Begin one branch here, and return whether this process runs it. If a child runs it, wait for its end."""
        assert self._is_entered, "outside of `with`, a child process would go on to run the other tests"
        name = case_name(case)
        if name not in self._waiting:
            return False
        del self._waiting[name]
        try:
            return name == self._last or self._fork(name, directory)
        except OSError as error:  # the caller can be code of the product, which would handle it
            self._tracebacks[name] = _format(error)
            raise

    def _fork(self, name: str, directory: Path) -> bool:
        loop, files = asyncio.get_running_loop(), _SavedFiles(directory)
        self._has_forked = True
        sys.stdout.flush()
        read_end, write_end = os.pipe()
        if not (child := os.fork()):
            asyncio._set_running_loop(loop)  # a fork makes asyncio forget it
            os.close(read_end)
            self._pipe, self._waiting = os.fdopen(write_end, "w", errors="backslashreplace"), {}
            faulthandler.register(signal.SIGALRM, self._pipe, all_threads=False, chain=True)
            signal.alarm(LIMIT_S)
            return True
        os.close(write_end)
        with os.fdopen(read_end) as pipe:
            text = pipe.read()
        if code := os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]):
            self._tracebacks[name] = text if code > 0 else f"ended by {signal.Signals(-code).name}\n{text}"
        files.restore()
        return False


def _format(error: BaseException) -> str:
    return "".join(traceback.format_exception(error))


def _end_child(pipe: TextIO, error: BaseException | None) -> NoReturn:
    try:
        pipe.write(_format(error) if error else "")
        pipe.flush()
        sys.stdout.flush()
    finally:
        os._exit(1 if error else 0)


def _read_extents(path: Path) -> dict[int, bytes]:
    """Return the data of a file by offset, without its holes. A fake disk is a sparse file of many gigabytes."""
    extents, end = {}, 0
    with path.open("rb", buffering=0) as file:
        while True:
            try:
                start = file.seek(end, os.SEEK_DATA)
            except OSError as error:
                if error.errno != errno.ENXIO:  # ENXIO means that no data follows
                    raise
                return extents
            end = file.seek(start, os.SEEK_HOLE)
            extents[start] = os.pread(file.fileno(), end - start, start)


class _SavedFiles:
    """The files of a directory as they are now. They keep their inodes, because the databases are open."""

    def __init__(self, directory: Path) -> None:
        self._directory, self._links = directory, directory.with_suffix(".saved")
        shutil.copytree(directory, self._links, copy_function=os.link)
        self._files = [(path, _read_extents(path), path.stat()) for path in self._links.rglob("*") if path.is_file()]

    def restore(self) -> None:
        for path, extents, status in self._files:
            with path.open("r+b") as file:
                file.truncate(len(extents.get(0, b"")))  # emptying it would make the kernel allocate these pages again
                for offset, content in extents.items():
                    file.seek(offset)
                    file.write(content)
                file.truncate(status.st_size)
            os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))
        shutil.rmtree(self._directory, ignore_errors=True)
        self._links.rename(self._directory)
